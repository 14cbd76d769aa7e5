//! The command line.

use std::{path::PathBuf, time::Duration};

use rumormill_benches::{Outcome, options::Args};

use crate::load::{Load, System};

/// The parsed command line.
pub(crate) struct Options {
    pub(crate) command: Command,
    /// Ours, and then those that it is compared with.
    pub(crate) systems: Vec<System>,
    pub(crate) layout: Layout,
    /// The program of [`System::Baseline`].
    pub(crate) baseline: Option<PathBuf>,
    pub(crate) rounds: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum Command {
    Table,
    Load(Load),
    Burst(Load),
    Rate(Load),
}

/// How the nodes or clients of a cluster are divided among processes.
#[derive(Clone, Copy)]
pub(crate) enum Layout {
    OneProcess,
    ProcessPerNode,
}

impl Options {
    pub(crate) fn parse(args: &[String]) -> Outcome<Self> {
        let mut options = Self {
            command: Command::Table,
            systems: vec![System::Rumors, System::Gossipsub],
            layout: Layout::OneProcess,
            baseline: None,
            rounds: 3,
        };
        let mut args = Args::new(args, USAGE);
        while let Some(option) = args.option() {
            match option {
                "topics" => options.systems = vec![System::Topics, System::Nats],
                "load" => {
                    let load = parse_load(&mut args)?;
                    options.command = Command::Load(Load { per_second: args.value()?, ..load });
                }
                "burst" => {
                    let load = parse_load(&mut args)?;
                    options.command = Command::Burst(Load { per_second: args.value()?, ..load });
                }
                "rate" => options.command = Command::Rate(parse_load(&mut args)?),
                "--process-per-node" => options.layout = Layout::ProcessPerNode,
                "--baseline" => options.baseline = Some(args.value()?),
                "--rounds" => options.rounds = args.value::<usize>()?.max(1),
                other => return Err(args.unknown(other)),
            }
        }
        let needs_topics = matches!(options.command, Command::Table) || options.baseline.is_some();
        if needs_topics && options.systems[0] != System::Topics {
            return Err(args.error("rumors need load, burst or rate, and have no baseline"));
        }
        if options.baseline.is_some() {
            options.systems.push(System::Baseline);
        }
        Ok(options)
    }
}

fn parse_load(args: &mut Args<'_>) -> Outcome<Load> {
    let load = Load {
        nodes: args.value()?,
        origins: args.value()?,
        len: args.value()?,
        duration: Duration::from_secs(4),
        ..Load::ALL_OF_32
    };
    if load.nodes < 2 || !(1..=load.nodes).contains(&load.origins) || load.len < 8 {
        return Err(args.error("a load needs two nodes, an origin among them, and 8 bytes"));
    }
    Ok(load)
}

pub(crate) const USAGE: &str = "\
usage: broadcast topics [OPTION..]
       broadcast [topics] load|burst NODES ORIGINS BYTES PER_SECOND [OPTION..]
       broadcast [topics] rate NODES ORIGINS BYTES [OPTION..]

  topics               topics beside nats-server; without it, rumors beside gossipsub
  load                 the latency and the cost of deliveries at one rate
  burst                the deliveries and the recovery at that rate, and at ten times it
  rate                 the highest rate that is delivered in time
  --process-per-node   a process for each node or client, instead of one for all
  --baseline PROGRAM   topics also beside this benchmark, built from another commit
  --rounds N           rounds in which the systems take turns (3)";
