//! The command line.

use std::path::Path;

use rumormill_benches::{Outcome, options::Args};

/// The parsed command line.
pub(crate) struct Options {
    pub(crate) parts: Vec<Part>,
    pub(crate) transports: Vec<Transports>,
    pub(crate) is_quick: bool,
    /// The sizes of the clusters in [`Part::Start`], if they are given.
    sizes: Option<Vec<usize>>,
    /// The busy loops beside [`Part::Start`].
    pub(crate) busy: usize,
    /// How often [`Part::Start`] is measured.
    pub(crate) rounds: usize,
}

/// A part of the benchmark.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// How soon all nodes know each other.
    Join,
    /// How soon nodes that start at once on a busy machine know each other.
    Start,
    /// Whether nodes that are stopped for a while are reported as failed, or report others.
    Stop,
}

/// The transports at which the nodes listen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transports {
    /// All nodes use this one.
    One(&'static str),
    /// The nodes use different ones, some of them two.
    Mixed,
}

impl Options {
    pub(crate) fn parse(args: &[String]) -> Outcome<Self> {
        let mut options = Self {
            parts: Vec::new(),
            transports: Transports::ALL.into(),
            is_quick: false,
            sizes: None,
            busy: 6,
            rounds: 0,
        };
        let mut rounds = None;
        let mut args = Args::new(args, USAGE);
        while let Some(option) = args.option() {
            match option {
                "--quick" => options.is_quick = true,
                "--only" => options.transports = args.values(Transports::named)?,
                "--busy" => options.busy = args.value()?,
                "--rounds" => rounds = Some(args.value()?),
                "--nodes" => options.sizes = Some(args.values(|text| text.parse().ok())?),
                part => options.parts.push(Part::named(part).ok_or_else(|| args.unknown(part))?),
            }
        }
        if options.parts.is_empty() {
            options.parts = Part::ALL.into();
        }
        options.rounds = rounds.unwrap_or(if options.is_quick { 1 } else { 5 });
        Ok(options)
    }

    /// The sizes of clusters that were asked for, or else the `usual` ones.
    pub(crate) fn sizes_or(&self, usual: &[usize]) -> Vec<usize> {
        self.sizes.clone().unwrap_or_else(|| usual.into())
    }
}

impl Part {
    pub(crate) const ALL: [Self; 3] = [Self::Join, Self::Start, Self::Stop];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Join => "join",
            Self::Start => "start",
            Self::Stop => "stop",
        }
    }

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|part| part.name() == name)
    }

    /// Whether the transports are measured in parallel. That is not the case where a busy machine
    /// would distort the results.
    pub(crate) fn is_side_by_side(self) -> bool {
        match self {
            Self::Join | Self::Start => false,
            Self::Stop => true,
        }
    }
}

impl Transports {
    pub(crate) const ALL: [Self; 5] =
        [Self::One("tcp"), Self::One("udp"), Self::One("quic"), Self::One("unix"), Self::Mixed];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::One(scheme) => scheme,
            Self::Mixed => "mixed",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|transports| transports.name() == name)
    }

    /// Returns the addresses at which a node listens.
    pub(crate) fn addrs(self, number: usize, temp_dir: &Path) -> Vec<String> {
        let schemes: &[&str] = match (self, number % 4) {
            (Self::One(scheme), _) => &[scheme],
            (Self::Mixed, 0) => &["tcp"],
            (Self::Mixed, 1) => &["udp", "tcp"],
            (Self::Mixed, 2) => &["quic"],
            (Self::Mixed, _) => &["udp", "quic"],
        };
        let addr = |scheme: &&str| match *scheme {
            "unix" => format!("unix://{}/{number}.sock", temp_dir.display()),
            scheme => format!("{scheme}://127.0.0.1:0"),
        };
        schemes.iter().map(addr).collect()
    }
}

pub(crate) const USAGE: &str = "\
usage: cluster [join] [start] [stop] [--only NAME,..] [--nodes N,..] [--busy N] [--rounds N] [--quick]

  join       10 nodes join: how long until all see all
  start      50 nodes start at once on a busy machine: how long until all see all, and the processor
             time of that, beside serf
  stop       nodes that are stopped for a while, and what they say of those that run
  --only     transports: tcp, udp, quic, unix, mixed
  --nodes    sizes of the clusters of `start` (50)
  --busy     busy loops beside `start` (6)
  --rounds   how often `start` is measured (5)
  --quick    a few seconds for each, to see that everything works";
