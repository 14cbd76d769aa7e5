//! What `record` cannot write: traits as users implement them, and macros.

use rumormill_gossip::Signer;
use rumormill_identity::{Purpose, SIGNATURE};
use rumormill_transport_api::{AnyTransport, Caps, Error, Factory, NodeId, submit};
use rumormill_transport_conformance::{Fixture, suite};

/// A signer with the methods alone that have to be there. (The traits of transports are implemented
/// in `tests/programs/transport.rs`.)
fn _signer(node: NodeId) -> impl Signer {
    struct Own(NodeId);

    impl Signer for Own {
        fn node(&self) -> NodeId {
            self.0
        }

        fn sign(&self, _purpose: Purpose, _digest: &[u8; 32]) -> [u8; SIGNATURE] {
            [0; SIGNATURE]
        }
    }

    Own(node)
}

/// The tests that the macro makes; within a function they are compiled, and not run.
#[expect(unnameable_test_items, reason = "each transport runs them")]
fn _suite() {
    fn transport() -> AnyTransport {
        unreachable!("this is never called")
    }

    suite!(Fixture::new(transport(), "tcp://127.0.0.1:0"));
}

#[test]
fn a_submitted_factory_is_linked() {
    assert!(Factory::linked().any(|factory| factory.scheme == "submitted"));
}

submit! {
    Factory {
        scheme: "submitted",
        provider: "a program for 0.2",
        caps: Caps::STREAM,
        options: &[],
        build: |_| Err(Error::unsupported("carrying messages", "take a real transport")),
    }
}
