//! Tests of requests that are sent before the handshake is done.

use std::{
    future::ready,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use quinn::{ClientConfig, Endpoint, crypto::rustls::QuicClientConfig};
use rumormill_identity::{
    SecretKey,
    tls::{LiveCredentials, Sessions, Tls},
};
use rumormill_transport_api::{
    Addr, Context, Error, Expect, Idempotent, Limits, Listener, NodeId, PeerIdentity, Result,
    Server, Target, Transport, serve,
};
use rumormill_transport_quic::{Quic, QuicConn, QuicListener, Settings};

use crate::{
    quic::{
        harness::{
            WAIT, connect, dial, echo, error, listen, listen_at_own_port, recv, send, short_wait,
        },
        proxy::{NetworkConditions, Proxy},
    },
    support::{context, quic},
};

/// A server that echoes messages and keeps what it knows of each.
struct Recorder {
    server: Server,
    received: Arc<Mutex<Vec<Received>>>,
}

#[derive(Clone, Debug, PartialEq)]
struct Received {
    message: Bytes,
    is_early: bool,
    proof: Option<PeerIdentity>,
}

impl Recorder {
    fn new(listener: QuicListener) -> Self {
        let received = Arc::<Mutex<Vec<Received>>>::default();
        let log = received.clone();
        let server = serve(listener, Limits::default(), move |info, message| {
            let (is_early, proof) = (info.early, info.proof.clone());
            log.lock().expect("no panic").push(Received {
                message: message.clone(),
                is_early,
                proof,
            });
            ready(Some(message))
        });
        Self { server, received }
    }

    /// Returns whether each copy of `message` that has arrived was early.
    fn arrivals(&self, message: &str) -> Vec<bool> {
        let received = self.received.lock().expect("no panic");
        received.iter().filter(|r| r.message == message).map(|r| r.is_early).collect()
    }
}

fn transport(context: &Context) -> Quic {
    Quic::new(Settings::default(), context).expect("a transport")
}

fn node(context: &Context) -> NodeId {
    context.credentials.as_ref().expect("credentials").node
}

fn early(to: &Addr) -> Target {
    Target { early: true, ..Target::new(to.clone()) }
}

async fn try_request(dialer: &Quic, to: &Target, request: &'static str) -> Result<QuicConn> {
    WAIT.soon(dialer.dial_with_request(to, Idempotent::new(request))).await
}

/// Sends a request with the dial, and waits for the reply.
async fn request(dialer: &Quic, to: &Target, request: &'static str) -> QuicConn {
    let mut conn = try_request(dialer, to, request).await.expect("a conn");
    assert_eq!(recv(&mut conn.reader, 1).await, [request]);
    conn
}

/// Gives `dialer` a session with the listener at `to`.
async fn begin_session(dialer: &Quic, to: &Target) {
    let mut conn = WAIT.soon(dialer.dial(to)).await.expect("a conn");
    echo(&mut conn, "first").await;
    WAIT.soon(rumormill_transport_api::Writer::close(&mut conn.writer)).await.expect("an end");
}

/// The reply arrives although the listener gets nothing but the first packets. Later it gets them
/// again, and does not handle the request a second time.
#[tokio::test]
async fn a_request_is_answered_in_one_round_trip_and_its_replay_is_not() {
    let server_context = context();
    let server = transport(&server_context);
    let recorder = Recorder::new(listen(&server, "?early=1MiB&handshake=2s").await);
    let proxy = Proxy::to(recorder.server.addr(), NetworkConditions::default()).await;
    let dialer = quic();
    begin_session(&dialer, &early(&proxy.addr)).await;
    proxy.lose_later_flights();
    let conn = request(&dialer, &early(&proxy.addr), "lookup").await;
    assert_eq!(conn.info.proof, Some(PeerIdentity::Node(node(&server_context))));
    let seen = recorder.received.lock().unwrap().last().cloned();
    let expected = Received { message: "lookup".into(), is_early: true, proof: None };
    assert_eq!(seen, Some(expected), "the identity is not certain before the handshake is done");
    assert_eq!(server.early_counters().accepted.get(), 1);

    drop(conn);
    let vanished = || server_context.counters.conns_vanished.get();
    WAIT.until(|| vanished() == 1).await;
    let (first_flight, attacker) =
        (proxy.recorded_flight(), tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap());
    let replayed = async {
        while vanished() < 2 {
            for packet in &first_flight {
                attacker.send_to(packet, recorder.server.addr().rest()).await.unwrap();
            }
            short_wait().await;
        }
    };
    WAIT.soon(replayed).await;
    assert_eq!(recorder.arrivals("lookup"), [true]);
}

/// The conn of an early request becomes a usual one when the handshake is done.
#[tokio::test]
async fn an_early_conn_goes_on_after_the_handshake() {
    let server = quic();
    let recorder = Recorder::new(listen(&server, "?early=1MiB").await);
    let (dialer, to) = (quic(), early(recorder.server.addr()));
    for _ in 0..3 {
        begin_session(&dialer, &to).await;
        let mut conn = request(&dialer, &to, "lookup").await;
        let long: Bytes = vec![7; 1 << 20].into();
        send(&mut conn.writer, [long.clone()]).await;
        assert_eq!(recv(&mut conn.reader, 1).await, [long]);
        echo(&mut dial(&dialer, recorder.server.addr()).await, "beside").await;
    }
}

/// Neither a usual dial nor a listener that has not asked for it sends or accepts anything early.
#[tokio::test]
async fn only_requests_to_listeners_with_the_option_are_early() {
    let (server, dialer) = (quic(), quic());
    let (without, with) = (
        Recorder::new(listen(&server, "").await),
        Recorder::new(listen(&server, "?early=1MiB").await),
    );
    for recorder in [&without, &with] {
        begin_session(&dialer, &early(recorder.server.addr())).await;
    }
    request(&dialer, &early(without.server.addr()), "lookup").await;
    assert_eq!(without.arrivals("lookup"), [false]);
    let mut conn = WAIT.soon(dialer.dial(&early(with.server.addr()))).await.unwrap();
    echo(&mut conn, "sent by a usual dial").await;
    drop(conn);
    let usual = Target::new(with.server.addr().clone());
    request(&dialer, &usual, "lookup").await;
    assert_eq!(
        (with.arrivals("sent by a usual dial"), with.arrivals("lookup")),
        (vec![false], vec![false])
    );
}

#[tokio::test]
async fn a_request_that_a_restarted_listener_rejects_is_sent_again() {
    let (server_context, dialer) = (context(), quic());
    let mut listener = listen_at_own_port(&transport(&server_context)).await;
    let to = early(listener.addr());
    let with_early = format!("{}?early=1MiB", listener.addr()).parse().unwrap();
    drop(listener);
    let listening = async |server: Quic| loop {
        match server.listen(&with_early).await {
            Ok(listener) => return listener,
            Err(_) => short_wait().await,
        }
    };
    listener = WAIT.soon(listening(transport(&server_context))).await;
    let recorder = Recorder::new(listener);
    begin_session(&dialer, &to).await;
    drop(recorder);
    let restarted = Recorder::new(WAIT.soon(listening(transport(&server_context))).await);
    request(&dialer, &to, "lookup").await;
    assert_eq!(restarted.arrivals("lookup"), [false]);
}

/// While one dialer has used up the budget, the request of another waits for its handshake.
#[tokio::test]
async fn requests_beyond_the_budget_are_delayed_and_counted() {
    let server = quic();
    let recorder = Recorder::new(listen(&server, "?early=16KiB&handshake=1m").await);
    let proxy = Proxy::to(recorder.server.addr(), NetworkConditions::default()).await;
    let (slow, other) = (quic(), quic());
    let to = early(recorder.server.addr());
    begin_session(&slow, &early(&proxy.addr)).await;
    begin_session(&other, &to).await;
    proxy.lose_later_flights();
    let _pending = request(&slow, &early(&proxy.addr), "of the slow one").await;
    request(&other, &to, "of the other").await;
    assert_eq!(recorder.arrivals("of the slow one"), [true]);
    assert_eq!(recorder.arrivals("of the other"), [false]);
    let counters = server.early_counters();
    assert_eq!((counters.accepted.get(), counters.delayed.get()), (1, 1));
}

/// Our dialers keep to the limit by themselves, so this one is plain quinn.
#[tokio::test]
async fn a_dialer_gets_credit_for_16_kib_before_its_handshake() {
    let recorder = Recorder::new(listen(&quic(), "?early=1MiB").await);
    let (to, tls) =
        (recorder.server.addr(), Tls::new(&context(), b"rumormill/1", Sessions::Resumed).unwrap());
    let remote = to.rest().parse().unwrap();
    let name = tls.server_name(&early(to), "", remote).unwrap();
    let mut client = rustls::ClientConfig::clone(tls.client());
    client.enable_early_data = true;
    let config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(client).unwrap()));
    let endpoint = Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    let connect = || endpoint.connect_with(config.clone(), remote, &name).unwrap();
    // The ticket of the session arrives before the echo of an empty message.
    let first = WAIT.soon(connect()).await.unwrap();
    let (mut send, mut recv) = WAIT.soon(first.open_bi()).await.unwrap();
    send.write_all(&[0; 4]).await.unwrap();
    WAIT.soon(recv.read_exact(&mut [0; 4])).await.unwrap();

    let (second, _) = connect().into_0rtt().unwrap();
    let (mut send, _recv) = second.open_bi().await.unwrap();
    assert_eq!(send.write(&vec![0; 64 << 10]).await.unwrap(), 16 << 10);
}

/// A session with one node is of no use for a dial that expects another.
#[tokio::test]
async fn an_early_request_reaches_no_unexpected_node() {
    let recorder = Recorder::new(listen(&quic(), "?early=1MiB").await);
    let (dialer, to) = (quic(), early(recorder.server.addr()));
    begin_session(&dialer, &to).await;
    let other = Target { expect: Expect::Node(NodeId([7; 32])), ..to };
    let unproven = error(try_request(&dialer, &other, "secret").await);
    assert!(matches!(unproven, Error::Unproven { .. }), "{unproven:?}");
    assert!(recorder.arrivals("secret").is_empty());
}

/// A listener whose credentials are replaced proves the new ones, also to dialers that it knows.
#[tokio::test]
async fn replaced_credentials_are_proven_at_the_next_dial() {
    let (old, new) = (SecretKey::generate(), SecretKey::generate());
    let live = |key: &SecretKey| LiveCredentials::new(key.credentials()).expect("credentials");
    let mut server_context = Context { credentials: Some(old.credentials().into()), ..context() };
    let current = live(&old);
    server_context.extensions.insert(current.clone());
    let recorder = Recorder::new(listen(&transport(&server_context), "?early=1MiB").await);
    let (dialer, to) = (quic(), early(recorder.server.addr()));
    begin_session(&dialer, &to).await;
    current.replace_by(&live(&new));
    let conn = request(&dialer, &to, "lookup").await;
    assert_eq!(conn.info.proof, Some(PeerIdentity::Node(new.node())));
    assert_eq!(recorder.arrivals("lookup"), [false]);
}

/// Requests that do not fit the first packets, or no message at all.
#[tokio::test]
async fn long_requests_wait_for_the_handshake() {
    let mut listener = listen(&quic(), "?early=1MiB").await;
    let (dialer, to) = (quic(), early(listener.addr()));
    drop(connect(&dialer, &mut listener).await);
    let recorder = Recorder::new(listener);
    begin_session(&dialer, &to).await;
    let long = Idempotent::new(vec![7; 20 << 10]);
    let mut conn = WAIT.soon(dialer.dial_with_request(&to, long)).await.unwrap();
    assert_eq!(recv(&mut conn.reader, 1).await[0].len(), 20 << 10);
    drop(conn);
    let short: Addr = format!("{}?max_message=10", recorder.server.addr()).parse().unwrap();
    let too_long = error(try_request(&dialer, &early(&short), "longer than that").await);
    assert!(matches!(too_long, Error::TooLarge { .. }), "{too_long:?}");
    assert!(recorder.received.lock().unwrap().iter().all(|received| !received.is_early));
}
