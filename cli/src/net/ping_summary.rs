//! What `ping` is asked for and sums up, over bare conns and between nodes.

#[cfg(feature = "endpoint")]
use std::time::Duration;
use std::{fmt::Display, process::ExitCode};

#[cfg(feature = "endpoint")]
use super::peer_addr::PeerAddr;
use super::pings::Pings;
use crate::{
    Result,
    output::{self, quantity},
};

/// Which node to ping, how often, and with which messages.
#[cfg(feature = "endpoint")]
pub(super) struct PingOptions {
    pub(super) peer_addr: PeerAddr,
    pub(super) count: Option<u64>,
    pub(super) interval: Duration,
    pub(super) size: usize,
    pub(super) wait: Duration,
}

/// The summary of all pings.
pub(super) struct PingSummary<'a>(pub(super) &'a Pings);

impl PingSummary<'_> {
    /// Prints the summary, and returns the exit code.
    pub(super) fn print(&self, peer: &impl Display) -> Result<ExitCode> {
        let Self(pings) = self;
        let Pings { sent, received, duplicates, .. } = **pings;
        let loss = 100.0 * sent.saturating_sub(received) as f64 / sent.max(1) as f64;
        let doubled = if 0 < duplicates { format!(", {duplicates} duplicates") } else { "".into() };
        output::line(format_args!("--- {peer} ---"))?;
        output::line(format_args!("{sent} sent, {received} received{doubled}, {loss:.1}% lost"))?;
        if received == 0 {
            return Ok(ExitCode::FAILURE);
        }
        let times = &pings.times;
        let times = [times.min(), times.mean(), times.quantile(0.99), times.max()];
        let times = times.map(quantity::millis).join("/");
        output::line(format_args!("round trip min/avg/p99/max = {times} ms"))?;
        Ok(ExitCode::SUCCESS)
    }
}
