//! This benchmark as it was built from another commit, which takes turns with the other rivals.
//!
//! It runs as a child process with servers of its own. For each line with a transport and a load, it runs
//! one round and prints its figures.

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

use crate::{
    load::rate,
    options::threads,
    ours::Client,
    servers::{Round, Servers},
};

/// The argument with which the program has to call [`follow`].
pub(crate) const FOLLOW: &str = "--follow";

pub(crate) struct Baseline(Arc<Mutex<Process>>);

impl Baseline {
    pub(crate) fn start(program: &Path) -> Outcome<Self> {
        let process = Process::of(Command::new(program).args([FOLLOW, "--threads", &threads()]))
            .map_err(|error| format!("{}: {error}", program.display()))?;
        Ok(Self(Arc::new(Mutex::new(process))))
    }

    /// Runs one round over `tcp` or `quic`.
    pub(crate) async fn round(
        &self,
        transport: &str,
        time: Duration,
        callers: usize,
        len: usize,
    ) -> Outcome<Round> {
        let order = format!("{transport} {} {callers} {len}", time.as_millis());
        let process = self.0.clone();
        let round = move || {
            let mut process = process.lock().unwrap_or_else(PoisonError::into_inner);
            process.write_line(&order)?;
            let line = process.line()?;
            let (rate, cpu) = line.split_once(' ').ok_or("the baseline has failed")?;
            Ok(Round { rate: rate.parse()?, cpu: cpu.parse()? })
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
        let calls = rate(time, callers.parse()?, client, &body, Client::call);
        let Round { rate, cpu } = runtime.block_on(servers.round(calls))?;
        print_line(&format!("{rate} {cpu}"))?;
    }
    Ok(())
}
