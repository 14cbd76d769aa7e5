//! Tests of session keys: what they open, and when they seal no more.

use std::sync::Arc;

use rumormill_transport_api::Delivery;

use super::*;
use crate::{
    frame::{Class, Payload, Payloads},
    session::{
        Sequence,
        ring::{CachedKey, KeyRing},
    },
};

/// Returns the keys of a dialer and its listener, from the same exchange.
fn pair(cipher: Cipher, secret: u8, now: Moment) -> [SessionKey; 2] {
    let secrets = Secrets::new(&[secret; 32], [9; 32]);
    [Side::Dialer, Side::Listener].map(|side| SessionKey::new(&secrets, cipher, side, now))
}

fn now() -> Moment {
    Moment { monotonic: Instant::now(), unix: Duration::from_secs(1_000_000) }
}

/// Returns a later moment, at which the system clock was set forward by `step` seconds.
fn later(now: Moment, seconds: u64, step: f64) -> Moment {
    let by = Duration::from_secs(seconds);
    let unix = (now.unix + by).as_secs_f64() + step;
    Moment { monotonic: now.monotonic + by, unix: Duration::from_secs_f64(unix) }
}

fn datagram() -> Position {
    Sequence::new(&[1; 32], Delivery::Datagram).advance()
}

fn seal(key: &SessionKey, payloads: &[Payload]) -> Bytes {
    key.seal_payloads((Lane::Bulk, 5), datagram(), EncodedPayloads::of(payloads.iter()))
}

fn open(key: &SessionKey, frame: &[u8]) -> Result<Vec<Payload>, OpenError> {
    let mut frame = BytesMut::from(frame);
    key.open_in_place(datagram(), &mut frame)?;
    Ok(Payloads::of(frame.freeze(), 0, Lane::Bulk).collect::<Result<_, _>>()?)
}

#[tokio::test]
async fn the_peer_alone_opens_a_frame() {
    for cipher in [Cipher::Aes128Gcm, Cipher::ChaCha20Poly1305] {
        let [dialer, listener] = pair(cipher, 1, now());
        let payloads = [Payload::message(Class::Bulk, "secret"), Payload::message(Class::Bulk, "")];
        let frame = seal(&dialer, &payloads);
        assert!(!frame.windows(6).any(|window| window == b"secret"));
        assert_eq!(open(&listener, &frame).unwrap(), payloads);
        assert_eq!(open(&dialer, &frame), Err(OpenError::Forged), "it was reflected");
        assert_eq!(open(&pair(cipher, 2, now())[1], &frame), Err(OpenError::Forged));
        let own = dialer.open_own(datagram(), &frame).expect("it has sealed the frame");
        assert_eq!(Payloads::of(own, 0, Lane::Bulk).count(), 2);
    }
}

#[tokio::test]
async fn a_frame_with_a_changed_bit_or_length_is_refused() {
    let [dialer, listener] = pair(Cipher::Aes128Gcm, 1, now());
    let frame = seal(&dialer, &[Payload::message(Class::Bulk, "secret")]);
    for bit in 0..8 * frame.len() {
        let mut altered = frame.to_vec();
        altered[bit / 8] ^= 1 << (bit % 8);
        assert!(open(&listener, &altered).is_err(), "bit {bit}");
    }
    for len in 0..frame.len() {
        assert!(open(&listener, &frame[..len]).is_err(), "{len} bytes");
    }
    assert!(open(&listener, &frame).is_ok());
}

fn zeros() -> EncodedPayloads {
    EncodedPayloads::of([Payload::message(Class::Bulk, vec![0; 64])].iter())
}

#[tokio::test]
async fn a_key_uses_no_nonce_twice_whatever_counters_it_is_given() {
    let [key, _] = pair(Cipher::ChaCha20Poly1305, 1, now());
    let numbers = [(Lane::Bulk, 1), (Lane::Bulk, 1), (Lane::Urgent, 1), (Lane::Bulk, 1 << 40)];
    let frames = numbers.map(|number| key.seal_payloads(number, datagram(), zeros()));
    // The same nonce would encrypt the same text to the same bytes.
    let texts = frames.map(|frame| frame.slice(NUMBERED_HEAD..frame.len() - TAG_LEN));
    assert_eq!(std::collections::BTreeSet::from(texts).len(), numbers.len());
}

#[tokio::test]
async fn a_frame_of_a_stream_opens_only_on_its_conn_and_at_its_index() {
    let [dialer, listener] = pair(Cipher::Aes128Gcm, 1, now());
    let [mut own, mut other] = [1, 2].map(|conn| Sequence::new(&[conn; 32], Delivery::Stream));
    let (first, second) = (own.advance(), own.advance());
    let frame = dialer.seal_payloads((Lane::Bulk, 5), first, zeros());
    let opens = |position| listener.open_in_place(position, &mut frame[..].into()).is_ok();
    let positions = [first, second, other.advance(), datagram()];
    assert_eq!(positions.map(opens), [true, false, false, false]);
}

#[tokio::test]
async fn a_key_seals_no_more_after_its_limits_or_once_the_clocks_have_parted() {
    let start = now();
    let key = || pair(Cipher::Aes128Gcm, 1, start).into_iter().next().expect("two keys");
    let state = |key: &SessionKey, at| (key.is_usable(at), key.is_due(at));
    assert_eq!(state(&key(), later(start, 60, 0.5)), (true, false), "an adjusted clock");
    assert_eq!(state(&key(), later(start, 2700, 0.0)), (true, true));
    assert_eq!(state(&key(), later(start, 3600, 0.0)), (false, true));
    for step in [2.0, -2.0] {
        assert_eq!(state(&key(), later(start, 60, step)), (false, true), "a restored machine");
    }
    for (half, full) in [(MAX_FRAMES / 2, MAX_FRAMES), (MAX_BYTES / 2, MAX_BYTES)] {
        let worn = key();
        let usage = if full == MAX_FRAMES { &worn.sealing.frames } else { &worn.sealing.bytes };
        usage.store(half, Relaxed);
        assert_eq!(state(&worn, start), (true, true));
        usage.store(full, Relaxed);
        assert_eq!(state(&worn, start), (false, true));
    }
}

#[tokio::test]
async fn the_newest_key_that_the_peer_has_seals_and_earlier_ones_open() {
    let start = now();
    let [first, second] = [1, 2].map(|secret| {
        let [dialer, listener] = pair(Cipher::Aes128Gcm, secret, start);
        (Arc::new(dialer), Arc::new(listener))
    });
    let sealing_at = |ring: &KeyRing, own, now| {
        ring.sealing(&Arc::downgrade(own), &mut CachedKey::default(), now).map(|key| key.tag())
    };
    let sealing = |ring: &KeyRing, own| sealing_at(ring, own, start);
    let (dialer, listener) = (KeyRing::default(), KeyRing::default());
    dialer.add(&first.0);
    dialer.add(&second.0);
    assert_eq!(sealing(&dialer, &first.0), Some(second.0.tag()));
    assert!(dialer.find(first.0.tag()).is_some());
    listener.add(&first.1);
    listener.add(&second.1);
    // A further conn may use the newest key, but no frame of this one until the dialer has shown it.
    assert_eq!(listener.resumable(start).map(|key| key.tag()), Some(second.1.tag()));
    // The dialer may not have the reply of either exchange yet, but it has that of this conn.
    assert_eq!(sealing(&listener, &first.1), Some(first.1.tag()));
    assert_eq!(sealing(&listener, &second.1), Some(second.1.tag()));
    listener.opened(&second.1);
    assert_eq!(sealing(&listener, &first.1), Some(second.1.tag()));
    listener.opened(&first.1);
    assert_eq!(sealing(&listener, &first.1), Some(second.1.tag()), "a late frame");
    assert_eq!(listener.resumable(start).map(|key| key.tag()), Some(second.1.tag()));
    assert!(listener.resumable(later(start, 3000, 0.0)).is_none(), "it needs a new exchange");
    assert!(sealing_at(&listener, &first.1, later(start, 3600, 0.0)).is_none());
    listener.expire(later(start, 4199, 0.0).monotonic);
    assert!(listener.find(first.1.tag()).is_some());
    listener.expire(later(start, 4200, 0.0).monotonic);
    assert!(listener.find(first.1.tag()).is_none() && listener.resumable(start).is_none());
    assert_eq!((Arc::strong_count(&first.1), Arc::strong_count(&second.1)), (1, 1));
}

#[tokio::test]
async fn a_cached_key_serves_only_until_the_ring_or_the_clocks_change() {
    let start = now();
    let [first, second] = [1, 2].map(|secret| {
        let [dialer, _] = pair(Cipher::Aes128Gcm, secret, start);
        Arc::new(dialer)
    });
    let ring = KeyRing::default();
    let mut cached = CachedKey::default();
    let mut sealing = |now| Some(ring.sealing(&Arc::downgrade(&first), &mut cached, now)?.tag());
    ring.add(&first);
    assert_eq!(sealing(start), Some(first.tag()));
    ring.add(&second);
    assert_eq!(sealing(start), Some(second.tag()));
    assert_eq!(sealing(later(start, 1, 60.0)), None, "restored from a snapshot");

    let mut cached = CachedKey::default();
    let mut opening = |tag| Some(ring.opening(tag, &mut cached)?.tag());
    for key in [&first, &second, &second] {
        assert_eq!(opening(key.tag()), Some(key.tag()));
    }
    ring.clear();
    assert_eq!(opening(second.tag()), None);
}
