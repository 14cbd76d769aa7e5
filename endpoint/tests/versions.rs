//! Runs the tests of routes and of loss again, with endpoints that have the features of older versions.
//!
//! Those features select code that each upgrade uses, such as acks with a bitmap over datagrams.

use std::{env, process::Command, sync::Arc};

use rumormill_endpoint::{Config, Endpoint, Features, Inboxes};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::rows;

#[test]
fn routes_and_losses_as_0_10() {
    run_as("0.10");
}

#[test]
fn routes_and_losses_as_0_9() {
    run_as("0.9");
}

#[test]
fn routes_and_losses_as_0_4() {
    run_as("0.4");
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
    env::var(VERSION).map_or(Features::SUPPORTED, |version| features_of(&version))
}

fn features_of(version: &str) -> Features {
    match version {
        "0.11" => Features::V0_11,
        "0.10" => Features::V0_10,
        "0.9" => Features::V0_9,
        "0.4" => Features::V0_4,
        other => panic!("{VERSION} is 0.4, 0.9, 0.10 or 0.11, not {other:?}"),
    }
}

fn run_as(version: &str) {
    let lacks = |(needed, _): &&(Features, &str)| !features_of(version).contains(*needed);
    let skipped = NEEDS.iter().filter(lacks).map(|(_, test)| *test).chain(OVER_SOCKETS);
    let mut tests = Command::new(env::current_exe().expect("this program has a path"));
    tests.args(rows(
        ["routes::datagrams::large", "routes::failover::", "routes::sizes::"],
        ["routes::", "resilience::", "scenario::"],
    ));
    tests.args(skipped.flat_map(|test| ["--skip", test])).env(VERSION, version);
    let output = tests.output().expect("this program runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && printed.contains("routes::failover::datagrams_fail ... ok"),
        "{VERSION}={version} repeats these tests: {printed}"
    );
}

const VERSION: &str = "RUMORMILL_TEST_VERSION";
/// The tests of what only a feature makes possible.
const NEEDS: [(Features, &str); 14] = [
    (Features::ACK_RANGES, "a_close_waits_for_the_acks_of_datagrams"),
    (Features::ACK_RANGES, "hundreds_of_lost_frames_are_all_sent_again"),
    (Features::DATAGRAM_PROBES, "a_peer_that_only_signs_is_measured_too"),
    (Features::DATAGRAM_PROBES, "a_loss_of_half_or_of_twice_the_limit"),
    (Features::DATAGRAM_PROBES, "the_loss_of_datagrams_is_measured"),
    (Features::PATH_PROBES, "a_test_replaces_no_conn_on_either_side"),
    (Features::PATH_PROBES, "each_route_is_measured"),
    (Features::PATH_PROBES, "a_route_that_passes_its_probe"),
    (Features::PATH_PROBES, "a_paused_peer_is_not_blamed_on_its_route"),
    (Features::PATH_PROBES, "a_plug_in_with_a_wrong_mtu_is_left"),
    (Features::PATH_PROBES, "the_only_route_gets_small_packets"),
    (Features::WINDOWS, "a_long_frame_waits_for_the_stream_of_a_peer_whose_datagrams"),
    (Features::WINDOWS, "large_messages_survive_loss"),
    (Features::WINDOWS, "only_the_large_frame_of_a_blocked_stream"),
];
/// These take real time, and their endpoints have no mask.
const OVER_SOCKETS: [&str; 4] =
    ["::sockets::", "::namespaces::", "drops_full_packets", "over_dtls"];
