//! The processes of one system, and what the delivery of a load costs them.

use std::{process::Command, thread, time::Duration};

use rumormill_benches::{
    Outcome,
    nats_server::NatsServer,
    process::{Process, this_program},
    temp_dir::TempDir,
    usage::{cpu_time, loopback_traffic},
};

use crate::{
    host::{DONE, HOST, READY},
    load::{Load, System},
    options::{Layout, Options},
    run::now,
};

/// The nodes or clients of one system, which carry one load after the other. Only one cluster may exist at
/// a time.
pub(crate) struct Cluster {
    pub(crate) system: System,
    hosts: Vec<Process>,
    server: Option<NatsServer>,
    _temp_dir: TempDir,
}

pub(crate) struct Figures {
    /// The share of all deliveries that took place.
    pub(crate) delivered: f64,
    /// Milliseconds from the call that publishes a message to its delivery. A missing one takes forever.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    /// Microseconds of all hosts and of the server for each delivery.
    pub(crate) cpu: f64,
    /// Bytes of all packets, with the headers of IP and TCP, for each byte that was delivered.
    pub(crate) wire: f64,
    /// Packets for each delivery, with the acks of TCP.
    pub(crate) packets: f64,
}

/// The name of a figure in a table, and what selects it.
pub(crate) type Figure = (&'static str, fn(&Figures) -> f64);

pub(crate) const P50: Figure = ("median latency, ms", |figures| figures.p50);
pub(crate) const P99: Figure = ("p99 of the latency, ms", |figures| figures.p99);
pub(crate) const PROCESSOR: Figure = ("CPU time for a delivery, µs", |figures| figures.cpu);

impl Cluster {
    /// Starts the nodes of a load. Each origin then publishes, so that conns that open on demand are open.
    /// Returns the figures of those first messages, too.
    pub(crate) fn start(system: System, load: Load, options: &Options) -> Outcome<(Self, Figures)> {
        let temp_dir = TempDir::create()?;
        let server = match system {
            System::Nats => {
                Some(NatsServer::start(temp_dir.path())?.ok_or("nats-server is not in the PATH")?)
            }
            _ => None,
        };
        let contact = server.as_ref().map(|server| server.addr.to_string()).unwrap_or_default();
        let hosts = start_hosts(system, load.nodes, contact, options)?;
        let mut cluster = Self { system, hosts, server, _temp_dir: temp_dir };
        thread::sleep(system.settle_time());
        let cold = cluster.measure(Load {
            per_second: Load::ALL_OF_32.per_second.max(2 * load.origins),
            duration: Duration::from_millis(500),
            drain_timeout: Load::ALL_OF_32.drain_timeout,
            ..load
        })?;
        Ok((cluster, cold))
    }

    pub(crate) fn measure(&mut self, load: Load) -> Outcome<Figures> {
        let server_before = self.server_time()?;
        let (bytes_before, packets_before) = loopback_traffic()?;
        let order = load.encode(now() + START_DELAY);
        self.hosts.iter_mut().try_for_each(|host| host.write_line(&order))?;
        self.hosts.iter_mut().try_for_each(|host| expect_line(host, DONE))?;
        let mut cpu = self.server_time()?.saturating_sub(server_before);
        let (bytes, packets) = loopback_traffic()?;
        // No host reports before all are done, since that would delay their deliveries.
        self.hosts.iter_mut().try_for_each(|host| host.write_line(""))?;
        let mut latencies: Vec<u64> = Vec::new();
        for host in &mut self.hosts {
            cpu += Duration::from_nanos(host.line()?.parse()?);
            for micros in host.line()?.split_whitespace() {
                latencies.push(micros.parse()?);
            }
        }
        latencies.sort_unstable();
        let expected = load.messages() * (load.nodes - 1);
        let deliveries = latencies.len() as f64;
        let percentile = |percent: usize| {
            let micros = latencies.get(expected * percent / 100);
            micros.map_or(f64::INFINITY, |micros| *micros as f64 / 1000.0)
        };
        Ok(Figures {
            delivered: deliveries / expected as f64,
            p50: percentile(50),
            p99: percentile(99),
            cpu: cpu.as_micros() as f64 / deliveries,
            wire: (bytes - bytes_before) as f64 / deliveries / load.len as f64,
            packets: (packets - packets_before) as f64 / deliveries,
        })
    }

    fn server_time(&self) -> Outcome<Duration> {
        self.server.as_ref().map_or(Ok(Duration::ZERO), |nats| cpu_time(nats.server.id()))
    }
}

/// Starts the hosts one after the other, and waits until their nodes know each other.
fn start_hosts(
    system: System,
    nodes: usize,
    mut contact: String,
    options: &Options,
) -> Outcome<Vec<Process>> {
    let per_host = match options.layout {
        Layout::OneProcess => nodes,
        Layout::ProcessPerNode => 1,
    };
    let mut hosts = Vec::new();
    for first in (0..nodes).step_by(per_host) {
        let mut command = match &options.baseline {
            Some(program) if system == System::Baseline => Command::new(program),
            _ => this_program()?,
        };
        command.args([HOST, system.name()]);
        command.args([first, per_host, nodes].map(|number| number.to_string()));
        let mut host = Process::of(&mut command)?;
        host.write_line(&contact)?;
        contact = host.line()?;
        if contact.is_empty() {
            return Err(format!("a process of {} has not started", system.name()).into());
        }
        hosts.push(host);
    }
    hosts.iter_mut().try_for_each(|host| expect_line(host, READY))?;
    Ok(hosts)
}

fn expect_line(host: &mut Process, expected: &str) -> Outcome {
    if host.line()? != expected {
        return Err(format!("a process has ended before it was {expected}").into());
    }
    Ok(())
}

/// The time that the hosts get to read an order, so that all begin together.
const START_DELAY: Duration = Duration::from_millis(30);
