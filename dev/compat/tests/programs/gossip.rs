//! The state machine of membership, driven without clock, socket or task.

use std::time::Duration;

use rumormill_gossip::{Config, Input, Output, Profile, StandIn, Standing, Start, Swim, Time, Via};
use rumormill_identity::SecretKey;

use crate::programs::Outcome;

#[test]
fn two_cores_know_each_other_after_a_contact() -> Outcome {
    let (mut rng, now) = (rand::rng(), Time(Duration::from_secs(1_800_000_000)));
    let mut start = |session| {
        let signer = StandIn(SecretKey::generate().node());
        let start =
            Start { cluster: "compat".into(), session, epoch: 1, profile: Profile::default() };
        Swim::new(Config::lan(), signer, start, now, &mut rng)
    };
    let mut nodes = [start(1)?, start(2)?];
    let [first, second] = [nodes[0].node(), nodes[1].node()];
    nodes[0].handle(now, Input::Contact(second), &mut rng);
    for at in [0, 1, 0, 1] {
        let from = nodes[at].node();
        while let Some(output) = nodes[at].poll() {
            if let Output::Send { to, via, bytes } = output {
                assert!(to != from && matches!(via, Via::Packet | Via::Stream | Via::Anew));
                nodes[1 - at].handle(now, Input::Received { from, bytes }, &mut rng);
            }
        }
    }
    for (node, other) in nodes.iter().zip([second, first]) {
        let member = node.member(other).ok_or("it is not known")?;
        assert_eq!(member.standing(), Standing::Alive);
        assert!(member.standing().is_here());
    }
    Ok(())
}
