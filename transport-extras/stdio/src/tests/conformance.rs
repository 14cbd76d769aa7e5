//! Runs the conformance suite: on one side with the programs that are dialled, on the other with the
//! standard streams of these programs.

use rumormill_transport_conformance::{Fixture, suite};

use super::started_listener::{StartedTransport, dial_raw};

suite!({
    let directory = tempfile::tempdir().expect("a directory");
    let listen = format!("stdio://{}/sh", directory.path().display());
    Fixture::new(StartedTransport::new(&listen), &listen).raw(dial_raw).keep(directory)
});
