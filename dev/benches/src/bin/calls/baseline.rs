//! This benchmark as it was built from another commit, which takes turns with the other rivals.
//!
//! It runs as a child process with servers of its own. For each line with a transport and a load, it runs
//! one round and prints the calls a second.

use std::{
    io,
    path::Path,
    process::Command,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use rumormill_benches::{Outcome, process::Process, report::print_line};
use tokio::{runtime::Runtime, task::spawn_blocking};

use crate::{load::rate, ours::Client, servers::Servers};

/// The argument with which the program has to call [`follow`].
pub(crate) const FOLLOW: &str = "--follow";

pub(crate) struct Baseline(Arc<Mutex<Process>>);

impl Baseline {
    pub(crate) fn start(program: &Path) -> Outcome<Self> {
        let process = Process::of(Command::new(program).arg(FOLLOW))
            .map_err(|error| format!("{}: {error}", program.display()))?;
        Ok(Self(Arc::new(Mutex::new(process))))
    }

    /// Returns the calls a second of one round over `tcp` or `quic`.
    pub(crate) async fn rate(
        &self,
        transport: &str,
        time: Duration,
        callers: usize,
        len: usize,
    ) -> Outcome<f64> {
        let order = format!("{transport} {} {callers} {len}", time.as_millis());
        let process = self.0.clone();
        let round = move || {
            let mut process = process.lock().unwrap_or_else(PoisonError::into_inner);
            process.write_line(&order)?;
            Ok(process.line()?.parse().map_err(|_| "the baseline has failed")?)
        };
        spawn_blocking(round).await?
    }
}

/// Runs the rounds that the standard input orders, until it ends.
pub(crate) fn follow(runtime: &Runtime) -> Outcome {
    let servers = Servers::start()?;
    let tcp = runtime.block_on(Client::join(&servers.tcp, &servers.secret))?;
    let quic = runtime.block_on(Client::join(&servers.quic, &servers.secret))?;
    for order in io::stdin().lines() {
        let order = order?;
        let [transport, millis, callers, len] = order.split(' ').collect::<Vec<_>>()[..] else {
            return Err(format!("'{order}' is no round").into());
        };
        let client = if transport == "quic" { &quic } else { &tcp };
        let time = Duration::from_millis(millis.parse()?);
        let body = Bytes::from(vec![7; len.parse()?]);
        print_line(&runtime.block_on(rate(
            time,
            callers.parse()?,
            client,
            &body,
            Client::call,
        ))?)?;
    }
    Ok(())
}
