//! The messages between members.

use std::time::Duration;

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng};
use rumormill_gossip::{
    Config, Input, MAX_RUMORS_MESSAGE, Output, Profile, Signer, Start, Swim, TestSigner, Time,
};
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_transport_api::NodeId;

use crate::messages;

/// The node that receives the messages.
pub(crate) const RECEIVER: NodeId = NodeId([1; 32]);
/// The node that sends them.
pub(crate) const SENDER: NodeId = NodeId([2; 32]);
pub(crate) const CLUSTER: &str = "test";
/// When the messages begin to arrive.
pub(crate) const START: Time = Time(Duration::from_secs(1_000_000));
/// The maximum number of members that the receiver knows.
const MAX_MEMBERS: usize = 16;

/// Passes messages to a member that accepts every signature, so that its rules are reached and not only
/// its decoders.
///
/// # Panics
/// If the member exceeds a limit.
pub fn gossip(input: &[u8]) {
    let mut rng = StdRng::seed_from_u64(1);
    let config = Config { members_max: MAX_MEMBERS, ..Config::lan() };
    let start = Start {
        cluster: CLUSTER.into(),
        session: 1,
        epoch: START.seconds() * 1000,
        profile: Profile::default(),
    };
    let swim = Swim::new(config, TrustingSigner(RECEIVER), start, START, &mut rng);
    let (mut swim, mut now) = (swim.expect("invariant: a short profile fits"), START);
    for message in messages::split(input) {
        let bytes = Bytes::copy_from_slice(message);
        swim.handle(now, Input::Received { from: SENDER, bytes }, &mut rng);
        check_outputs(&mut swim);
        now = now + Duration::from_millis(300);
        swim.wake(now, &mut rng);
        check_outputs(&mut swim);
    }
}

fn check_outputs(swim: &mut Swim<TrustingSigner>) {
    while let Some(output) = swim.poll() {
        if let Output::Send { bytes, .. } = output {
            assert!(bytes.len() <= MAX_RUMORS_MESSAGE, "a message of {} bytes", bytes.len());
        }
    }
    assert!(swim.members().count() <= MAX_MEMBERS);
}

/// Verifies all signatures, as if the fuzzer had the keys of all nodes.
#[derive(Debug)]
struct TrustingSigner(NodeId);

impl Signer for TrustingSigner {
    fn node(&self) -> NodeId {
        self.0
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        TestSigner(self.0).sign(purpose, digest)
    }

    fn verifies(&self, _: NodeId, _: Purpose, _: &[u8; 32], _: &[u8; SIGNATURE_LEN]) -> bool {
        true
    }
}
