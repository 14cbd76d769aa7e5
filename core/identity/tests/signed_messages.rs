//! Tests of the messages that programs sign.

use ring::digest::{SHA256, digest};
use rumormill_identity::{PublicKey, Purpose, SecretKey, Side, SignedMessage, VerifyError};

const CONTEXT: &str = "test/1";

fn key() -> SecretKey {
    SecretKey::from_bytes(&[1; 32])
}

#[test]
fn a_message_yields_its_signer_and_its_bytes() {
    for bytes in [&b""[..], b"a rumor", &[7; 100_000]] {
        let signed = key().sign_message(CONTEXT, bytes);
        assert_eq!(signed.len(), bytes.len() + SignedMessage::OVERHEAD);
        let message = SignedMessage::verify(CONTEXT, &signed).unwrap();
        assert_eq!((message.signer, message.bytes), (key().node(), bytes));
    }
}

#[test]
fn no_bit_and_no_length_can_change() {
    let signed = key().sign_message(CONTEXT, b"ab");
    for bit in 0..8 * signed.len() {
        let mut altered = signed.clone();
        altered[bit / 8] ^= 1 << (bit % 8);
        assert!(SignedMessage::verify(CONTEXT, &altered).is_err(), "bit {bit}");
    }
    for len in 0..SignedMessage::OVERHEAD {
        assert_eq!(SignedMessage::verify(CONTEXT, &signed[..len]), Err(VerifyError::Short { len }));
    }
    for altered in [&signed[..signed.len() - 1], &[&signed[..], b"c"].concat()] {
        assert_eq!(SignedMessage::verify(CONTEXT, altered), Err(VerifyError::Forged));
    }
    assert_eq!(SignedMessage::verify(CONTEXT, &[2]), Err(VerifyError::Version { version: 2 }));
}

#[test]
fn a_context_cannot_borrow_from_the_bytes() {
    let signed = key().sign_message("ab", b"c");
    let moved = [&signed[..SignedMessage::OVERHEAD], b"bc"].concat();
    assert_eq!(SignedMessage::verify("a", &moved), Err(VerifyError::Forged));
    assert_eq!(SignedMessage::verify("a", &signed), Err(VerifyError::Forged));
}

#[test]
fn a_key_of_small_order_signs_nothing() {
    let mut neutral = [0; 32];
    neutral[0] = 1;
    let signed = [&[1][..], &neutral, &neutral, &[0; 32], b"a rumor"].concat();
    assert_eq!(SignedMessage::verify(CONTEXT, &signed), Err(VerifyError::Forged));
}

#[test]
fn signatures_of_programs_and_of_nodes_are_not_interchangeable() {
    use Purpose::{Accusation, Broker, Frame, Record, Revocation, Rumor, Ticket};
    let node = key().node();
    let public = PublicKey::of(node).unwrap();
    let hashed = [&[1][..], &node.0, &6_u64.to_be_bytes(), b"test/1", b"a rumor"].concat();
    let digest: [u8; 32] = digest(&SHA256, &hashed).as_ref().try_into().unwrap();
    let signed = key().sign_message(CONTEXT, b"a rumor");
    let signature = signed[33..97].try_into().unwrap();
    assert!(public.verifies_foreign(&[&b"rumormill.progr"[..], &digest].concat(), signature));

    let verify_with = |signature: [u8; 64]| {
        SignedMessage::verify(CONTEXT, &[&signed[..33], &signature, &signed[97..]].concat()).err()
    };
    for purpose in [Accusation, Broker, Frame, Record, Revocation, Rumor, Ticket] {
        assert!(!public.verifies(purpose, &digest, signature), "{purpose:?}");
        assert_eq!(verify_with(key().sign(purpose, &digest)), Some(VerifyError::Forged));
    }
    for side in [Side::Dialer, Side::Listener] {
        assert!(!public.verifies_session(side, &digest, signature), "{side:?}");
        assert_eq!(verify_with(key().sign_session(side, &digest)), Some(VerifyError::Forged));
    }
}

#[test]
fn the_vector_in_the_docs_is_current() {
    let signed = key().sign_message(CONTEXT, b"a rumor");
    let hex: String = signed.iter().map(|byte| format!("{byte:02x}")).collect();
    let row = format!("signed message: {hex}");
    let page = include_str!("../../../docs/reference/wire.md");
    assert!(page.lines().any(|line| line == row), "docs/reference/wire.md should say:\n{row}");
}
