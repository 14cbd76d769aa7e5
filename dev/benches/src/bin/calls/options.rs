//! The command line.

use std::{path::PathBuf, time::Duration};

use rumormill_benches::{Outcome, options::Args};

/// What is measured, and for how long.
pub(crate) struct Options {
    pub(crate) is_peers: bool,
    /// A part of the names of the rows that run.
    pub(crate) row: String,
    /// The only rival that runs, for a profile.
    pub(crate) rival: Option<String>,
    /// This benchmark, built from another commit.
    pub(crate) baseline: Option<PathBuf>,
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
                "--baseline" => options.baseline = Some(args.value()?),
                other if other.starts_with('-') => return Err(args.unknown(other)),
                row if options.row.is_empty() => options.row = row.into(),
                rival => options.rival = Some(rival.into()),
            }
        }
        Ok(options)
    }
}

pub(crate) const USAGE: &str = "\
usage: calls [peers] [ROW [RIVAL]] [--baseline PROGRAM] [--rounds N] [--ms SPAN] [--quick]

  peers        typed calls beside tarpc (with that feature) and bare quinn, and streams; without it, calls
               beside tonic (with that feature), latencies and single messages
  ROW          the rows whose names contain it
  RIVAL        only this rival, for a profile: tcp, quic, tarpc, ...
  --baseline   the calls of `peers` also beside this benchmark, built from another commit
  --rounds     rounds over all rivals, of which the tables show the medians (9)
  --ms         how long each rival runs in a round, in milliseconds (200)
  --quick      one short round, to see that everything works";
