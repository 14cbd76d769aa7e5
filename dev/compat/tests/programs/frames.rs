//! The wire formats, written and read without any conn.

use rumormill_broker::wire::{Request, Verdict};
use rumormill_endpoint::{
    echo::Echo,
    frame::{Class, Frame, Kind, Lane, Payload},
    hello::{Answer, Claim, Greeting, Hello, Stale},
    seal::{Cluster, Opener, Party, Refused, Require, Sealer},
};
use rumormill_identity::{PublicKey, SecretKey};

use crate::programs::Outcome;

#[test]
fn a_frame_opens_once() -> Outcome {
    let key = SecretKey::generate();
    let cluster = Cluster::named("compat");
    let from = Party { node: key.node(), session: 1 };
    let to = Party { node: SecretKey::generate().node(), session: 2 };
    let echo = Echo { lane: Lane::Heavy, highest: 7, seen: 0b11 };
    let payload = Payload { class: Class::Control, kind: Kind::Echo, bytes: echo.encode() };

    let sealed =
        Sealer::new(&cluster, from, to).seal(Lane::Urgent, [&payload].into_iter(), Some(&key));
    let opener = Opener::new(&cluster, from, PublicKey::of(from.node).ok_or("no key")?, to);
    let frame = Frame::parse(sealed)?;
    opener.glance(&frame, Require::Signature)?;
    let opened = opener.open(&frame, Require::Signature)?;
    assert_eq!(opened, [payload]);
    assert!(Echo::parse(&opened[0].bytes)?.tells_of(6));
    assert_eq!(opener.open(&frame, Require::Signature), Err(Refused::Replayed));
    assert!(Stale::to(&frame).is_some_and(|stale| stale.tag == frame.tag));
    Ok(())
}

#[test]
fn handshake_messages_are_read_as_they_were_written() -> Outcome {
    let party = Party { node: SecretKey::generate().node(), session: 1 };
    let cluster = Cluster::named("compat").mark();
    let claim = Claim { cluster, party, max_frame: 1 << 20, ticket: "ticket".into() };
    let hello = Hello { claim: claim.clone(), nonce: [1; 16], cookie: None };
    let answer = Answer { claim, nonce: [2; 16], challenge: [3; 16] };
    for greeting in [Greeting::Hello(hello), Greeting::Answer(answer)] {
        assert_eq!(Greeting::parse(&greeting.encode(0))?, Some(greeting));
    }
    Ok(())
}

#[test]
fn requests_to_a_broker_are_read_as_they_were_written() -> Outcome {
    let done = Request::Settle { topic: "jobs", verdict: Verdict::Done, runs: vec![(1, 2)] };
    let back = Request::Settle { topic: "jobs", verdict: Verdict::GiveBack, runs: vec![(3, 1)] };
    for request in [done, back] {
        assert_eq!(Request::decode(&request.encode())?, request);
    }
    Ok(())
}
