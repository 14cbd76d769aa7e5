//! What `record` cannot write: traits as users implement them, and macros.

use std::net::SocketAddr;

use rumormill_discovery::{self as discovery, AnySource, Candidate, Source};
use rumormill_gossip::Signer;
use rumormill_identity::{Purpose, SIGNATURE};
use rumormill_protocol::{
    Call, Denial, Incoming, Interceptor, Metadata, Never, Propagator, StreamCall,
};
use rumormill_state::Merge;
use rumormill_transport_api::{AnyTransport, Caps, Error, Factory, NodeId, submit};
use rumormill_transport_conformance::{Fixture, suite};
use rumormill_udp_socket::{Gate, Verdict};
use serde::{Deserialize, Serialize};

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

/// Implements further traits, with the items alone that have to be there.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Own;

impl Call for Own {
    const NAME: &str = "own/1";
    type Reply = ();
    type Error = Never;
}

impl Gate for Own {
    fn check(&self, _from: SocketAddr, _datagram: &[u8]) -> Verdict {
        Verdict::Open
    }
}

impl Merge for Own {
    fn merge(&mut self, _other: Self) -> bool {
        false
    }
}

impl Interceptor for Own {
    fn admit(&self, _request: &Incoming<'_>) -> Result<(), Denial> {
        Ok(())
    }
}

impl Propagator for Own {
    fn inject(&self, _metadata: &mut Metadata) {}
}

impl StreamCall for Own {
    const NAME: &str = "own-items/1";
    type Item = ();
    type Error = Never;
}

impl Source for Own {
    async fn candidates(&self) -> Result<Vec<Candidate>, discovery::Error> {
        Ok(Vec::new())
    }
}

/// The tests that the macro makes; within a function they are compiled, and not run.
#[expect(unnameable_test_items, reason = "each transport runs them")]
fn _suite() {
    fn transport() -> AnyTransport {
        unreachable!("this is never called")
    }

    suite!(Fixture::new(transport(), "tcp://127.0.0.1:0"));
}

/// Its error is hidden in this crate.
fn _secret(text: &str) -> Result<rumormill_endpoint::Secret, rumormill_endpoint::ParseError> {
    text.parse()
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

#[test]
fn a_submitted_source_is_linked() {
    assert!(discovery::Factory::linked().iter().any(|factory| factory.scheme == "submitted"));
}

discovery::submit! {
    discovery::Factory::new("submitted", "a program for 0.3", |_| Ok(AnySource::new(Own)))
}
