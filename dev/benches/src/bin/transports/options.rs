//! The command line.

use std::time::Duration;

use rumormill_benches::{Outcome, options::Args};

use crate::case::{Case, Rival};

/// The parsed command line.
pub(crate) struct Options {
    pub(crate) cases: Vec<Case>,
    pub(crate) rivals: Vec<Rival>,
    pub(crate) rounds: usize,
    pub(crate) span: Duration,
    pub(crate) json: bool,
}

impl Options {
    pub(crate) fn parse(args: &[String]) -> Outcome<Self> {
        let mut options = Self {
            cases: Case::all(),
            rivals: Rival::ALL.into(),
            rounds: 5,
            span: Duration::from_millis(400),
            json: false,
        };
        let mut args = Args::new(args, USAGE);
        while let Some(option) = args.option() {
            match option {
                "--quick" => (options.rounds, options.span) = (1, Duration::from_millis(25)),
                "--json" => options.json = true,
                "--rounds" => options.rounds = args.value::<usize>()?.max(1),
                "--ms" => options.span = Duration::from_millis(args.value()?),
                "--only" => options.filter(args.text()?),
                "--rival" => options.rivals = args.values(Rival::named)?,
                other => return Err(args.unknown(other)),
            }
        }
        if options.cases.is_empty() {
            Err(args.error("no case has such a name"))
        } else {
            Ok(options)
        }
    }

    fn filter(&mut self, filter: &str) {
        self.cases.retain(|case| case.to_string().contains(filter));
    }
}

pub(crate) const USAGE: &str = "\
usage: transports [idle [udp] | lanes | many [CONNS] | table] [--only FILTER] [--rival NAME] [--rounds N] [--ms SPAN] [--quick] [--json]

  idle       measure the memory of idle conns instead of speed, on tcp or udp
  lanes      measure round trips of Control messages beside Bulk, with --quick or without
  many       measure the CPU time of messages and the memory on 1,000 and 10,000 conns, or on as many as
             given: 100000 are divided among several processes if one may not have so many descriptors
  table      compare all transports in one table, alone and under send_to
  --only     cases whose name contains FILTER: tcp/64B, tcp/1KiB, unix/round-trip, udp/1200B, ...
             In those with own- the sender makes each message and the receiver reads it; in the others
             all messages share their bytes
  --rival    one way or several (a,b): bare, buffered (tokio, by hand), ours; endpoint
             (by default), send-to, signed, single (a signature for each message)
  --rounds   rounds over all rivals, of which the table shows the medians (5)
  --ms       how long each run sends, in milliseconds (400)
  --quick    one short round, to see that everything works
  --json     one object per line, for programs; it has the processor times, too";
