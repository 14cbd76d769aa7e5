//! Tests of the exchange of session keys, and its test vectors.

use std::{fmt::Write as _, time::Duration};

use rumormill_transport_api::Delivery;
use tokio::time::Instant;

use super::*;
use crate::{
    features::Features,
    frame::{Class, Payload, encoded_payloads::EncodedPayloads},
    handshake_message::offer::ask_for_offer,
    seal::{NodeSession, OpenError},
    session::Sequence,
};

pub(super) fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

pub(super) fn public(seed: u8) -> PublicKey {
    PublicKey::of(key(seed).node()).expect("a key")
}

pub(super) fn claim(seed: u8, session: u64) -> PeerClaims {
    let party = NodeSession { node: key(seed).node(), session };
    let cluster = Cluster::named("test").mark();
    PeerClaims { cluster, party, max_frame: 65_507, ticket: Bytes::new() }
}

pub(super) fn hello() -> Hello {
    let mut nonce = [3; 16];
    mark(&mut nonce);
    ask_for_offer(&mut nonce);
    Hello { claim: claim(1, 11), nonce, cookie: None }
}

pub(super) fn now() -> Moment {
    Moment { monotonic: Instant::now(), unix: Duration::from_secs(1_000_000) }
}

/// The messages and keys of an exchange between node 1 and node 2.
struct Exchange {
    confirm: Bytes,
    listener: ListenerExchange,
    dialer: DialerExchange,
}

fn exchange(known: [Option<&Arc<SessionKey>>; 2]) -> Exchange {
    let (cluster, hello) = (Cluster::named("test"), hello());
    let (listener, answer) = ListenerExchange::answer(
        &cluster,
        &hello,
        (claim(2, 22), offer()),
        known[1].map(|known| &**known),
    );
    let answer = KeyAnswer::parse(&answer).unwrap().expect("an answer");
    let keys = (&key(1), public(2));
    let said = (&cluster, &hello, &answer);
    let (dialer, confirm) =
        DialerExchange::confirm(said, (Lane::Bulk, offer()), keys, known[0].cloned()).unwrap();
    Exchange { confirm, listener, dialer }
}

impl Exchange {
    fn on_message(
        &mut self,
        whole: &[u8],
        known: Option<&Arc<SessionKey>>,
    ) -> Result<Option<Confirmed>, ExchangeError> {
        let find = |tag| known.filter(|known| known.tag() == tag).cloned();
        self.listener.on_message(whole, (&key(2), &public(1)), find, now())
    }

    fn complete(mut self, known: Option<&Arc<SessionKey>>) -> [Arc<SessionKey>; 2] {
        let confirm = self.confirm.clone();
        let confirmed = self.on_message(&confirm, known).unwrap().expect("a confirmation");
        assert_eq!(confirmed.lane, Lane::Bulk);
        assert_eq!(self.dialer.is_confirmed(&confirmed.reply), Ok(true));
        [self.dialer.key(now()), confirmed.key]
    }
}

#[tokio::test]
async fn both_sides_agree_on_a_key_and_later_prove_that_they_have_it() {
    let [dialer, listener] = exchange([None; 2]).complete(None);
    assert_eq!(dialer.tag(), listener.tag());
    let again = exchange([Some(&dialer), Some(&listener)]);
    assert!(again.confirm.len() < 64, "there is no signature");
    let [of_dialer, of_listener] = again.complete(Some(&listener));
    assert!(Arc::ptr_eq(&dialer, &of_dialer) && Arc::ptr_eq(&listener, &of_listener));
    let [other, _] = exchange([None; 2]).complete(None);
    assert_ne!(dialer.tag(), other.tag(), "each exchange has a result of its own");
}

#[tokio::test]
async fn a_channel_cannot_use_a_known_key() {
    let [of_dialer, of_listener] = exchange([None; 2]).complete(None);
    let cluster = Cluster::named("test");
    let hello = hello();
    for channel in [None, 7.try_into().ok()] {
        let own = (claim(2, 22), offer());
        let (listener, answer) =
            ListenerExchange::answer(&cluster, &hello, own, Some(&of_listener));
        let answer = KeyAnswer::parse(&answer).unwrap().expect("an answer");
        let said = (&cluster, &hello, &answer);
        let asked = (Lane::Bulk, Offer { channel, ..offer() });
        let known = Some(of_dialer.clone());
        let (dialer, confirm) =
            DialerExchange::confirm(said, asked, (&key(1), public(2)), known).unwrap();
        let mut exchange = Exchange { confirm: confirm.clone(), listener, dialer };
        assert_eq!(exchange.on_message(&confirm, Some(&of_listener)).is_ok(), channel.is_none());
    }
}

#[tokio::test]
async fn a_changed_message_is_refused_and_the_genuine_one_still_accepted() {
    let [dialer, listener] = exchange([None; 2]).complete(None);
    for known in [[None; 2], [Some(&dialer), Some(&listener)]] {
        let mut exchange = exchange(known);
        let confirm = exchange.confirm.clone();
        for bit in 16..8 * confirm.len() {
            let mut altered = confirm.to_vec();
            altered[bit / 8] ^= 1 << (bit % 8);
            assert!(exchange.on_message(&altered, known[1]).is_err(), "bit {bit}");
        }
        for len in 2..confirm.len() {
            assert!(exchange.on_message(&confirm[..len], known[1]).is_err(), "{len} bytes");
        }
        let reply = exchange.on_message(&confirm, known[1]).unwrap().expect("genuine").reply;
        for bit in 16..8 * reply.len() {
            let mut altered = reply.to_vec();
            altered[bit / 8] ^= 1 << (bit % 8);
            assert!(exchange.dialer.is_confirmed(&altered).is_err(), "bit {bit}");
        }
        assert_eq!(exchange.dialer.is_confirmed(&reply), Ok(true));
    }
}

#[tokio::test]
async fn messages_of_another_exchange_are_refused() {
    let (mut first, mut second) = (exchange([None; 2]), exchange([None; 2]));
    let (of_first, of_second) = (first.confirm.clone(), second.confirm.clone());
    assert!(second.on_message(&of_first, None).is_err(), "a recorded confirmation");
    let reply = first.on_message(&of_first, None).unwrap().expect("genuine").reply;
    assert!(second.dialer.is_confirmed(&reply).is_err(), "a recorded reply");
    assert!(second.on_message(&of_second, None).unwrap().is_some());
}

/// A thief has recorded an exchange and a frame, and has stolen the long-term keys of both nodes. It
/// repeats either side with the same keys and the same messages, which gives it the same transcript.
/// Only the private X25519 keys are gone.
#[tokio::test]
async fn recorded_frames_stay_secret_when_the_keys_of_both_nodes_are_stolen() {
    let genuine = exchange([None; 2]);
    let (said, confirm) = (genuine.listener.said.clone(), genuine.confirm.clone());
    let answer = KeyAnswer::parse(&said[32 + hello().core().len()..]).unwrap().expect("an answer");
    let (transcript, Agreed::New(_, cipher)) =
        (*genuine.dialer.transcript(), &genuine.dialer.agreed)
    else {
        panic!("a new key")
    };
    let cipher = *cipher;
    let [dialer, listener] = genuine.complete(None);
    let sequence = Sequence::new(&transcript, Delivery::Stream);
    let frame = rumor(&dialer, 1, &mut sequence.clone());
    let open =
        |key: &SessionKey| key.open_in_place(sequence.clone().advance(), &mut frame[..].into());
    assert_eq!(open(&listener), Ok(()));
    let of_dialer: Share = array(&mut &confirm[CONFIRM_HEAD..]).unwrap();
    for (own, other) in [(answer.share, of_dialer), (of_dialer, answer.share)] {
        let replayed = Ephemeral { share: own, ..Ephemeral::generate() };
        let secrets = replayed.agree(&other, transcript).unwrap();
        let stolen = SessionKey::new(&secrets, cipher, Side::Listener, now());
        assert_eq!(open(&stolen), Err(OpenError::Forged));
    }
    // Nor does a side keep its X25519 key for the next exchange.
    let next = exchange([None; 2]);
    assert_ne!(next.listener.said, said);
    assert_ne!(next.confirm[CONFIRM_HEAD..][..32], of_dialer);
}

#[test]
fn an_answer_is_not_longer_than_a_padded_hello() {
    let claim = PeerClaims { ticket: vec![1; 512].into(), ..claim(2, 22) };
    let longest = Offer::new(Features::from_bits(u64::MAX), usize::MAX);
    let (_, answer) =
        ListenerExchange::answer(&Cluster::named("test"), &hello(), (claim, longest), None);
    assert!(answer.len() <= MAX_HANDSHAKE_MESSAGE, "{}", answer.len());
    for len in 2..answer.len() {
        let parsed = KeyAnswer::parse(&answer[..len]).map(|it| it.unwrap().offer());
        let lacks_offer = len == answer.len() - longest.encode().len();
        assert_eq!(parsed.ok(), lacks_offer.then_some(Offer::NONE), "{len} bytes");
    }
    assert_eq!(KeyAnswer::parse(&answer).unwrap().unwrap().encode(), answer);
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("strings take everything");
        text
    })
}

pub(super) fn unhex(text: &str) -> [u8; 32] {
    let byte = |index| u8::from_str_radix(&text[2 * index..2 * index + 2], 16);
    std::array::from_fn(|index| byte(index).expect("hexadecimal"))
}

/// The X25519 keys of the private keys 06 × 32 and 07 × 32, and their shared secret.
pub(super) const X25519_VECTORS: [&str; 3] = [
    "f5b2d6e60f9477e310c2982daaa6c9136c108a1777c5947e448fa37d68174557",
    "13be4feaeaf204c7fd3358fc9c00721881d174278128227ec674f37f7fe97b6d",
    "381bd93f9b6b6b93153a30238f27114ee1aa9c5a950504f1b0513087555d1003",
];

#[tokio::test]
async fn the_documented_vectors_are_current() {
    let [dialer, listener, shared] = X25519_VECTORS.map(unhex);
    let hello = hello();
    let mut rows = format!("marked Hello: {}\n", hex(&hello.core()));
    for (cipher, prefix) in [(Cipher::ChaCha20Poly1305, ""), (Cipher::Aes128Gcm, "AES ")] {
        let answer = KeyAnswer {
            claim: claim(2, 22),
            nonce: hello.nonce,
            has_aes: cipher == Cipher::Aes128Gcm,
            known: Tag::default(),
            share: listener,
            offer: offer().encode(),
        }
        .encode();
        let said = said(&Cluster::named("test"), &hello, &answer);
        let head = new_key_head(cipher, Lane::Urgent, &dialer, &offer().encode());
        let secrets = Secrets::new(&shared, transcript(&[&said, &head]));
        let session = SessionKey::new(&secrets, cipher, Side::Dialer, now());
        let mut stream = Sequence::new(secrets.transcript(), Delivery::Stream);
        let mut datagrams = Sequence::new(secrets.transcript(), Delivery::Datagram);
        rows += &[
            ("KeyAnswer", answer),
            ("transcript", Bytes::copy_from_slice(secrets.transcript())),
            ("Confirm", dialer_confirm(&head, &secrets, &key(1))),
            ("Confirmed", listener_confirm(&secrets, &key(2))),
            ("key tag", Bytes::copy_from_slice(&session.tag())),
            ("first frame", rumor(&session, 5, &mut stream)),
            ("second frame", rumor(&session, 6, &mut stream)),
            ("encrypted datagram", rumor(&session, 7, &mut datagrams)),
        ]
        .map(|(name, bytes)| format!("{prefix}{name}: {}\n", hex(&bytes)))
        .concat();
        if cipher == Cipher::ChaCha20Poly1305 {
            rows += &vectors_with_a_known_key(&secrets, cipher, dialer);
        }
    }
    let page = include_str!("../../../../../docs/reference/wire.md");
    let missing = rows.lines().filter(|row| !page.contains(*row)).count();
    assert_eq!(missing, 0, "docs/reference/wire.md should say:\n{rows}");
}

/// Returns the rows of a handshake in which node 2 dials node 1, with the key of an exchange in which
/// node 1 has dialled.
fn vectors_with_a_known_key(secrets: &Secrets, cipher: Cipher, share: Share) -> String {
    let of_one = Arc::new(SessionKey::new(secrets, cipher, Side::Dialer, now()));
    let of_two = Arc::new(SessionKey::new(secrets, cipher, Side::Listener, now()));
    let cluster = Cluster::named("test");
    let hello = Hello { claim: claim(2, 22), ..hello() };
    let answer = KeyAnswer {
        claim: claim(1, 11),
        nonce: hello.nonce,
        has_aes: false,
        known: of_one.tag(),
        share,
        offer: offer().encode(),
    };
    let (dialer, confirm) = DialerExchange::confirm(
        (&cluster, &hello, &answer),
        (Lane::Urgent, offer()),
        (&key(2), public(1)),
        Some(of_two),
    )
    .expect("a known key needs no X25519");
    let listener = ListenerExchange {
        said: said(&cluster, &hello, &answer.encode()),
        refusal_nonce: answer.refusal_nonce(),
        has_ml_kem: false,
        own: None,
        agreed: None,
    };
    let confirmed = listener.on_known_key(&confirm, Lane::Urgent, |_| Some(of_one));
    let mut stream = Sequence::new(dialer.transcript(), Delivery::Stream);
    [
        ("Hello", hello.core().freeze()),
        ("KeyAnswer", answer.encode()),
        ("Confirm", confirm),
        ("Confirmed", confirmed.expect("it is genuine").reply),
        ("frame", rumor(&dialer.key(now()), 1, &mut stream)),
    ]
    .map(|(name, bytes)| format!("known-key {name}: {}\n", hex(&bytes)))
    .concat()
}

fn offer() -> Offer {
    Offer::new(Features::REQUIRED, 10 << 20)
}

fn rumor(key: &SessionKey, counter: u64, sequence: &mut Sequence) -> Bytes {
    let payloads = EncodedPayloads::of([Payload::message(Class::Gossip, "rumor")].iter());
    key.seal_payloads((Lane::Urgent, counter), sequence.advance(), payloads)
}
