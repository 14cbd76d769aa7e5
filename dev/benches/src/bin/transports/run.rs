//! A single run of a case.

use std::{path::Path, time::Duration};

use rumormill_benches::{Outcome, meter::Measurement, process::Process};
use tokio::task::spawn_blocking;

use crate::{
    case::{Case, Rival, Transport, Work},
    rivals,
};

/// The result of one run.
#[derive(Clone, Copy)]
pub(crate) struct Sample {
    /// Messages or round trips per second.
    pub(crate) rate: f64,
    /// Nanoseconds of CPU time for each of them, in both processes.
    pub(crate) cpu: f64,
    /// The share of messages that did not arrive.
    pub(crate) lost: f64,
}

/// Runs `case` once and checks that the counts are plausible.
pub(crate) async fn run_once(
    case: Case,
    rival: Rival,
    dir: &Path,
    span: Duration,
) -> Outcome<Sample> {
    let dir = dir.to_str().ok_or("the directory for temporary files has a strange name")?;
    let mut peer = Process::start_apart(&["peer", &case.to_string(), rival.name(), dir])?;
    let addr = peer.line()?;
    let sent = rivals::run_client(case, rival, &addr, span).await?;
    // On another thread, so that this side can still send while it waits.
    let received = spawn_blocking(move || peer.line()).await??.parse::<Measurement>()?;
    check(case, rival, sent, received)
        .map_err(|problem| format!("{case} {}: {problem}", rival.name()))?;
    Ok(Sample::of(case, sent, received))
}

impl Sample {
    fn of(case: Case, sent: Measurement, received: Measurement) -> Self {
        // A receiver of datagrams does not know when the last one that counts was sent.
        let elapsed = match (case.transport, case.work) {
            (Transport::Udp, _) => sent.elapsed,
            (_, Work::Stream(_)) => received.elapsed,
            _ => sent.elapsed,
        };
        let count = received.count as f64;
        Self {
            rate: count / elapsed.as_secs_f64(),
            cpu: (sent.cpu + received.cpu).as_nanos() as f64 / count,
            lost: 1.0 - count / sent.count as f64,
        }
    }
}

fn check(case: Case, rival: Rival, sent: Measurement, received: Measurement) -> Result<(), String> {
    let may_lose = case.transport == Transport::Udp || rival == Rival::SendTo;
    if sent.count != received.count && !(may_lose && received.count < sent.count) {
        return Err(format!("{} were sent, {} arrived", sent.count, received.count));
    }
    // An unoptimised run only shows that the case works, however slowly.
    if cfg!(debug_assertions) {
        return Ok(());
    }
    let min_rate = match case.work {
        Work::Stream(size) => (1e7 / size as f64).min(1000.0),
        _ => 5.0,
    };
    let rate = received.count as f64 / sent.elapsed.as_secs_f64();
    if rate < min_rate || received.cpu.is_zero() {
        Err(format!("{rate:.0} in a second are too few to be true"))
    } else {
        Ok(())
    }
}
