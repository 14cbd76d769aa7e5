//! The command line.

use std::time::Duration;

use rumormill_benches::{Outcome, options::Args};

use crate::workload::{Rival, Subscribers, Workload};

/// The parsed command line.
pub(crate) struct Options {
    pub(crate) parts: Vec<Part>,
    pub(crate) workloads: Vec<Workload>,
    pub(crate) rivals: Vec<Rival>,
    pub(crate) rounds: usize,
    pub(crate) span: Duration,
    pub(crate) is_quick: bool,
    pub(crate) is_json: bool,
}

/// A part of the benchmark.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// Deliveries per second.
    Speed,
    /// The latency of a message at a rate far below the maximum.
    Latency,
    /// The time that the broker needs to route a block.
    Routing,
    /// The time of a call of `publish`.
    Publish,
    /// The broker's memory for each subscriber.
    Memory,
    /// The effect of a stopped subscriber on the others.
    Stopped,
    /// Deliveries through a hub, and beside an idle uplink.
    Uplink,
}

impl Options {
    pub(crate) fn parse(args: &[String]) -> Outcome<Self> {
        let mut options = Self {
            parts: Vec::new(),
            workloads: Workload::all(),
            rivals: Rival::ALL.into(),
            rounds: 5,
            span: Duration::from_secs(1),
            is_quick: false,
            is_json: false,
        };
        let mut args = Args::new(args, USAGE);
        while let Some(option) = args.option() {
            match option {
                "--quick" => options.hurry(),
                "--json" => options.is_json = true,
                "--rounds" => options.rounds = args.value::<usize>()?.max(1),
                "--seconds" => options.span = Duration::try_from_secs_f64(args.value()?)?,
                "--only" => options.keep(args.text()?),
                "--rival" => options.rivals = args.values(Rival::named)?,
                part => options.parts.append(&mut args.split(part, Part::named)?),
            }
        }
        if options.parts.is_empty() {
            options.parts = Part::ALL.into_iter().filter(|part| *part != Part::Uplink).collect();
        }
        if options.workloads.is_empty() {
            Err(args.error("no cell has such a name"))
        } else {
            Ok(options)
        }
    }

    fn hurry(&mut self) {
        (self.is_quick, self.rounds, self.span) = (true, 1, Duration::from_millis(100));
        self.workloads.retain(|workload| {
            let is_kept =
                workload.size == 1 << 10 && workload.subscribers != Subscribers::Fanout(8);
            is_kept || !workload.is_plain()
        });
    }

    fn keep(&mut self, filter: &str) {
        self.workloads.retain(|workload| workload.to_string().contains(filter));
    }
}

impl Part {
    const ALL: [Self; 7] = [
        Self::Speed,
        Self::Latency,
        Self::Routing,
        Self::Publish,
        Self::Memory,
        Self::Stopped,
        Self::Uplink,
    ];

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|part| part.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Speed => "speed",
            Self::Latency => "latency",
            Self::Routing => "routing",
            Self::Publish => "publish",
            Self::Memory => "memory",
            Self::Stopped => "stopped",
            Self::Uplink => "uplink",
        }
    }
}

pub(crate) const USAGE: &str = "\
usage: broker [PART..] [--only FILTER] [--rival NAME,..] [--rounds N] [--seconds N] [--quick] [--json]

  speed      deliveries a second, as many as go without loss
  latency    what a message of 1 KiB takes at 10,000 a second
  routing    what the broker takes to route a block, by its own count
  publish    what a call of `publish` takes at 100,000 a second
  memory     bytes of the broker's process for each subscriber
  stopped    what 99 subscribers notice of one that has stopped reading, by policy (9 rounds)
  uplink     deliveries from leaf to leaf through nats-server, and local ones beside an idle uplink (only if named)
  --only     cells of `speed` and `uplink` whose name contains FILTER: 64B/1-to-1, 1KiB/queue-of-4, ...
  --rival    nats; tcp, unix and ours-nats: our broker; bare-tcp and bare-unix: a relay of bare sockets
  --rounds   rounds over all rivals, of which the table shows the medians (5)
  --seconds  how long each run counts (1)
  --quick    one short round of few cells, to see that everything works
  --json     one object per line, for programs";
