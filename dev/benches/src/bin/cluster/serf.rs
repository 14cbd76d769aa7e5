//! A cluster of agents of serf, as far as their logs tell of it.

use std::{
    collections::BTreeSet,
    io::{BufRead, ErrorKind},
    net::{Ipv4Addr, TcpListener, UdpSocket},
    os::unix::process::CommandExt,
    process::{Command, Stdio},
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
    time::Duration,
};

use rand::random_range;
use rumormill_benches::{
    Outcome,
    process::{Process, end_with_parent, this_program},
    usage::cpu_time,
};

use crate::child_event::now;

/// A cluster of agents in child processes, which are killed on drop.
pub(crate) struct SerfCluster {
    /// Two for each agent.
    ports: Vec<u16>,
    agents: Vec<Agent>,
    sender: SyncSender<LogEvent>,
    events: Receiver<LogEvent>,
    pub(crate) suspicions: usize,
}

/// An agent, killed on drop.
struct Agent {
    process: Process,
    /// The live members that it knows, itself included.
    members: BTreeSet<String>,
}

/// What a line of an agent's log tells; the first field is the number of the agent.
enum LogEvent {
    Joined(usize, String),
    Gone(usize, String),
    Suspected,
    Ended(usize, String),
}

impl SerfCluster {
    /// Starts the first agent, and waits until it runs. There can be `count` agents.
    pub(crate) fn start_first(count: usize) -> Outcome<Self> {
        let (sender, events) = sync_channel(MAX_QUEUED_EVENTS);
        let ports = free_ports(2 * count)?;
        let mut cluster = Self { ports, agents: Vec::new(), sender, events, suspicions: 0 };
        cluster.add()?;
        if cluster.wait(1)? {
            Ok(cluster)
        } else {
            Err(format!("serf: it did not start within {JOIN_TIMEOUT:?}").into())
        }
    }

    /// Starts an agent, which joins the first one.
    pub(crate) fn add(&mut self) -> Outcome {
        let number = self.agents.len();
        let ports = self.ports.get(2 * number..2 * number + 2).ok_or("there are no more ports")?;
        let contact = self.ports.first().filter(|_| 0 < number);
        let mut command = this_program()?;
        command.args([NAME, &format!("n{number}")]).args(ports.iter().map(ToString::to_string));
        command.args(contact.map(ToString::to_string));
        let mut process = Process::of(&mut command)?;
        let stdout = process.take_output()?;
        let sender = self.sender.clone();
        thread::spawn(move || forward_events(number, stdout, &sender));
        self.agents.push(Agent { process, members: BTreeSet::new() });
        Ok(())
    }

    /// Waits until all agents know `count` members; returns false if some do not in time. An agent
    /// that gossip has not told of a member learns of it by an exchange of state, a minute later.
    pub(crate) fn wait(&mut self, count: usize) -> Outcome<bool> {
        let until = now() + JOIN_TIMEOUT.as_micros() as u64;
        while self.agents.iter().any(|agent| agent.members.len() != count) {
            if !self.listen(until)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the CPU time of all agents since they started.
    pub(crate) fn cpu_time(&self) -> Outcome<Duration> {
        self.agents.iter().map(|agent| cpu_time(agent.process.id())).sum()
    }

    /// Handles events for some time.
    pub(crate) fn listen_for(&mut self, span: Duration) -> Outcome {
        let until = now() + span.as_micros() as u64;
        while self.listen(until)? {}
        Ok(())
    }

    /// Handles the next event; returns false if there is none until `until`.
    fn listen(&mut self, until: u64) -> Outcome<bool> {
        let left = Duration::from_micros(until.saturating_sub(now()));
        let Ok(event) = self.events.recv_timeout(left) else { return Ok(false) };
        match event {
            LogEvent::Joined(by, name) => _ = self.agents[by].members.insert(name),
            LogEvent::Gone(by, name) => _ = self.agents[by].members.remove(&name),
            LogEvent::Suspected => self.suspicions += 1,
            LogEvent::Ended(by, why) => {
                return Err(format!("agent {by} of serf ended: {why}").into());
            }
        }
        Ok(true)
    }
}

/// Returns the version of serf; `None` if there is no such program.
pub(crate) fn version() -> Outcome<Option<String>> {
    let output = match Command::new("serf").arg("version").stdin(Stdio::null()).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        output => output?,
    };
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text.lines().next().unwrap_or_default();
    Ok(Some(version.trim_start_matches("Serf ").trim_start_matches('v').into()))
}

/// Becomes an agent of serf that ends with its parent.
pub(crate) fn run(args: &[String]) -> Outcome {
    end_with_parent()?;
    let [name, port, rpc_port, contact @ ..] = args else { return Err("ports are missing".into()) };
    let mut command = Command::new("serf");
    command.args(["agent", "-profile=lan", "-log-level=info", &format!("-node={name}")]);
    command.args([format!("-bind=127.0.0.1:{port}"), format!("-rpc-addr=127.0.0.1:{rpc_port}")]);
    if let [contact, ..] = contact {
        command.args([&format!("-retry-join=127.0.0.1:{contact}"), "-retry-interval=1s"]);
    }
    Err(command.exec().into())
}

/// Returns ports that nothing uses. serf takes no port 0 for a cluster.
fn free_ports(count: usize) -> Outcome<Vec<u16>> {
    // All are bound until the last one is found, so that none is found twice.
    let bind = |port| {
        let tcp = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        Some((port, tcp, UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?))
    };
    let tried = (0..MAX_TRIES).map(|_| random_range(FIRST_PORT..END_OF_PORTS));
    let bound: Vec<_> = tried.filter_map(bind).take(count).collect();
    if bound.len() == count {
        Ok(bound.iter().map(|(port, ..)| *port).collect())
    } else {
        Err("there are too few free ports".into())
    }
}

fn forward_events(by: usize, stdout: impl BufRead, events: &SyncSender<LogEvent>) {
    let mut last = String::new();
    for line in stdout.lines().map_while(Result::ok) {
        // The receiver is gone when the cluster ends.
        if parse(by, &line).is_some_and(|event| events.send(event).is_err()) {
            return;
        }
        last = line;
    }
    let _ = events.send(LogEvent::Ended(by, last));
}

fn parse(by: usize, line: &str) -> Option<LogEvent> {
    if line.contains("memberlist: Suspect ") {
        return Some(LogEvent::Suspected);
    }
    let (_, event) = line.split_once(" serf: EventMember")?;
    let (kind, member) = event.split_once(": ")?;
    let name = member.split(' ').next()?.into();
    match kind {
        "Join" => Some(LogEvent::Joined(by, name)),
        "Failed" | "Leave" | "Reap" => Some(LogEvent::Gone(by, name)),
        _ => None,
    }
}

pub(crate) const NAME: &str = "serf-agent";
/// The range of ports that are tried. The system takes those of outgoing conns from above it.
const FIRST_PORT: u16 = 12_000;
const END_OF_PORTS: u16 = 32_000;
const MAX_TRIES: usize = 10_000;
/// How long agents may take to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The number of events that wait. Agents wait while the queue is full.
const MAX_QUEUED_EVENTS: usize = 1024;
