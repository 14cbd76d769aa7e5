//! Endpoints on the real kernel, while their host has no route for a moment.
#![cfg(all(feature = "default", feature = "testing", target_os = "linux"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{process::Command, time::Duration};

use rumormill::{Secret, endpoint::Endpoint};
use rumormill_testkit::{Warnings, in_namespaces, soon, until};
use tokio::{runtime::Builder, task::JoinSet};

#[test]
fn messages_outlast_a_missing_route() {
    check("unreachable", "Network is unreachable");
}

#[test]
fn messages_outlast_a_blackhole_route() {
    check("blackhole", "Invalid argument");
}

#[test]
fn messages_outlast_a_prohibited_route() {
    check("prohibit", "Permission denied");
}

/// Sends a message over each transport while a routing rule of this kind is in force.
fn check(rule: &str, error: &str) {
    in_namespaces(NETWORK, || {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(send_during_fault(rule, error));
    });
}

async fn send_during_fault(rule: &str, error: &str) {
    let secret = Secret::generate();
    let mut pairs = Vec::new();
    for scheme in [
        "tcp",
        "tls",
        "ws",
        "quic",
        "udp",
        #[cfg(feature = "dtls")]
        "dtls",
    ] {
        let start = || {
            let builder = Endpoint::builder("faults", secret.clone());
            builder
                .listen(format!("{scheme}://10.1.0.1:0"))
                .config(|config| config.idle = IDLE)
                .start()
        };
        let (sender, _) = start().await.unwrap();
        let (receiver, mut inbox) = start().await.unwrap();
        sender.send_to(&receiver.addresses()[0], "before").unwrap();
        assert_eq!(soon(inbox.recv()).await.unwrap().bytes, "before");
        pairs.push((sender, receiver, inbox));
    }
    until(|| pairs.iter().all(|(sender, ..)| sender.snapshot().links.ended > 0)).await;

    let warnings = Warnings::capture();
    change_rule("add", rule);
    for (sender, receiver, _) in &pairs {
        sender.send_to(&receiver.addresses()[0], "during").unwrap();
    }
    // That is more than the usual attempts, after which the message would be given up.
    until(|| pairs.iter().all(|(sender, ..)| sender.snapshot().links.failed_dials > 3)).await;
    change_rule("del", rule);

    let mut arrivals = JoinSet::new();
    let senders = pairs.len();
    for (sender, receiver, mut inbox) in pairs {
        arrivals.spawn(async move {
            assert_eq!(soon(inbox.recv()).await.unwrap().bytes, "during");
            (sender, receiver)
        });
    }
    let _endpoints = arrivals.join_all().await;
    let mut warnings = warnings.take();
    warnings.retain(|line| line.contains("cannot send to a host") && line.contains(error));
    assert_eq!(warnings.len(), senders, "each sender warns once: {warnings:#?}");
}

fn change_rule(change: &str, rule: &str) {
    let arguments = ["rule", change, "pref", "5", "to", "10.1.0.1", rule];
    assert!(Command::new("ip").args(arguments).status().unwrap().success());
}

const IDLE: Duration = Duration::from_secs(1);
/// Lets a rule come before the table of the host's own addresses.
const NETWORK: &str = "
ip link set lo up
ip addr add 10.1.0.1/32 dev lo
ip rule add pref 10 lookup local
ip rule del pref 0
";
