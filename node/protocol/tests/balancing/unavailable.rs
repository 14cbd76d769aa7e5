//! Which errors count as unavailable, for calls, items and streams.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{fmt, future::ready, sync::Arc};

use bytes::Bytes;
use rumormill_protocol::{
    Call, CallError, Caller, Denial, ErrorKind, Handling, Incoming, IncomingStream, Interceptor,
    ItemSender, Protocol, Protocols, StreamCall,
};
use rumormill_transport_mem::Link;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::spawn_blocking,
};

use super::fleet::Fleet;
use crate::peer::{MS, SECOND, network, pair, pause};

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Fault {
    Code(u32),
    Down,
    #[serde(rename = "other")]
    Renamed,
    Text(String),
    Unsent,
}

/// Where the handler marks an error.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Place {
    BeforeWait,
    Handler,
    Task,
    TaskBeforeWaits,
    Thread,
}

/// The handler marks the first fault, and returns the second one.
#[derive(Debug, Serialize, Deserialize)]
struct Pay(Place, Fault, Fault);

impl Call for Pay {
    const NAME: &str = "pay/1";
    type Reply = ();
    type Error = Fault;
}

async fn pay((): (), caller: Caller, Pay(place, marked, returned): Pay) -> Result<(), Fault> {
    let mark = move || drop(caller.unavailable(marked));
    match place {
        Place::BeforeWait => {
            mark();
            pause(MS).await;
        }
        Place::Handler => mark(),
        Place::Task => tokio::spawn(async { mark() }).await.unwrap(),
        Place::TaskBeforeWaits => {
            tokio::spawn(async { mark() }).await.unwrap();
            pause(MS).await;
            pause(MS).await;
        }
        Place::Thread => spawn_blocking(mark).await.unwrap(),
    }
    Err(returned)
}

#[tokio::test(start_paused = true)]
async fn only_the_marked_error_is_unavailable() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::calls((), pay));
    let text = |text: &str| Fault::Text(text.into());
    for place in
        [Place::BeforeWait, Place::Handler, Place::Task, Place::TaskBeforeWaits, Place::Thread]
    {
        let if_equal = !matches!(place, Place::BeforeWait | Place::TaskBeforeWaits);
        let if_unknown = matches!(place, Place::Handler);
        for (marked, returned, is_unavailable) in [
            (Fault::Down, Fault::Down, if_equal),
            (text("no \"db\""), text("no \"db\""), if_unknown),
            (Fault::Down, Fault::Unsent, false),
            (Fault::Down, Fault::Code(1), false),
            (Fault::Code(1), Fault::Renamed, false),
            (text("no db"), text("paid"), if_unknown),
            (Fault::Code(1), Fault::Code(1), if_unknown),
            (Fault::Code(1), Fault::Code(2), if_unknown),
            (Fault::Renamed, Fault::Renamed, if_equal),
        ] {
            let request = Pay(place, marked, returned);
            let case = format!("{request:?}");
            let error = a.protocols.call(b.id, request).await.unwrap_err();
            assert_eq!(error.kind(), is_unavailable.then_some(ErrorKind::Unavailable), "{case}");
        }
    }
}

/// A request that is also its error, and whose `Debug` shows another value.
#[derive(Serialize, Deserialize)]
enum Secret {
    Down { url: String },
    Marked { url: String },
    Paid,
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Paid")
    }
}

impl Call for Secret {
    const NAME: &str = "secret/1";
    type Reply = ();
    type Error = Self;

    fn is_unavailable(error: &Self) -> bool {
        matches!(error, Self::Down { .. })
    }
}

impl StreamCall for Secret {
    const NAME: &str = "secrets/1";
    type Item = ();
    type Error = Self;

    fn is_unavailable(error: &Self) -> bool {
        <Self as Call>::is_unavailable(error)
    }
}

#[tokio::test(start_paused = true)]
async fn the_type_of_an_error_decides_and_not_its_debug_text() {
    let fail = |caller: Caller, error: Secret| {
        _ = caller.unavailable(Secret::Marked { url: "password".into() });
        error
    };
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::calls((), move |(), caller, error| ready(Err(fail(caller, error)))));
    b.serve(Protocol::stream_calls((), move |(), error: Secret, items: ItemSender<()>| {
        ready(Err(CallError::Failed(fail(items.caller(), error))))
    }));
    let cases: [(fn() -> Secret, _); 3] = [
        (|| Secret::Down { url: "password".into() }, Some("Secret::Down")),
        (|| Secret::Marked { url: "password".into() }, Some("unavailable: Paid")),
        (|| Secret::Paid, None),
    ];
    for (request, cause) in cases {
        let mut items = a.protocols.call_stream(b.id, request()).await.unwrap();
        for result in [a.protocols.call(b.id, request()).await, items.next().await.unwrap()] {
            let error = result.unwrap_err();
            assert_eq!(error.kind(), cause.and(Some(ErrorKind::Unavailable)));
            let text = format!("{error:?}");
            assert!(
                text.contains(cause.unwrap_or("the handler failed")) && !text.contains("password"),
                "{text}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_interceptor_that_waits_keeps_the_mark() {
    struct Audit;

    impl Interceptor for Audit {
        fn admit(&self, _: &Incoming<'_>) -> Result<(), Denial> {
            Ok(())
        }

        fn around(&self, _: &Incoming<'_>, handling: Handling) -> Handling {
            Box::pin(async {
                let handled = handling.await;
                pause(MS).await;
                handled
            })
        }
    }

    let (a, mut b) = pair(&network(), "stream").await;
    b.protocols = Protocols::start(&b.endpoint, None, Some(Arc::new(Audit)));
    b.serve(Protocol::bytes("fail/1", (), |(), caller, error| {
        _ = caller.unavailable("no café");
        _ = caller.unavailable(Bytes::from("no thé"));
        ready(Err(error))
    }));
    for (error, may_have_run) in [
        ("no café", false),
        ("no thé", false),
        ("paid", true),
        ("cannot serve: no thé", false),
        ("paid, but no café", true),
    ] {
        let error = a.protocols.call_bytes(b.id, "fail/1", error).await.unwrap_err();
        assert_eq!(error.may_have_run(), may_have_run, "{error}");
    }
}

/// Asks for one item, which is the tenant.
#[derive(Serialize, Deserialize)]
enum Tail {
    FailsEverywhere,
    FailsLater,
    Works,
}

impl StreamCall for Tail {
    const NAME: &str = "tail/1";
    type Item = String;
    type Error = String;
}

async fn tail(
    is_down: bool,
    request: Tail,
    items: ItemSender<String>,
) -> Result<(), CallError<String>> {
    let caller = items.caller();
    pause(MS).await;
    if !is_down && !matches!(request, Tail::FailsEverywhere) {
        items.send(&caller.metadata().get("tenant").unwrap().to_owned()).await?;
        if matches!(request, Tail::Works) {
            return Ok(());
        }
    }
    Err(CallError::Failed(caller.unavailable("no db".into())))
}

#[tokio::test(start_paused = true)]
async fn items_come_from_another_member_unless_one_was_sent() {
    let fleet = with_two_of_four_down(|is_down| Protocol::stream_calls(is_down, tail)).await;
    let caller = &fleet.callers[0];
    let call = |request| caller.service.call_stream(request).metadata("tenant", "acme");
    for _ in 0..30 {
        let mut items = call(Tail::Works).await.unwrap();
        assert_eq!(items.next().await, Some(Ok("acme".into())));
        assert_eq!(items.next().await, None);
    }
    let stats = caller.stats(Tail::NAME);
    assert_eq!((stats.retries, stats.left_out), (2, 2));

    let mut items = call(Tail::FailsLater).await.unwrap();
    items.next().await.unwrap().unwrap();
    assert_eq!(items.next().await, Some(Err(CallError::Failed("no db".into()))));

    let direct = caller.peer.protocols.call_stream(fleet.servers[1].peer.id, Tail::Works);
    for call in [call(Tail::FailsEverywhere), direct] {
        let mut items = call.await.unwrap();
        assert_eq!(items.next().await.unwrap().unwrap_err().kind(), Some(ErrorKind::Unavailable));
        assert_eq!(items.next().await, None);
    }
}

async fn snapshot(is_down: bool, incoming: IncomingStream) {
    match incoming.caller().metadata().get("first") {
        Some("drop") => return,
        Some("hang") => incoming.caller().gone().await,
        Some("wait") => pause(20 * SECOND).await,
        _ => pause(MS).await,
    }
    if is_down {
        return incoming.unavailable("no db");
    }
    let mut stream = incoming.accept();
    if stream.write_u8(7).await.is_ok() {
        stream.shutdown().await.unwrap_or_default();
    }
}

#[tokio::test(start_paused = true)]
async fn a_declined_stream_opens_at_another_member() {
    let fleet = with_two_of_four_down(|is_down| {
        Protocol::incoming_streams("snapshot/1", is_down, snapshot)
    })
    .await;
    let caller = &fleet.callers[0];
    for _ in 0..30 {
        assert_eq!(caller.service.open("snapshot/1").await.unwrap().read_u8().await.unwrap(), 7);
    }
    assert_eq!(caller.stats("snapshot/1").retries, 2);
}

#[tokio::test(start_paused = true)]
async fn the_decision_of_a_slow_handler_survives_loss_and_repeated_opens() {
    let network = network();
    network.set_default_link(Link { latency: 2 * MS, loss: 0.2, ..Link::default() });
    let (a, b) = pair(&network, "datagram").await;
    b.serve(Protocol::incoming_streams("up/1", false, snapshot));
    b.serve(Protocol::incoming_streams("down/1", true, snapshot));
    for from in [&a, &b] {
        let open = |name, first| {
            from.protocols.open(b.id, name).metadata("first", first).timeout(300 * SECOND)
        };
        for first in ["wait", "nothing"].repeat(10) {
            assert_eq!(open("up/1", first).await.unwrap().read_u8().await.unwrap(), 7);
            assert_eq!(open("down/1", first).await.unwrap_err().kind(), ErrorKind::Unavailable);
        }
        open("up/1", "drop").await.unwrap().read_u8().await.unwrap_err();
        assert!(open("up/1", "hang").timeout(SECOND).await.unwrap_err().may_have_run());
    }
    pause(100 * SECOND).await;
    assert_eq!(b.protocols.stats().served["down/1"].unavailable, 40);
    assert_eq!(b.protocols.internals().unfinished_streams(), 0);
}

async fn with_two_of_four_down(protocol: fn(bool) -> Protocol) -> Fleet {
    let fleet = Fleet::start(1, &[None; 4], &[None], [1; 2]).await;
    for (number, server) in fleet.servers.iter().enumerate() {
        server.peer.serve(protocol(number < 2));
    }
    fleet
}
