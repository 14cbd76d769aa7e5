//! A child process with some nodes or clients of a cluster.
//!
//! It reads the contact by which its nodes join, prints the contact for the next host, and prints [`READY`]
//! when its nodes know all others. For each load that it then reads, it prints [`DONE`], waits for an empty
//! line, and prints its processor time and the latencies of its deliveries.

use std::io;

use rumormill::Node;
use rumormill_benches::{Outcome, meter::Meter, report::print_line};
use tokio::runtime::Runtime;

use crate::{
    load::{Load, System},
    nats, ours,
    run::{Publisher, Recorder, run_load},
};

/// The first argument of a host.
pub(crate) const HOST: &str = "host";
pub(crate) const READY: &str = "ready";
pub(crate) const DONE: &str = "done";

/// The nodes or clients of this process.
struct Started {
    /// Empty for a peer.
    nodes: Vec<Node>,
    publishers: Vec<Publisher>,
    contact: String,
}

/// Runs until the standard input ends. The arguments are the system, the number of its first node, how many
/// nodes it has, and how many the cluster has.
pub(crate) fn run(args: &[String]) -> Outcome {
    let [system, first, count, size] = args else {
        return Err("a host takes four arguments".into());
    };
    let system = System::named(system).ok_or("the system is not known")?;
    let (first, count, size): (usize, usize, usize) =
        (first.parse()?, count.parse()?, size.parse()?);
    if system == System::Gossipsub && count < size {
        return Err("the nodes of gossipsub have to share one process".into());
    }
    let mut lines = io::stdin().lines();
    let contact = lines.next().ok_or("a host needs a contact")??;
    let runtime = Runtime::new()?;
    let recorders: Vec<Recorder> = (0..count).map(|_| Recorder::default()).collect();
    let started = runtime.block_on(start(system, contact, &recorders))?;
    print_line(&started.contact)?;
    runtime.block_on(ours::wait_for_cluster(&started.nodes, size))?;
    print_line(READY)?;
    while let Some(order) = lines.next() {
        let (load, begin) = Load::decode(&order?)?;
        let meter = Meter::start();
        runtime.block_on(run_load(load, begin, first, &started.publishers, &recorders));
        print_line(DONE)?;
        // Until all hosts are done, these nodes may still forward messages.
        lines.next().transpose()?;
        print_line(&meter.stop(0).cpu.as_nanos())?;
        let latencies = recorders.iter().flat_map(Recorder::take);
        print_line(&latencies.map(|micros| micros.to_string() + " ").collect::<String>())?;
    }
    Ok(())
}

/// Starts a node or client for each recorder.
async fn start(system: System, contact: String, recorders: &[Recorder]) -> Outcome<Started> {
    let start_nodes = |settings| ours::start(recorders.len(), &contact, settings);
    match system {
        System::Rumors => {
            let (nodes, contact) = start_nodes(&ours::LIFTED_QUOTA).await?;
            Ok(Started { publishers: ours::with_rumors(&nodes, recorders), nodes, contact })
        }
        System::Topics | System::Baseline => {
            let (nodes, contact) = start_nodes(&[]).await?;
            Ok(Started { publishers: ours::with_topic(&nodes, recorders)?, nodes, contact })
        }
        #[cfg(feature = "gossipsub")]
        System::Gossipsub => {
            let publishers = crate::gossipsub::start(recorders).await?;
            Ok(Started { nodes: Vec::new(), publishers, contact: "none".into() })
        }
        #[cfg(not(feature = "gossipsub"))]
        System::Gossipsub => Err("this needs --features gossipsub".into()),
        System::Nats => {
            let publishers = nats::start(contact.parse()?, recorders).await?;
            Ok(Started { nodes: Vec::new(), publishers, contact })
        }
    }
}
