//! The hook around all handlers.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    future::ready,
    sync::{Arc, Mutex},
};

use rumormill_protocol::{Denial, ErrorKind, Handling, Incoming, Interceptor, Protocol, Protocols};
use rumormill_transport_api::NodeId;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::peer::{MS, Peer, echo, network, pair, pause};

tokio::task_local!(static USER: String);

/// The caller, the protocol and the success of each handler that has ended.
type Ended = Arc<Mutex<Vec<(NodeId, String, bool)>>>;

struct Users(Ended);

impl Interceptor for Users {
    fn admit(&self, request: &Incoming<'_>) -> Result<(), Denial> {
        match request.metadata().get("user") {
            Some("panic") => panic!("as the caller has asked"),
            Some(_) => Ok(()),
            None => Err(Denial::new("no\nuser")),
        }
    }

    fn around(&self, request: &Incoming<'_>, handling: Handling) -> Handling {
        let ended = self.0.clone();
        let caller = request.caller();
        let protocol = request.protocol().to_owned();
        let handling = USER.scope(request.metadata().get("user").unwrap().to_owned(), handling);
        Box::pin(async move {
            let handled = handling.await;
            ended.lock().unwrap().push((caller, protocol, handled.is_ok()));
            handled
        })
    }
}

async fn start() -> (Peer, Peer, Ended) {
    let (a, mut b) = pair(&network(), "datagram").await;
    let ended = Ended::default();
    b.protocols = Protocols::start(&b.endpoint, None, Some(Arc::new(Users(ended.clone()))));
    b.serve(Protocol::bytes("call/1", (), |(), _, request| {
        ready(if request.is_empty() { Ok(USER.get().into()) } else { Err(request) })
    }));
    b.serve(Protocol::streams("stream/1", (), async |(), mut stream| {
        stream.write_all(USER.get().as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    }));
    (a, b, ended)
}

#[tokio::test(start_paused = true)]
async fn refused_calls_and_streams_get_the_reason_and_run_no_handler() {
    let (a, b, ended) = start().await;
    b.serve(echo("rumormill/own/1", MS).reserved());
    for from in [&a.protocols, &b.protocols] {
        let error = from.call_bytes(b.id, "call/1", "").await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_run()), (Some(ErrorKind::Denied), false));
        assert!(error.to_string().ends_with(": no user"), "{error}");
        let error = from.open(b.id, "stream/1").await.unwrap_err();
        assert_eq!((error.kind(), &*error.reason().to_string()), (ErrorKind::Denied, "no user"));
        let error =
            from.call_bytes(b.id, "call/1", "").metadata("user", "panic").await.unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::Denied));
        from.call_bytes(b.id, "rumormill/own/1", "").await.unwrap();
    }
    let stats = b.protocols.stats().served;
    assert_eq!((stats["call/1"].denied, stats["stream/1"].denied), (4, 2));
    assert!(ended.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn handlers_run_inside_the_interceptor() {
    let (a, b, ended) = start().await;
    let call = |request| a.protocols.call_bytes(b.id, "call/1", request).metadata("user", "ann");
    assert_eq!(call("").await.unwrap(), "ann");
    call("fail").await.unwrap_err();
    let mut stream = a.protocols.open(b.id, "stream/1").metadata("user", "bob").await.unwrap();
    let mut read = String::new();
    stream.read_to_string(&mut read).await.unwrap();
    assert_eq!(read, "bob");
    drop(stream);
    pause(100 * MS).await;
    let expected = [("call/1", true), ("call/1", false), ("stream/1", true)];
    assert_eq!(
        *ended.lock().unwrap(),
        expected.map(|(name, is_ok)| (a.id, name.to_owned(), is_ok))
    );
}
