//! Runs the tests of routes and of loss again, with endpoints that have the features of the last release.

use std::{env, process::Command, sync::Arc};

use rumormill_endpoint::{Config, Endpoint, Features, Inboxes};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::rows;

#[test]
fn routes_and_losses_as_0_12() {
    let mut tests = Command::new(env::current_exe().expect("this program has a path"));
    tests.args(rows(
        ["routes::datagrams::large", "routes::failover::", "routes::sizes::"],
        ["routes::", "resilience::", "scenario::"],
    ));
    tests.args(OVER_SOCKETS.iter().flat_map(|test| ["--skip", test])).env(VERSION, "0.12");
    let output = tests.output().expect("this program runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && printed.contains("routes::failover::datagrams_fail ... ok"),
        "{VERSION}=0.12 repeats these tests: {printed}"
    );
}

/// Starts an endpoint with the features that this run tests.
pub(crate) fn start(
    registry: Arc<Registry>,
    key: SecretKey,
    config: Config,
) -> (Endpoint, Inboxes) {
    let (endpoint, inboxes) = Endpoint::start(registry, key, config).expect("a good config");
    endpoint.mask_features(features());
    (endpoint, inboxes)
}

/// Returns the features that this run tests.
pub(crate) fn features() -> Features {
    match env::var(VERSION).as_deref() {
        Err(_) => Features::SUPPORTED,
        Ok("0.12") => Features::REQUIRED,
        Ok(other) => panic!("{VERSION} can only be 0.12, not {other:?}"),
    }
}

const VERSION: &str = "RUMORMILL_TEST_VERSION";
/// These take real time, and their endpoints have no mask.
const OVER_SOCKETS: [&str; 4] =
    ["::sockets::", "::namespaces::", "drops_full_packets", "over_dtls"];
