//! Warns if `--listen :PORT` has opened IPv6 only because the machine got its IPv4 lease after the node had started.

use std::time::Duration;

use rumormill_host::has_ipv4_uplink;
use tokio::{
    task::spawn_blocking,
    time::{MissedTickBehavior, interval},
};
use tracing::warn;

/// Waits until the machine has an IPv4 uplink, and warns once.
pub(super) async fn warn_of_late_ipv4(port: u16) {
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !spawn_blocking(has_ipv4_uplink).await.unwrap_or_default() {
        polls.tick().await;
    }
    warn!(
        "the node listens on IPv6, which may be public, because this machine had no IPv4 address yet when it started; \
         for IPv4 alone, restart it with --listen 0.0.0.0:{port}"
    );
}

const POLL_INTERVAL: Duration = Duration::from_secs(5);
