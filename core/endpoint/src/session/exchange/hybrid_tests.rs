//! Tests of the hybrid exchange, and its test vectors.

use rumormill_identity::ml_kem::CIPHERTEXT_LEN;
use tokio::time::Instant;

use super::*;
use crate::session::exchange::{
    parts::{Joiner, split},
    tests::{claim, hello, hex, key, now, public, unhex},
};

const OLD: Features = Features::REQUIRED;
const NEW: Features = Features::REQUIRED.union(Features::POST_QUANTUM);

fn offer(features: Features) -> Offer {
    Offer::new(features, 10 << 20)
}

/// Begins an exchange, in which an attacker may alter the listener's answer. Returns both sides and the confirmation.
fn begin(
    [of_dialer, of_listener]: [Features; 2],
    alter: impl Fn(&mut KeyAnswer),
) -> (DialerExchange, ListenerExchange, Bytes) {
    let (cluster, hello) = (Cluster::named("test"), hello());
    let own = (claim(2, 22), offer(of_listener));
    let (listener, answer) = ListenerExchange::answer(&cluster, &hello, own, None);
    let mut answer = KeyAnswer::parse(&answer).unwrap().unwrap();
    alter(&mut answer);
    let (said, asked) = ((&cluster, &hello, &answer), (Lane::Bulk, offer(of_dialer)));
    let (dialer, confirm) =
        DialerExchange::confirm(said, asked, (&key(1), public(2)), None).unwrap();
    (dialer, listener, confirm)
}

fn accept(listener: &mut ListenerExchange, confirm: &[u8]) -> Option<Confirmed> {
    listener.on_message(confirm, (&key(2), &public(1)), |_| None, now()).ok()?
}

/// Returns the message with each byte changed, cut at each byte, and extended.
fn alterations(message: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let changed = (0..message.len()).map(|at| {
        let mut altered = message.to_vec();
        altered[at] ^= 1 << (at % 8);
        altered
    });
    let cut = (0..message.len()).map(|len| message[..len].to_vec());
    changed.chain(cut).chain([[message, &[0]].concat()])
}

#[tokio::test]
async fn an_exchange_is_hybrid_if_both_sides_have_the_feature() {
    for features in [[NEW, NEW], [NEW, OLD], [OLD, NEW], [OLD, OLD]] {
        let (dialer, mut listener, confirm) = begin(features, |_| ());
        let confirmed = accept(&mut listener, &confirm).unwrap();
        assert_eq!(dialer.is_confirmed(&confirmed.reply), Ok(true));
        assert_eq!(dialer.key(now()).tag(), confirmed.key.tag());
        assert_eq!(*dialer.transcript(), confirmed.transcript);
        let has_shares = [confirm.len() > PUBLIC_KEY_LEN, confirmed.reply.len() > CIPHERTEXT_LEN];
        assert_eq!(has_shares, [features == [NEW, NEW]; 2]);
    }
}

#[tokio::test]
async fn a_changed_or_cut_message_is_refused_and_the_genuine_one_still_accepted() {
    let (dialer, mut listener, confirm) = begin([NEW, NEW], |_| ());
    let mut classical = confirm[..confirm.len() - PUBLIC_KEY_LEN].to_vec();
    classical[FORM] &= !HYBRID;
    for altered in alterations(&confirm).chain([classical]) {
        assert!(accept(&mut listener, &altered).is_none(), "{}", hex(&altered));
    }
    let reply = accept(&mut listener, &confirm).unwrap().reply;
    let mut classical = reply[..reply.len() - CIPHERTEXT_LEN].to_vec();
    classical[1] = CONFIRMED;
    for altered in alterations(&reply).chain([classical]) {
        assert_ne!(dialer.is_confirmed(&altered), Ok(true), "{}", hex(&altered));
    }
    assert_eq!(dialer.is_confirmed(&reply), Ok(true));
}

#[tokio::test]
async fn an_attacker_cannot_change_what_the_listener_has_offered() {
    for (genuine, forged) in [(NEW, OLD), (OLD, NEW)] {
        let (_, mut listener, confirm) =
            begin([NEW, genuine], |answer| answer.offer = offer(forged).encode());
        assert!(accept(&mut listener, &confirm).is_none());
    }
}

#[tokio::test]
async fn a_dialer_that_offers_the_feature_has_to_use_it_with_a_valid_key() {
    for public_key in [&[][..], &[0xff; PUBLIC_KEY_LEN]] {
        let (_, mut listener, _) = begin([NEW, NEW], |_| ());
        let own = Ephemeral::generate();
        let mut head =
            new_key_head(Cipher::Aes128Gcm, Lane::Bulk, &own.share, &offer(NEW).encode());
        if !public_key.is_empty() {
            head = hybrid_head(head, public_key);
        }
        let transcript = transcript(&[&listener.said, &head]);
        let secrets = own.agree(&listener.own.as_ref().unwrap().share, transcript).unwrap();
        let confirm = [&dialer_confirm(&head, &secrets, &key(1))[..], public_key].concat();
        assert!(accept(&mut listener, &confirm).is_none());
    }
}

#[test]
fn the_secrets_depend_on_the_results_of_both_exchanges() {
    let secret = |x25519, ml_kem| {
        Secrets::new(&[x25519; 32], [0; 32]).with_ml_kem(&[], &[ml_kem; 32]).expand::<32>(b"any")
    };
    assert!(secret(1, 1) != secret(1, 2) && secret(1, 1) != secret(2, 1));
}

#[tokio::test]
async fn parts_are_joined_in_any_order_and_after_forged_ones() {
    let [confirm, other] = [(); 2].map(|()| begin([NEW, NEW], |_| ()).2);
    let parts = split(confirm.clone(), MAX_HANDSHAKE_MESSAGE);
    assert!(parts.len() == 3 && parts.iter().all(|part| part.len() <= MAX_HANDSHAKE_MESSAGE));
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        for forged in [Vec::new(), split(other.clone(), 256)] {
            let mut joiner = Joiner::new(4096);
            let arriving = forged.into_iter().chain(order.map(|index| parts[index].clone()));
            let joined = arriving.filter_map(|part| joiner.add(part, Instant::now()));
            assert_eq!(joined.last(), Some(confirm.clone()), "{order:?}");
        }
    }
}

#[tokio::test]
async fn the_documented_vectors_are_current() {
    let [dialer, listener, shared] = tests::X25519_VECTORS.map(unhex);
    let (hello, offer) = (hello(), offer(NEW).encode());
    let answer = KeyAnswer {
        claim: claim(2, 22),
        nonce: hello.nonce,
        has_aes: false,
        known: Tag::default(),
        share: listener,
        offer: offer.clone(),
    };
    let said = said(&Cluster::named("test"), &hello, &answer.encode());
    let head = new_key_head(Cipher::ChaCha20Poly1305, Lane::Urgent, &dialer, &offer);
    let (_, public_key) = DecapsulationKey::generate([8; 64]);
    let head = hybrid_head(head, &public_key);
    let classical = Secrets::new(&shared, transcript(&[&said, &head]));
    let (secrets, reply) = hybrid_confirm(&classical, &public_key, [9; 32], &key(2)).unwrap();
    let session = SessionKey::new(&secrets, Cipher::ChaCha20Poly1305, Side::Dialer, now());
    let rows = [
        ("KeyAnswer", &answer.encode()[..]),
        ("Confirm", &dialer_confirm(&head, &classical, &key(1))),
        ("Confirmed", &reply[..reply.len() - CIPHERTEXT_LEN]),
        ("transcript", secrets.transcript()),
        ("key tag", &session.tag()),
    ]
    .map(|(name, bytes)| format!("hybrid {name}: {}\n", hex(bytes)))
    .concat();
    let page = include_str!("../../../../../docs/reference/wire.md");
    assert!(page.contains(&rows), "docs/reference/wire.md should say:\n{rows}");
}
