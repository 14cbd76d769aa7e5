//! Measures the CPU time of a message on one of many conns, and the memory of a conn. One process serves
//! them. The other one goes through all of them in turn, with a message in flight on some hundred at a time.

mod client;
mod processes;
mod server;

use std::thread::available_parallelism;

use rumormill_benches::{
    Outcome,
    meter::Meter,
    options::is_quick,
    process::{Process, allow_descriptors},
    report::{print_head, print_row, two_digits},
    rounds::Rounds,
    usage::{Usage, cpu_time},
};
use rustix::process::{Resource, getrlimit};
use tokio::task::JoinSet;

use self::client::{Client, Ours, Tokio};
pub(crate) use self::{processes::run_client, server::run_peer};

/// Prints the CPU time of a message and its reply, beside a bare loop. The arguments are numbers of conns.
pub(crate) async fn compare(args: &[String]) -> Outcome {
    let is_quick = is_quick(args);
    let given: Vec<usize> = args.iter().filter_map(|arg| arg.parse().ok()).collect();
    let (rounds, sizes) = match (is_quick, given.is_empty()) {
        (true, _) => (1, vec![200]),
        (false, true) => (ROUNDS, CONNS.to_vec()),
        (false, false) => (ROUNDS, given),
    };
    allow_descriptors()?;
    if is_quick || args.is_empty() {
        // First, because the comparison binds this process to one processor.
        let conns = if is_quick { 50 } else { 1000 };
        processes::scale(available_parallelism()?.get(), conns)?;
    }
    let max_conns = max_conns();
    let (small, large): (Vec<_>, Vec<_>) = sizes.into_iter().partition(|conns| *conns <= max_conns);
    if !small.is_empty() {
        print_head(COLUMNS)?;
    }
    for conns in small {
        compare_with(conns, rounds).await?;
    }
    for conns in large {
        processes::hold(conns, max_conns)?;
    }
    Ok(())
}

async fn compare_with(conns: usize, rounds: usize) -> Outcome {
    let mut samples = Rounds::default();
    for _ in 0..rounds {
        samples.add(BARE, measure::<Tokio>(BARE, conns).await?);
        samples.add(OURS, measure::<Ours>(OURS, conns).await?);
        samples.add(ONE_LOOP, measure::<Ours>(ONE_LOOP, conns).await?);
    }
    [BARE, OURS, ONE_LOOP].into_iter().try_for_each(|kind| print(kind, conns, &samples))
}

/// Returns how many conns to one address a process may have: fewer than descriptors, and than the ports
/// that the system chooses.
fn max_conns() -> usize {
    let descriptors = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
    usize::try_from(descriptors)
        .unwrap_or(usize::MAX)
        .saturating_sub(OTHER_DESCRIPTORS)
        .min(MAX_PORTS)
}

/// The CPU time of a message and its reply, in nanoseconds, and the memory of a conn at the server.
#[derive(Clone, Copy)]
struct Sample {
    client: f64,
    server: f64,
    memory: f64,
}

async fn measure<C: Client>(kind: &str, conns: usize) -> Outcome<Sample> {
    let mut server = Process::start_apart(&["many-peer", kind, &conns.to_string()])?;
    let addr = server.line()?;
    let resident = resident_of(&server)?;
    let groups = connect::<C>(&addr, conns).await?;
    let (before, meter) = (cpu_time(server.id())?, Meter::start());
    let passes = (MESSAGES / conns).max(1);
    let groups = pass(groups, passes).await?;
    let measurement = meter.stop((conns * passes) as u64);
    let count = measurement.count as f64;
    let served = cpu_time(server.id())?.saturating_sub(before);
    let memory = (resident_of(&server)? - resident) / conns as f64;
    drop(groups);
    Ok(Sample {
        client: measurement.cpu.as_nanos() as f64 / count,
        server: served.as_nanos() as f64 / count,
        memory,
    })
}

/// Opens conns, in groups that have one message in flight each.
async fn connect<C: Client>(addr: &str, conns: usize) -> Outcome<Vec<Vec<C>>> {
    let mut groups: Vec<Vec<C>> = (0..IN_FLIGHT).map(|_| Vec::new()).collect();
    for at in 0..conns {
        let mut conn = C::connect(addr).await?;
        // The server has accepted the conn when it replies, so its backlog never overflows.
        conn.round_trip(&mut C::Buffers::default()).await?;
        groups[at % IN_FLIGHT].push(conn);
    }
    Ok(groups)
}

/// Makes `passes` round trips on each conn. Each group has one message in flight.
async fn pass<C: Client>(groups: Vec<Vec<C>>, passes: usize) -> Outcome<Vec<Vec<C>>> {
    let mut tasks = JoinSet::new();
    for mut group in groups {
        tasks.spawn(async move {
            let mut buffers = C::Buffers::default();
            for _ in 0..passes {
                for conn in &mut group {
                    conn.round_trip(&mut buffers).await?;
                }
            }
            Outcome::Ok(group)
        });
    }
    tasks.join_all().await.into_iter().collect()
}

/// Returns the resident memory of a process, in bytes.
fn resident_of(process: &Process) -> Outcome<f64> {
    Ok(Usage::of(process.id())?.resident as f64)
}

fn print(kind: &'static str, conns: usize, samples: &Rounds<&'static str, Sample>) -> Outcome {
    let of = |figure: fn(&Sample) -> f64| two_digits(samples.median(kind, figure) / 1000.0);
    let ratio = |figure: fn(&Sample) -> f64| samples.ratio_cell(kind, BARE, figure);
    print_row(&format!(
        "{conns} | {kind} | {} | {} | {} | {} | {} | {}",
        of(Sample::both),
        of(|sample| sample.client),
        of(|sample| sample.server),
        ratio(Sample::both),
        ratio(|sample| sample.server),
        two_digits(samples.median(kind, |sample| sample.memory)),
    ))
}

impl Sample {
    fn both(&self) -> f64 {
        self.client + self.server
    }
}

const COLUMNS: &str = "connections | server and client | CPU time for a round trip, µs | client's part \
    | server's part | both ÷ bare | server ÷ bare | server's bytes for a connection";
const BARE: &str = "bare tokio";
const OURS: &str = "rumormill";
const ONE_LOOP: &str = "rumormill, 1 loop";
const CONNS: [usize; 2] = [1000, 10_000];
const ROUNDS: usize = 9;
/// The number of conns that have a message in flight.
const IN_FLIGHT: usize = 256;
/// The number of messages in a measurement.
const MESSAGES: usize = 30_000;
/// Descriptors of a process that are no conns.
const OTHER_DESCRIPTORS: usize = 100;
/// Linux chooses ports from 28,232, and searches long for each one beyond half of them.
const MAX_PORTS: usize = 14_000;
