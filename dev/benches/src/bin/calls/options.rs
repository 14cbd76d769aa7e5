//! The command line.

use std::{path::PathBuf, time::Duration};

use rumormill_benches::{Outcome, options::Args};
use tokio::runtime::Handle;

/// What is measured, and for how long.
pub(crate) struct Options {
    pub(crate) is_peers: bool,
    /// A part of the names of the rows that run.
    pub(crate) row: String,
    /// The only rival that runs, for a profile.
    pub(crate) rival: Option<String>,
    /// This benchmark, built from another commit.
    pub(crate) baseline: Option<PathBuf>,
    /// The worker threads of each process, in place of one for each core.
    pub(crate) threads: Option<usize>,
    pub(crate) rounds: usize,
    pub(crate) time: Duration,
}

impl Options {
    pub(crate) fn parse(args: &[String]) -> Outcome<Self> {
        let mut options = Self {
            is_peers: false,
            row: String::new(),
            rival: None,
            baseline: None,
            threads: None,
            rounds: 9,
            time: Duration::from_millis(200),
        };
        let mut args = Args::new(args, USAGE);
        while let Some(option) = args.option() {
            match option {
                "peers" => options.is_peers = true,
                "--quick" => (options.rounds, options.time) = (1, Duration::from_millis(20)),
                "--rounds" => options.rounds = args.value::<usize>()?.max(1),
                "--ms" => options.time = Duration::from_millis(args.value()?),
                "--threads" => options.threads = Some(args.value::<usize>()?.max(1)),
                "--baseline" => options.baseline = Some(args.value()?),
                other if other.starts_with('-') => return Err(args.unknown(other)),
                row if options.row.is_empty() => options.row = row.into(),
                rival => options.rival = Some(rival.into()),
            }
        }
        Ok(options)
    }
}

/// Returns the worker threads of this runtime, as the value of `--threads` for a child process.
pub(crate) fn threads() -> String {
    Handle::current().metrics().num_workers().to_string()
}

pub(crate) const USAGE: &str = "\
usage: calls [peers] [ROW [RIVAL]] [--baseline PROGRAM] [--threads N] [--rounds N] [--ms SPAN] [--quick]

  peers        typed calls beside tarpc and tonic (with those features) and bare quinn, and streams; without
               it, calls beside requests, latencies and single messages
  ROW          the rows whose names contain it
  RIVAL        only this rival, for a profile: tcp, quic, tarpc, ...
  --baseline   the calls of `peers` also beside this benchmark, built from another commit
  --threads    the worker threads of each process (one for each core)
  --rounds     rounds over all rivals, of which the tables show the medians (9)
  --ms         how long each rival runs in a round, in milliseconds (200)
  --quick      one short round, to see that everything works";
