//! Conns that are divided among several processes.

use std::io;

use rumormill_benches::{
    Outcome,
    meter::{Measurement, Meter},
    process::{Process, allow_descriptors},
    report::{print_head, print_line, print_row, two_digits},
    usage::cpu_time,
};

use super::{client::Ours, connect, pass, resident_of};

/// Opens `conns` in pairs of processes with at most `max_conns` each, sends a message over all of them while
/// all are open, and prints what that costs.
pub(crate) fn hold(conns: usize, max_conns: usize) -> Outcome {
    let pairs = conns.div_ceil(max_conns);
    let loops = "auto";
    let total = run(&Setup {
        servers: pairs,
        clients: pairs,
        conns: conns.div_ceil(pairs),
        loops,
        passes: 1,
    })?;
    print_head(
        "connections | pairs of processes | server's CPU time for a round trip, µs | \
         round trips/s of all | server's bytes for a connection",
    )?;
    let [rate, memory] = [total.rate, total.memory].map(two_digits);
    print_row(&format!("{} | {pairs} | {:.2} | {rate} | {memory}", total.conns, total.server))
}

/// Prints the rate of a server with 1, 2, 4 and so on event loops, up to one for each processor.
pub(crate) fn scale(processors: usize, conns: usize) -> Outcome {
    print_head(&format!("event loops of the server | round trips/s of {processors} clients"))?;
    for loops in (0..).map(|power| 1 << power).take_while(|loops| *loops <= processors) {
        let loops = loops.to_string();
        let setup = Setup { servers: 1, clients: processors, conns, loops: &loops, passes: 20 };
        print_row(&format!("{loops} | {}", two_digits(run(&setup)?.rate)))?;
    }
    Ok(())
}

/// The processes, and what they do.
struct Setup<'a> {
    servers: usize,
    clients: usize,
    /// The number of conns of each client.
    conns: usize,
    /// The number of event loops of each server.
    loops: &'a str,
    /// The number of round trips on each conn.
    passes: usize,
}

/// What all processes have done together.
struct Total {
    conns: usize,
    /// The resident memory of a conn at its server, in bytes.
    memory: f64,
    /// The CPU time of a round trip at the server, in microseconds.
    server: f64,
    /// Round trips a second.
    rate: f64,
}

fn run(setup: &Setup<'_>) -> Outcome<Total> {
    let conns = setup.conns * setup.clients;
    let (mut servers, mut addrs, mut clients) = (Vec::new(), Vec::new(), Vec::new());
    for number in 1..=setup.servers {
        let at = format!("tcp://127.0.0.{number}:0?loops={}", setup.loops);
        let mut server = Process::start(&["many-peer", &at, &conns.to_string()])?;
        addrs.push(server.line()?);
        servers.push(server);
    }
    let before = sum(&servers, resident_of)?;
    for addr in addrs.iter().cycle().take(setup.clients) {
        let (conns, passes) = (setup.conns.to_string(), setup.passes.to_string());
        clients.push(Process::start(&["many-client", addr, &conns, &passes])?);
    }
    for client in &mut clients {
        if client.line()? != CONNECTED {
            return Err("a client has failed".into());
        }
    }
    let cpu = |server: &Process| Ok(cpu_time(server.id())?.as_secs_f64());
    let (memory, cpu_before) = (sum(&servers, resident_of)? - before, sum(&servers, cpu)?);
    clients.iter_mut().try_for_each(|client| client.write_line(""))?;
    let (mut count, mut seconds) = (0.0, 0.0_f64);
    for client in &mut clients {
        let measurement: Measurement = client.line()?.parse()?;
        count += measurement.count as f64;
        seconds = seconds.max(measurement.elapsed.as_secs_f64());
    }
    Ok(Total {
        conns,
        memory: memory / conns as f64,
        server: 1e6 * (sum(&servers, cpu)? - cpu_before) / count,
        rate: count / seconds,
    })
}

fn sum(servers: &[Process], figure: impl Fn(&Process) -> Outcome<f64>) -> Outcome<f64> {
    servers.iter().map(figure).sum()
}

/// Runs a client: it opens its conns, waits for a line, makes its round trips, and keeps the conns until it is
/// killed.
pub(crate) async fn run_client(args: &[String]) -> Outcome {
    let [addr, conns, passes] = args else { return Err("a client takes three arguments".into()) };
    allow_descriptors()?;
    let (conns, passes) = (conns.parse()?, passes.parse()?);
    let groups = connect::<Ours>(addr, conns).await?;
    print_line(&CONNECTED)?;
    io::stdin().read_line(&mut String::new())?;
    let meter = Meter::start();
    let _groups = pass(groups, passes).await?;
    print_line(&meter.stop((conns * passes) as u64))?;
    std::future::pending().await
}

const CONNECTED: &str = "connected";
