//! Tests of attacks on the exchange of session keys, and on encrypted frames.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ring::digest::{SHA256, digest};
use rumormill_endpoint::{
    Class, Clock, Config, Endpoint, Error, Refusal, RefusalReason, Rejected, Signing,
    frame::{Lane, Payload, Payloads, encoded_payloads::EncodedPayloads},
    handshake::{
        message::{HandshakeMessage, Hello, HelloReply, offer::ask_for_offer},
        refusal_message::RefusalMessage,
    },
    seal::Cluster,
    session::{
        EncryptedHead, Moment, Sequence, SessionKey,
        exchange::{DialerExchange, KeyAnswer, is_marked, mark},
    },
};
use rumormill_identity::{PublicKey, SecretKey, Side};
use rumormill_registry::Registry;
use rumormill_transport_api::{AnyConn, Batch, Conn, Listener, Reader, Target, Transport, Writer};
use rumormill_transport_mem::Network;
use tokio::time::{Instant, sleep_until};

use crate::hostile::{
    DATAGRAM, STREAM, Victim, addr, config, key,
    raw_peer::{RawConn, RawPeer, flip_bit},
    registry, timeout, until,
};

/// The beginning of a dialer's confirmation.
const CONFIRM: &[u8] = &[1, 8];

/// A peer that has agreed on a session key, and whose every message is chosen by the test.
struct KeyedPeer {
    conn: RawConn,
    key: Arc<SessionKey>,
    confirm: Bytes,
    sent: Sequence,
    received: Sequence,
}

impl KeyedPeer {
    async fn connect(victim: &Victim, at: &str, known: Option<&Arc<SessionKey>>) -> Option<Self> {
        let conn = RawConn::dial(&victim.registry, at, 3, 1).await;
        Self::agree(conn, &key(3), known).await
    }

    /// Runs the exchange. The dialer signs with `key`.
    async fn agree(
        mut conn: RawConn,
        key: &SecretKey,
        known: Option<&Arc<SessionKey>>,
    ) -> Option<Self> {
        let (hello, answer) = exchange_hellos(&mut conn).await?;
        let (exchange, confirm) = confirm(&conn, (&hello, &answer), key, known);
        conn.send(confirm.clone()).await;
        let reply = conn.recv().await?;
        let is_confirmed = exchange.is_confirmed(&reply) == Ok(true);
        let sent = Sequence::new(exchange.transcript(), conn.delivery);
        let received = sent.clone();
        is_confirmed.then(|| Self { conn, key: exchange.key(now()), confirm, sent, received })
    }

    fn seal(&mut self, counter: u64, text: &'static str) -> Bytes {
        let payloads = EncodedPayloads::of([Payload::message(Class::Gossip, text)].iter());
        self.key.seal_payloads((Lane::Urgent, counter), self.sent.advance(), payloads)
    }

    /// Returns the next message of the victim.
    async fn recv(&mut self) -> Option<(Bytes, Vec<Payload>)> {
        let frame = self.conn.recv().await?;
        let lane = EncryptedHead::parse(&frame).ok()??.lane;
        let mut body = BytesMut::from(&frame[..]);
        self.key.open_in_place(self.received.advance(), &mut body).ok()?;
        Some((frame, Payloads::of(body.freeze(), 0, lane).flatten().collect()))
    }
}

fn now() -> Moment {
    Moment { monotonic: Instant::now(), unix: Duration::from_secs(1) }
}

async fn exchange_hellos(conn: &mut RawConn) -> Option<(Hello, KeyAnswer)> {
    let mut nonce = [conn.us.session as u8; 16];
    mark(&mut nonce);
    ask_for_offer(&mut nonce);
    let mut hello = conn.hello(nonce, None);
    for _ in 0..4 {
        conn.send_hello(&hello).await;
        let reply = conn.recv().await?;
        if let Some(answer) = KeyAnswer::parse(&reply).ok()? {
            return Some((hello, answer));
        }
        let Ok(Some(HandshakeMessage::Challenge(challenge))) = HandshakeMessage::parse(&reply)
        else {
            return None;
        };
        hello.cookie = Some(challenge.cookie);
    }
    None
}

fn confirm(
    conn: &RawConn,
    (hello, answer): (&Hello, &KeyAnswer),
    key: &SecretKey,
    known: Option<&Arc<SessionKey>>,
) -> (DialerExchange, Bytes) {
    let listener = PublicKey::of(answer.claim.party.node).expect("a key");
    let said = (&conn.cluster, hello, answer);
    let asked = (Lane::Urgent, conn.offer.expect("an offer"));
    DialerExchange::confirm(said, asked, (key, listener), known.cloned()).expect("a key")
}

#[tokio::test(start_paused = true)]
async fn further_conns_need_no_signature() {
    for at in [STREAM, DATAGRAM] {
        let mut victim = Victim::at(&[at]).await;
        let first = KeyedPeer::connect(&victim, at, None).await.expect("an exchange");
        let mut conn = RawConn::dial(&victim.registry, at, 3, 1).await;
        let (_, answer) = exchange_hellos(&mut conn).await.expect("an answer");
        assert_eq!(answer.known, first.key.tag(), "it is offered before a frame was sent");
        let second = KeyedPeer::connect(&victim, at, Some(&first.key)).await;
        let mut second = second.expect("the same key");
        assert!(second.confirm.len() < 64, "there is no room for a signature");
        let frame = second.seal(1, "over the second conn");
        second.conn.send(frame).await;
        victim.expect_message("over the second conn").await;
        victim.serve_honest_peer(at).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_the_victim_do_not_make_an_attacker_another_node() {
    let mut victim = Victim::at(&[STREAM]).await;
    // The attacker has the victim's own key, and claims to be node 3.
    let conn = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    assert!(KeyedPeer::agree(conn, &key(2), None).await.is_none());
    victim.expect_rejected(Rejected::Forged, 1).await;
    assert!(victim.endpoint.peers().is_empty(), "a claim changes nothing");
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn reflected_frames_are_refused() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = KeyedPeer::connect(&victim, STREAM, None).await.expect("an exchange");
    victim.endpoint.send(key(3).node(), Class::Gossip, "to node 3").expect("room");
    let (frame, _) = peer.recv().await.expect("a frame");
    peer.conn.send(frame).await;
    victim.expect_rejected(Rejected::Forged, 1).await;
    // Nor does a recorded confirmation open another conn.
    let mut conn = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    exchange_hellos(&mut conn).await.expect("an answer");
    conn.send(peer.confirm.clone()).await;
    victim.expect_rejected(Rejected::Forged, 2).await;
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn frames_are_opened_once_across_key_changes() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut first = KeyedPeer::connect(&victim, DATAGRAM, None).await.expect("an exchange");
    let (received, late) = (first.seal(1, "received"), first.seal(2, "late"));
    first.conn.send(received.clone()).await;
    victim.expect_message("received").await;
    let mut second = KeyedPeer::connect(&victim, DATAGRAM, None).await.expect("another exchange");
    assert_ne!(first.key.tag(), second.key.tag());
    // The first repetition on a new conn is taken for a retransmit, so it is dropped without being counted.
    second.conn.send(received).await;
    let renumbered = second.seal(1, "the same counter under the new key");
    second.conn.send(renumbered).await;
    victim.expect_rejected(Rejected::Replayed, 1).await;
    second.conn.send(late.clone()).await;
    victim.expect_message("late").await;
    second.conn.send(late).await;
    victim.expect_rejected(Rejected::Replayed, 2).await;
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn altered_plain_and_signed_frames_are_refused_after_an_exchange() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let signed = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await.seal("signed");
    let mut peer = KeyedPeer::connect(&victim, DATAGRAM, None).await.expect("an exchange");
    let frame = peer.seal(5, "rumor");
    for bit in 0..8 * frame.len() {
        peer.conn.send(flip_bit(&frame, bit)).await;
        until(|| (bit as u64) < victim.refused(), || victim.endpoint.snapshot()).await;
    }
    let unsigned = victim.rejected(Rejected::Unsigned);
    peer.conn.send(signed).await;
    victim.expect_rejected(Rejected::Unsigned, unsigned + 1).await;
    peer.conn.send(frame).await;
    victim.expect_message("rumor").await;
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_forged_confirmation_does_not_end_an_exchange_over_datagrams() {
    let victim = Victim::at(&[DATAGRAM]).await;
    let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, 1).await;
    let (hello, answer) = exchange_hellos(&mut conn).await.expect("an answer");
    let (exchange, genuine) = confirm(&conn, (&hello, &answer), &key(3), None);
    let (_, forged) = confirm(&conn, (&hello, &answer), &key(4), None);
    // An attacker that reads along can even keep the signature and destroy the proof.
    for message in [forged, flip_bit(&genuine, 8 * genuine.len() - 1)] {
        conn.send(message).await;
    }
    victim.expect_rejected(Rejected::Forged, 2).await;
    conn.send(genuine).await;
    assert_eq!(exchange.is_confirmed(&conn.recv().await.expect("a reply")), Ok(true));
}

/// On a starved machine, the datagrams of an honest dialer arrive after the listener has given up.
#[tokio::test(start_paused = true)]
async fn a_late_confirmation_is_neither_malformed_nor_forged() {
    for is_hello_repeated in [false, true] {
        let victim = Victim::at(&[DATAGRAM]).await;
        let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, 1).await;
        let (hello, answer) = exchange_hellos(&mut conn).await.expect("an answer");
        let (_, late) = confirm(&conn, (&hello, &answer), &key(3), None);
        sleep_until(Instant::now() + Duration::from_secs(6)).await;
        if is_hello_repeated {
            exchange_hellos(&mut conn).await.expect("another answer");
        }
        conn.send(late).await;
        victim.expect_rejected(Rejected::Unexpected, 1).await;
        assert_eq!(victim.refused(), 1);
    }
}

/// A restored machine continues with the counters that it had. Its clock has jumped.
#[tokio::test(start_paused = true)]
async fn a_machine_restored_from_a_snapshot_agrees_on_a_new_key() {
    static STEP: AtomicI64 = AtomicI64::new(0);
    let clock = Clock::at(5_000_000_000_000).with_step(&STEP);
    let network = registry(&Network::new(7));
    let victim = Victim::with(&network, Config { clock, ..config() }, &[STREAM]).await;
    let mut peer = KeyedPeer::connect(&victim, STREAM, None).await.expect("an exchange");
    let frame = peer.seal(1, "before");
    peer.conn.send(frame).await;
    STEP.store(3600, Relaxed);
    victim.endpoint.send(key(3).node(), Class::Gossip, "after").expect("room");
    while let Some((_, payloads)) = peer.recv().await {
        assert!(payloads.iter().all(|payload| *payload.bytes != *b"after"), "{payloads:?}");
    }
    // The peer has no address, and returns later than the attempts of a dial would last.
    sleep_until(Instant::now() + Duration::from_secs(1)).await;
    let mut conn = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    let (_, answer) = exchange_hellos(&mut conn).await.expect("an answer");
    assert_eq!(answer.known, [0; 8], "the old key is over");
    let mut renewed = KeyedPeer::connect(&victim, STREAM, None).await.expect("another exchange");
    let (_, payloads) = renewed.recv().await.expect("the message");
    assert!(payloads.iter().any(|payload| *payload.bytes == *b"after"));
}

/// Which way a message goes through an attacker between two nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum To {
    Dialer,
    Listener,
}

/// Passes the messages of all conns to `at` on, altered by `alter`.
pub(super) async fn intercept(
    registry: &Arc<Registry>,
    at: &'static str,
    mut alter: impl FnMut(To, Bytes) -> Bytes + Send + 'static,
) {
    replace_messages(registry, at, move |to, message| vec![alter(to, message)]).await;
}

/// Like [`intercept`], but each message is replaced by any number of them.
pub(super) async fn replace_messages(
    registry: &Arc<Registry>,
    at: &'static str,
    alter: impl FnMut(To, Bytes) -> Vec<Bytes> + Send + 'static,
) {
    let alter = Arc::new(Mutex::new(alter));
    let transport = registry.transport("mem").expect("linked");
    let mut listener = transport.listen(&addr("mem://between")).await.expect("listening");
    tokio::spawn(async move {
        while let Ok(dialled) = listener.accept().await {
            let target = Target::new(addr(at));
            let conn = transport.dial(&target).await.expect("the listener is there");
            let alter = alter.clone();
            tokio::spawn(pass_on(dialled, conn, move |to, message| {
                alter.lock().expect("no panic")(to, message)
            }));
        }
    });
}

async fn pass_on(dialer: AnyConn, listener: AnyConn, alter: impl Fn(To, Bytes) -> Vec<Bytes>) {
    let Conn { reader: mut from_dialer, writer: mut to_dialer, .. } = dialer;
    let Conn { reader: mut from_listener, writer: mut to_listener, .. } = listener;
    let (mut up, mut down) = (Vec::new(), Vec::new());
    loop {
        let (to, received) = tokio::select! {
            received = from_dialer.recv(&mut up) => (To::Listener, received),
            received = from_listener.recv(&mut down) => (To::Dialer, received),
        };
        let mut batch: Batch =
            up.drain(..).chain(down.drain(..)).flat_map(|message| alter(to, message)).collect();
        let sent = match to {
            To::Dialer => to_dialer.send(&mut batch).await,
            To::Listener => to_listener.send(&mut batch).await,
        };
        if received.is_err() || sent.is_err() {
            return;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn conns_that_are_dialled_together_need_a_single_exchange() {
    let mut victim = Victim::at(&[STREAM]).await;
    let (lens, node) = (Arc::new(Mutex::new(Vec::new())), victim.endpoint.node());
    let confirms = lens.clone();
    intercept(&victim.registry, STREAM, move |_, message| {
        if message.starts_with(CONFIRM) {
            confirms.lock().expect("no panic").push(message.len());
        }
        message
    })
    .await;
    let (dialer, _inboxes) =
        Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
    dialer.set_peer_addrs(node, vec![addr("mem://between")]).expect("room");
    for class in [Class::Gossip, Class::Bulk] {
        dialer.send(node, class, "first contact").expect("room");
    }
    victim.expect_message("first contact").await;
    assert!(timeout(victim.inboxes.bulk.recv()).await.flatten().is_some());
    let mut is_signed: Vec<_> =
        lens.lock().expect("no panic").iter().map(|len| 64 < *len).collect();
    is_signed.sort_unstable();
    assert_eq!(is_signed, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn what_two_nodes_exchange_cannot_be_read_on_the_way() {
    let mut victim = Victim::at(&[STREAM]).await;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let recorded = seen.clone();
    intercept(&victim.registry, STREAM, move |_, message| {
        recorded.lock().expect("no panic").extend_from_slice(&message);
        message
    })
    .await;
    victim.serve_honest_peer("mem://between").await;
    let seen = seen.lock().expect("no panic");
    assert!(seen.len() > 300 && !seen.windows(6).any(|window| window == b"honest"));
}

/// The attacker clears the marks in the messages of either or both sides, so that each takes the
/// other for a node that only signs.
#[tokio::test(start_paused = true)]
async fn an_attacker_cannot_have_two_nodes_sign_instead_of_encrypt() {
    for clears_challenge in [false, true] {
        let victim = Victim::at(&[STREAM]).await;
        let mut nonce = None;
        intercept(&victim.registry, STREAM, move |to, message| {
            match (to, HandshakeMessage::parse(&message)) {
                (To::Listener, Ok(Some(HandshakeMessage::Hello(mut hello)))) => {
                    nonce = Some(hello.nonce);
                    hello.nonce[15] ^= 1;
                    HandshakeMessage::Hello(hello).encode(message.len())
                }
                (To::Dialer, Ok(Some(HandshakeMessage::Answer(mut reply)))) => {
                    assert!(is_marked(&reply.challenge));
                    reply.nonce = nonce.expect("there was a Hello");
                    reply.challenge[15] ^= u8::from(clears_challenge);
                    HandshakeMessage::Answer(reply).encode(0)
                }
                _ => message,
            }
        })
        .await;
        let (dialer, _inboxes) =
            Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
        let error = dialer.connect(&addr("mem://between")).await.expect_err("it was noticed");
        assert!(matches!(error, Error::NoPeer { .. }), "{error:?}");
        let refused =
            dialer.snapshot().rejected(Rejected::Forged) + victim.rejected(Rejected::Unexpected);
        assert_eq!(refused, 1, "{:?} {:?}", dialer.snapshot(), victim.endpoint.snapshot());
    }
}

/// The attacker passes the exchange of node 1 on under its own name, so that the victim takes what
/// node 1 says for messages of the attacker. It signs the exchange as the victim sees it, with its own
/// key, and keeps the X25519 key and the proof of node 1.
#[tokio::test(start_paused = true)]
async fn an_attacker_cannot_pass_an_exchange_on_under_its_own_name() {
    // With the key of node 1 this is a genuine exchange, which shows that the signature is well made.
    for (signer, is_accepted) in [(1, true), (3, false)] {
        let victim = Victim::at(&[STREAM]).await;
        intercept(&victim.registry, STREAM, sign_as(signer)).await;
        let (dialer, _inboxes) =
            Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
        assert_eq!(dialer.connect(&addr("mem://between")).await.is_ok(), is_accepted);
        victim.expect_rejected(Rejected::Forged, u64::from(!is_accepted)).await;
        assert_eq!(victim.endpoint.peers().len(), usize::from(is_accepted));
    }
}

/// Replaces the id in a dialer's Hello and the signature in its confirmation by those of `signer`.
fn sign_as(signer: u8) -> impl FnMut(To, Bytes) -> Bytes {
    let cluster = blake3::derive_key("rumormill 1 cluster", b"test");
    let mut said = [&b"rumormill 1 session"[..], &cluster].concat();
    move |to, message| match HandshakeMessage::parse(&message) {
        Ok(Some(HandshakeMessage::Hello(mut hello))) => {
            assert_eq!(hello.claim.cluster, Cluster::named("test").mark());
            hello.claim.party.node = key(signer).node();
            let hello = HandshakeMessage::Hello(hello);
            // Without the byte that says that there is no cookie.
            said.extend(hello.encode(0).split_last().expect("it is not empty").1);
            hello.encode(message.len())
        }
        _ if message.starts_with(CONFIRM) => {
            let (head, rest) = message.split_at(message.len() - 64 - 32);
            let transcript = digest(&SHA256, &[&said, head].concat());
            let transcript = transcript.as_ref().try_into().expect("32 bytes");
            [head, &key(signer).sign_session(Side::Dialer, transcript), &rest[64..]].concat().into()
        }
        _ => {
            said.extend(message.iter().filter(|_| to == To::Dialer));
            message
        }
    }
}

#[tokio::test]
async fn a_confidential_node_refuses_peers_that_only_sign() {
    let (network, tcp) = (registry(&Network::new(7)), addr("tcp://127.0.0.1:0"));
    let confidential = Config { confidential: true, ..config() };
    let mut victim = Victim::with(&network, confidential, &[]).await;
    let at = victim.endpoint.listen(&tcp).await.expect("session keys encrypt");
    let mut conn = RawConn::dial(&network, &at.to_string(), 3, 1).await;
    let hello = conn.hello([7; 16], None);
    conn.send_hello(&hello).await;
    let refused = RefusalMessage::parse(&conn.recv().await.expect("a reason"));
    let Some(RefusalMessage::Refused { why, .. }) = refused else { panic!("{refused:?}") };
    assert_eq!(why, RefusalReason::Unencrypted);
    let signing = Config { signing: Signing::Always, ..config() };
    let (signer, _inboxes) = Endpoint::start(network.clone(), key(5), signing).expect("fine");
    let error = signer.connect(&at).await.expect_err("the listener is confidential");
    let Error::Refused { refusal: Refusal { why, .. }, .. } = error else { panic!("{error:?}") };
    assert_eq!(why, RefusalReason::Unencrypted);
    victim.expect_rejected(Rejected::Unsigned, 2).await;
    let at_signer = signer.listen(&tcp).await.expect("listening");
    let error = victim.endpoint.connect(&at_signer).await.expect_err("it only signs");
    assert!(error.to_string().contains("does not encrypt"), "{error}");
    victim.serve_honest_peer(&at.to_string()).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_sign_and_nodes_that_encrypt_talk_to_each_other() {
    for at in [STREAM, DATAGRAM] {
        let signing = Config { signing: Signing::Always, ..config() };
        let network = registry(&Network::new(7));
        let mut victim = Victim::with(&network, signing, &[at]).await;
        victim.serve_honest_peer(at).await;
        let mut conn = RawConn::dial(&network, at, 3, 1).await;
        let reply: Option<(Hello, HelloReply)> = conn.exchange_hellos().await;
        assert!(reply.is_some_and(|(_, reply)| !is_marked(&reply.challenge)));
        assert!(timeout(victim.inboxes.gossip.recv()).await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn keys_are_renewed_without_losing_a_message() {
    for at in [STREAM, DATAGRAM] {
        let mut victim = Victim::at(&[at]).await;
        let (dialer, mut inboxes) =
            Endpoint::start(victim.registry.clone(), key(1), config()).expect("a good config");
        dialer.set_peer_addrs(victim.endpoint.node(), vec![addr(at)]).expect("room");
        for minute in 0..180 {
            dialer.send(victim.endpoint.node(), Class::Gossip, "up").expect("room");
            victim.expect_message("up").await;
            victim.endpoint.send(dialer.node(), Class::Gossip, "down").expect("room");
            let message = timeout(inboxes.gossip.recv()).await.flatten();
            assert!(message.is_some(), "{at} {minute}: {:?}", dialer.snapshot());
            tokio::time::advance(Duration::from_secs(60)).await;
        }
        // A key is renewed after three quarters of an hour.
        let links = dialer.snapshot().links;
        assert!((4..=5).contains(&links.dialled), "{links:?}");
        assert_eq!(dialer.snapshot().class(Class::Gossip).uncertain, 0);
    }
}
