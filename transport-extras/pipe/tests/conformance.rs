//! Runs the conformance suite on named pipes.

use std::{
    process,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use rumormill_transport_conformance::{Fixture, suite};
use rumormill_transport_pipe::Pipe;

suite!(Fixture::new(Pipe::default(), &unused_addr()).raw(|addr| async move {
    let name = addr.rest().parse().expect("a listener's address has a valid name");
    rumormill_named_pipe::connect(&name).await
}));

pub(crate) fn unused_addr() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("pipe://rumormill-test-{}-{}", process::id(), NEXT.fetch_add(1, Relaxed))
}
