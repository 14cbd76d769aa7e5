//! Tests of conns that share a connection.

use std::{future::Future, sync::Arc, task::Poll, time::Duration};

use rumormill_transport_api::{
    Addr, Error, Expect, Listener, NodeId, PathFault, PeerIdentity, Reader, Target, Transport,
};
use rumormill_transport_quic::{Quic, Settings};
use tokio::{task::JoinSet, time::timeout};

use crate::{
    quic::{
        harness::{
            WAIT, accept, addr, connect, dial, echo, echo_server, error, listen,
            listen_at_own_port, send,
        },
        proxy::{NetworkConditions, Proxy},
    },
    support::{RawDialer, context, quic},
};

fn node(context: &rumormill_transport_api::Context) -> NodeId {
    context.credentials.as_ref().expect("credentials").node
}

fn expecting(to: &Addr, node: NodeId) -> Target {
    Target { expect: Expect::Node(node), ..Target::new(to.clone()) }
}

#[tokio::test]
async fn conns_to_one_peer_share_a_connection_and_others_have_their_own() {
    let context = context();
    let server = Quic::new(Settings::default(), &context).unwrap();
    let mut listener = listen(&server, "?connections=2").await;
    let dialer = quic();
    let expecting_node = expecting(listener.addr(), node(&context));
    let mut conns = Vec::new();
    for n in 0..20 {
        let target = match n % 2 {
            0 => expecting_node.clone(),
            _ => Target::new(listener.addr().clone()),
        };
        let mut dialled = dialer.dial(&target).await.unwrap();
        assert_eq!(dialled.info.proof, Some(PeerIdentity::Node(node(&context))));
        send(&mut dialled.writer, ["hello"]).await;
        conns.push((dialled, accept(&mut listener).await));
    }
    let mut remotes: Vec<_> = conns.iter().map(|(_, accepted)| &accepted.info.remote).collect();
    remotes.dedup();
    assert_eq!(remotes.len(), 1, "all came from one socket");
    // The listener accepts two connections: one with an expectation and one without.
    let from = listen(&dialer, "").await;
    let target = Target { from: Some(from.addr().clone()), ..expecting_node };
    let error = error(WAIT.soon(dialer.dial(&target)).await);
    assert!(matches!(error, Error::Busy { .. }), "{error:?}");
}

#[tokio::test]
async fn a_redial_takes_a_new_port_and_the_old_one_ends_with_its_conns() {
    let server = echo_server(&quic(), "").await;
    let dialer = quic();
    let mut old = dial(&dialer, server.addr()).await;
    let target = Target::new(server.addr().clone());
    let redial = async || WAIT.soon(dialer.redial(&target, PathFault::Stalled)).await.unwrap();
    let (mut new, beside) = tokio::join!(redial(), redial());
    assert_eq!(beside.info.local, new.info.local);
    assert_ne!(new.info.local, old.info.local);
    assert_eq!(dial(&dialer, server.addr()).await.info.local, new.info.local);
    echo(&mut old, "old").await;
    echo(&mut new, "new").await;
    let local = old.info.local.clone();
    drop(old);
    WAIT.until(|| std::net::UdpSocket::bind(local.rest()).is_ok()).await;
}

#[tokio::test]
async fn a_dial_goes_out_of_the_listener_that_it_names() {
    let (server, dialer) = (quic(), quic());
    let mut listener = listen(&server, "").await;
    let from = listen(&dialer, "").await;
    let target = Target { from: Some(from.addr().clone()), ..Target::new(listener.addr().clone()) };
    let mut dialled = dialer.dial(&target).await.unwrap();
    send(&mut dialled.writer, ["hello"]).await;
    let accepted = accept(&mut listener).await;
    assert_eq!(&accepted.info.remote, from.addr());
    assert_eq!(&dialled.info.local, from.addr());
    assert_eq!(&accepted.info.local, listener.addr());
    // An accepted connection is not used for dials, so the way back needs its own.
    let back = Target { from: Some(listener.addr().clone()), ..Target::new(from.addr().clone()) };
    let mut from = from;
    let mut returned = server.dial(&back).await.unwrap();
    send(&mut returned.writer, ["back"]).await;
    assert_eq!(&accept(&mut from).await.info.remote, listener.addr());
    drop(from);
    let gone = error(dialer.dial(&target).await);
    assert!(matches!(gone, Error::Address { .. }), "{gone:?}");
}

#[tokio::test]
async fn the_local_address_of_a_dial_is_the_one_that_the_peer_sees() {
    let (server, dialer) = (quic(), quic());
    let mut listener = listen(&server, "").await;
    let (dialled, accepted) = connect(&dialer, &mut listener).await;
    assert_eq!(dialled.info.local, accepted.info.remote);
}

/// Most of many simultaneous dials are dropped. One handshake serves the rest.
#[tokio::test]
async fn simultaneous_dials_share_a_handshake_that_outlives_dropped_ones() {
    let server = quic();
    let mut listener = listen(&server, "?connections=1").await;
    // The handshake takes a second. By then the first dials have long been dropped.
    let slow =
        NetworkConditions { delay: Duration::from_millis(500), ..NetworkConditions::default() };
    let proxy = Proxy::to(listener.addr(), slow).await;
    let dialer = Arc::new(quic());
    let mut dials = JoinSet::new();
    for n in 0..40u64 {
        let (dialer, target) = (dialer.clone(), Target::new(proxy.addr.clone()));
        dials.spawn(async move {
            let timeout_ms = if n % 4 == 3 { 20_000 } else { n };
            timeout(Duration::from_millis(timeout_ms), dialer.dial(&target)).await
        });
    }
    let mut dialled: Vec<_> = dials.join_all().await.into_iter().filter_map(Result::ok).collect();
    assert_eq!(dialled.len(), 10);
    for conn in &mut dialled {
        let conn = conn.as_mut().expect("a dial that was waited for");
        send(&mut conn.writer, ["hello"]).await;
    }
    for _ in &dialled {
        accept(&mut listener).await;
    }
}

/// The first conn needs a handshake. Further ones can be opened even if no packet gets through any
/// more.
#[tokio::test]
async fn a_further_conn_costs_no_round_trip() {
    let server = echo_server(&quic(), "").await;
    let proxy = Proxy::to(server.addr(), NetworkConditions::default()).await;
    let (dialer, to) = (quic(), proxy.addr.clone());
    let _first = dial(&dialer, &to).await;
    drop(proxy);
    for _ in 0..100 {
        dial(&dialer, &to).await;
    }
}

/// A connection allows few conns at first, and the others a moment later.
#[tokio::test]
async fn a_burst_of_dials_waits_until_the_listener_allows_more_conns() {
    let server = echo_server(&quic(), "").await;
    let path = NetworkConditions { delay: Duration::from_millis(20), ..Default::default() };
    let proxy = Proxy::to(server.addr(), path).await;
    let dialer = Arc::new(quic());
    let mut dials = JoinSet::new();
    for _ in 0..1536 {
        let (dialer, target) = (dialer.clone(), Target::new(proxy.addr.clone()));
        dials.spawn(async move { dialer.dial(&target).await });
    }
    let mut conns = WAIT.soon(dials.join_all()).await;
    let last = conns.pop().expect("a dial");
    echo(&mut last.expect("a conn"), "the last one").await;
    assert!(conns.iter().all(Result::is_ok), "{conns:?}");
}

/// Dialers of the first release do not wait for the listener to allow more.
#[tokio::test]
async fn a_dialer_of_the_first_release_may_open_all_conns_at_once() {
    let server = echo_server(&quic(), "").await;
    let connection = RawDialer::default().connect(server.addr().clone()).await.unwrap();
    let mut streams = Vec::new();
    for _ in 0..1536 {
        // Ready in the first poll, or a conn of the first release would be `Busy`.
        let mut opening = std::pin::pin!(connection.open_bi());
        let opened = std::future::poll_fn(|cx| Poll::Ready(opening.as_mut().poll(cx))).await;
        streams.push(opened);
    }
    assert!(streams.iter().all(|opened| matches!(opened, Poll::Ready(Ok(_)))));
}

#[tokio::test]
async fn a_connection_that_has_ended_is_replaced() {
    let dialer = quic();
    let server = quic();
    let mut listener = listen_at_own_port(&server).await;
    let to = listener.addr().clone();
    let (dialled, accepted) = connect(&dialer, &mut listener).await;
    drop((listener, accepted));
    let ended = async {
        let mut reader = dialled.reader;
        crate::quic::harness::recv_to_end(&mut reader).await
    };
    ended.await;
    let listening = async {
        loop {
            match server.listen(&to).await {
                Ok(listener) => return listener,
                Err(_) => crate::quic::harness::short_wait().await,
            }
        }
    };
    let mut listener = WAIT.soon(listening).await;
    // The writer of the old conn still exists, and with it the old connection.
    let again = connect(&dialer, &mut listener).await;
    drop((again, dialled.writer));
}

#[tokio::test]
async fn a_quiet_connection_is_still_shared() {
    let server = echo_server(&quic(), "?connections=1").await;
    let dialer = quic();
    let mut first = dial(&dialer, server.addr()).await;
    echo(&mut first, "first").await;
    let quiet = timeout(Duration::from_secs(1), first.reader.recv(&mut Vec::new())).await;
    assert!(quiet.is_err());
    // The listener would refuse a second connection.
    echo(&mut dial(&dialer, server.addr()).await, "second").await;
}

#[tokio::test]
async fn a_dial_beyond_the_conns_limit_is_busy() {
    let server = quic();
    let mut listener = listen(&server, "?conns=3").await;
    let dialer = quic();
    let mut conns = Vec::new();
    for _ in 0..3 {
        conns.push(connect(&dialer, &mut listener).await);
    }
    let to = Target::new(listener.addr().clone());
    let busy = error(dialer.dial(&to).await);
    assert!(matches!(busy, Error::Busy { .. }) && busy.is_retryable(), "{busy:?}");
    conns.pop();
    let room = async {
        while dialer.dial(&to).await.is_err() {
            crate::quic::harness::short_wait().await;
        }
    };
    WAIT.soon(room).await;
}

#[tokio::test]
async fn options_of_a_dial_concern_its_conn_only() {
    let server = echo_server(&quic(), "").await;
    let dialer = quic();
    let mut usual = dial(&dialer, server.addr()).await;
    let mut small = dial(&dialer, &addr(format!("{}?max_message=10", server.addr()))).await;
    assert_eq!(small.info.caps.max_message, 10);
    echo(&mut usual, "more than ten bytes").await;
    echo(&mut small, "ten").await;
    let refused = dialer.dial(&addr(format!("{}?idle=5s", server.addr())).into()).await;
    assert!(matches!(refused, Err(Error::Option { .. })), "{refused:?}");
}

/// A stream with invalid frames does not affect other connections.
#[tokio::test]
async fn invalid_frames_do_not_affect_other_connections() {
    use tokio::io::AsyncWriteExt;
    let server = echo_server(&quic(), "").await;
    let mut raw_stream = RawDialer::default().dial(server.addr().clone()).await.unwrap();
    raw_stream.write_all(&[0xff; 1000]).await.unwrap();
    let mut conn = dial(&quic(), server.addr()).await;
    echo(&mut conn, "unharmed").await;
}
