//! Runs the conformance suite on DTLS.

use rumormill_transport_conformance::{Fixture, suite};

use crate::support::node;

suite!(Fixture::new(node().1, "dtls://127.0.0.1:0").without_raw());
