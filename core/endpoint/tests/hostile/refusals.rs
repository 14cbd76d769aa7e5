//! Attacks with the messages by which nodes tell why they refuse a peer.

use std::time::Duration;

use bytes::Bytes;
use rumormill_endpoint::{
    Admission, Config, Denied, Endpoint, Error, RefusalReason, Rejected,
    handshake::{
        message::{HandshakeMessage, MAX_HANDSHAKE_MESSAGE, Nonce},
        refusal_message::RefusalMessage,
    },
};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    AnyConn, AnyListener, Batch, Conn, Listener, Reader, Target, Transport, Writer,
};
use rumormill_transport_mem::Network;
use tokio::time::Instant;

use crate::hostile::{DATAGRAM, STREAM, Victim, addr, config, key, raw_peer::RawConn, registry};

const PROXY: &str = "mem://proxy?delivery=datagram";

/// Returns a refusal as a listener would send it.
fn message(nonce: Nonce) -> Bytes {
    let why = RefusalReason::Denied(Denied::NotListed);
    RefusalMessage::Refused { nonce, why, unix_seconds: u64::MAX }.encode()
}

async fn listener(registry: &Registry, at: &str) -> AnyListener {
    let transport = registry.transport("mem").expect("linked");
    transport.listen(&addr(at)).await.expect("listening")
}

async fn recv(conn: &mut AnyConn) -> Vec<Bytes> {
    let mut arrived = Vec::new();
    // An error ends the proxy with the conn.
    drop(conn.reader.recv(&mut arrived).await);
    arrived
}

async fn send(conn: &mut AnyConn, messages: impl IntoIterator<Item = Bytes>) {
    let mut batch: Batch = messages.into_iter().collect();
    drop(conn.writer.send(&mut batch).await);
}

/// Forwards datagrams between the first dialer and `to`. It refuses each Hello in the name of the
/// listener, before the listener can reply.
async fn forge_refusals(registry: &Registry, mut listener: AnyListener, to: &str) {
    let mut dialer = listener.accept().await.expect("a dialer");
    let transport = registry.transport("mem").expect("linked");
    let mut victim: AnyConn = transport.dial(&Target::new(addr(to))).await.expect("it listens");
    let Conn { reader, writer, .. } = &mut victim;
    let mut replies = Vec::new();
    loop {
        tokio::select! {
            messages = recv(&mut dialer) => {
                for whole in messages {
                    if let Ok(Some(HandshakeMessage::Hello(hello))) = HandshakeMessage::parse(&whole) {
                        send(&mut dialer, [message(hello.nonce), message([9; 16])]).await;
                    }
                    let mut batch: Batch = [whole].into_iter().collect();
                    drop(writer.send(&mut batch).await);
                }
            }
            received = reader.recv(&mut replies) => {
                if received.is_err() {
                    return;
                }
                send(&mut dialer, replies.drain(..)).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_forged_refusal_does_not_end_a_handshake_over_datagrams() {
    let victim = Victim::at(&[DATAGRAM]).await;
    let listener = listener(&victim.registry, PROXY).await;
    let registry = victim.registry.clone();
    let proxy = tokio::spawn(async move { forge_refusals(&registry, listener, DATAGRAM).await });
    let (dialer, _inboxes) =
        Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
    let node = dialer.connect(&addr(PROXY)).await.expect("the listener replies as well");
    assert_eq!(node, victim.endpoint.node());
    proxy.abort();
}

/// Forwards datagrams between the first dialer and the victim, except for the first confirmation. From then on,
/// the dialer gets `stray` every 100 ms.
async fn send_strays(registry: &Registry, mut listener: AnyListener, stray: Bytes) {
    let mut dialer = listener.accept().await.expect("a dialer");
    let mut victim = registry.dial(&Target::new(addr(DATAGRAM))).await.expect("it listens");
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    let mut has_dropped = false;
    loop {
        tokio::select! {
            messages = recv(&mut dialer) => for whole in messages {
                let is_hello = matches!(HandshakeMessage::parse(&whole), Ok(Some(_)));
                if is_hello || std::mem::replace(&mut has_dropped, true) {
                    send(&mut victim, [whole]).await;
                }
            },
            replies = recv(&mut victim) => send(&mut dialer, replies).await,
            _ = ticks.tick(), if has_dropped => send(&mut dialer, vec![stray.clone(); 64]).await,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn stray_datagrams_neither_end_a_handshake_nor_put_off_its_retransmits() {
    let fragment = Bytes::from_static(b"\x01\x13\0\0\0\0\0\0\0\0\0\x02x");
    for stray in [fragment, Bytes::from(vec![0; 1200])] {
        let victim = Victim::at(&[DATAGRAM]).await;
        let listener = listener(&victim.registry, PROXY).await;
        let registry = victim.registry.clone();
        let proxy = tokio::spawn(async move { send_strays(&registry, listener, stray).await });
        let (dialer, _inboxes) =
            Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
        let began = Instant::now();
        dialer.internals().connect_once(&addr(PROXY)).await.expect("the retransmit arrives");
        assert!(began.elapsed() < Duration::from_secs(1));
        proxy.abort();
    }
}

/// A listener that does not reply but with refusals, genuine or replayed.
async fn refused_by(nonce: Option<Nonce>) -> (Error, Duration) {
    let registry = registry(&Network::new(7));
    let mut listener = listener(&registry, PROXY).await;
    let refuser = tokio::spawn(async move {
        let mut dialer = listener.accept().await.expect("a dialer");
        loop {
            for whole in recv(&mut dialer).await {
                if let Ok(Some(HandshakeMessage::Hello(hello))) = HandshakeMessage::parse(&whole) {
                    send(&mut dialer, [message(nonce.unwrap_or(hello.nonce))]).await;
                }
            }
        }
    });
    let (dialer, _inboxes) = Endpoint::start(registry, key(1), config()).expect("a good config");
    let since = Instant::now();
    let error = dialer.connect(&addr(PROXY)).await.expect_err("no node is there");
    refuser.abort();
    (error, since.elapsed())
}

#[tokio::test(start_paused = true)]
async fn a_refusal_over_datagrams_is_the_reason_once_the_time_is_over() {
    let (error, elapsed) = refused_by(None).await;
    assert!(matches!(error, Error::Refused { .. }), "{error:?}");
    assert!(config().timeouts.dial <= elapsed, "{elapsed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_replayed_refusal_is_ignored() {
    let (error, _) = refused_by(Some([7; 16])).await;
    assert!(matches!(error, Error::Timeout { .. }), "{error:?}");
}

/// Two nodes cannot be made to send refusals to each other without end.
#[tokio::test(start_paused = true)]
async fn a_refusal_gets_no_reply_from_a_node_that_asked_for_nothing() {
    for at in [STREAM, DATAGRAM] {
        let mut victim = Victim::at(&[at]).await;
        let mut conn = RawConn::dial(&victim.registry, at, 3, 1).await;
        conn.send(message([0; 16])).await;
        conn.send(message([7; 16])).await;
        assert!(conn.recv().await.is_none());
        victim.expect_rejected(Rejected::Malformed, 1).await;
        victim.serve_honest_peer(at).await;
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_amplify_nothing() {
    let listed = Admission::Nodes(std::sync::Arc::new([key(1).node()].into()));
    let config = Config { admission: listed, ..config() };
    let victim = Victim::with(&registry(&Network::new(7)), config, &[DATAGRAM]).await;
    let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, 1).await;
    let mut hello = conn.hello([1; 16], None);
    conn.send_hello(&hello).await;
    let Some(HandshakeMessage::Challenge(challenge)) = conn.recv_handshake().await else {
        panic!("a source that is not validated gets a challenge, and no reason");
    };
    assert!(conn.recv().await.is_none(), "one reply");
    hello.cookie = Some(challenge.cookie);
    conn.send_hello(&hello).await;
    let reply = conn.recv().await.expect("the reason");
    assert!(reply.len() < MAX_HANDSHAKE_MESSAGE / 20, "{}", reply.len());
    let refused = RefusalMessage::parse(&reply);
    assert!(
        matches!(refused, Some(RefusalMessage::Refused { nonce, why: RefusalReason::Denied(_), .. })
            if nonce == hello.nonce),
        "{refused:?}"
    );
    assert!(conn.recv().await.is_none(), "one reply");
}
