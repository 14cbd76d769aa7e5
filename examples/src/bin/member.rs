//! A member of a cluster that prints membership events.
//!
//! `cargo run -p rumormill-examples --bin member -- tcp://127.0.0.1:0 udp://127.0.0.1:0 --name
//! alice`
//!
//! It listens at all addresses and prints them. Start another one in a second terminal, which joins
//! by any of them: `... --bin member -- quic://127.0.0.1:0 --name bob --join
//! tcp://127.0.0.1:40571`. After ctrl-c or SIGTERM it leaves. If it is killed, the others detect
//! the failure.
//!
//! How soon they do depends on `--preset local`, `lan` or `wan`, which must be the same for all
//! nodes.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{
    env, error::Error, fmt::Display, io, pin::pin, process::ExitCode, sync::Arc, time::Duration,
};

use rumormill::{
    Addr, NodeId,
    endpoint::{Admission, Config as EndpointConfig, DialPolicy, Endpoint, Inboxes, SystemClock},
    gossip::{Config, Event, Gossip, Profile, pack},
    identity::SecretKey,
    transport::with_causes,
};
use tokio::sync::broadcast::error::RecvError;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("{}", with_causes(&*error));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), Box<dyn Error>> {
    let Args { mut addrs, name, join, preset } = Args::parse(env::args().skip(1))?;
    let mut shutdown = pin!(signals()?);
    let key = SecretKey::generate();
    let registry = rumormill::registry()?.with_credentials(key.credentials().into());
    // Any node on this machine may join. A real cluster lists its nodes, or gives them tickets.
    let reach = DialPolicy { loopback: true, ..DialPolicy::default() };
    let config = EndpointConfig { reach, ..EndpointConfig::new("member", Admission::Open) };
    let (endpoint, inboxes) = Endpoint::start(Arc::new(registry), key, config)?;
    for addr in &mut addrs {
        *addr = endpoint.listen(addr).await?;
    }
    let addresses = addrs.iter().filter_map(pack).collect();
    let profile = Profile { name: name.into(), addresses, ..Profile::default() };
    let Inboxes { control, gossip, bulk: _for_applications } = inboxes;
    let endpoint = Arc::new(endpoint);
    let gossip = Gossip::start(endpoint.clone(), [control, gossip], preset, profile, None)?;
    let mut events = gossip.events();
    print_line(format_args!("listening {}", format_addrs(&addrs)));

    for addr in &join {
        gossip.join(addr).await?;
    }
    loop {
        tokio::select! {
            event = events.recv() => match event {
                Ok(event) => print_event(&gossip, event),
                Err(RecvError::Lagged(count)) => print_line(format_args!("missed {count} events")),
                Err(RecvError::Closed) => break,
            },
            () = &mut shutdown => break,
        }
    }
    if let Some(report) = gossip.leave(LEAVE_TIMEOUT).await {
        print_line(format_args!("leaving: {report:?}"));
    }
    drop(gossip);
    if let Some(endpoint) = Arc::into_inner(endpoint) {
        endpoint.close(LEAVE_TIMEOUT).await;
    }
    Ok(())
}

/// The parsed command line.
struct Args {
    addrs: Vec<Addr>,
    name: String,
    join: Vec<Addr>,
    preset: Config,
}

impl Args {
    fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Self, Box<dyn Error>> {
        let (mut name, mut join, mut preset) = (String::new(), Vec::new(), Config::local());
        let mut addrs = Vec::new();
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("{argument} lacks a value"));
            match &*argument {
                "--join" => join.push(value()?.parse()?),
                "--name" => name = value()?,
                "--preset" => preset = preset_config(&value()?)?,
                option if option.starts_with("--") => {
                    return Err(format!("there is no option {option}; {USAGE}").into());
                }
                addr => addrs.push(addr.parse()?),
            }
        }
        if addrs.is_empty() {
            Err(format!("give an address to listen at; {USAGE}").into())
        } else {
            Ok(Self { addrs, name, join, preset })
        }
    }
}

fn preset_config(preset: &str) -> Result<Config, Box<dyn Error>> {
    match preset {
        "lan" => Ok(Config::lan()),
        "local" => Ok(Config::local()),
        "wan" => Ok(Config::wan()),
        _ => Err(format!("no preset '{}': lan, local or wan", preset.escape_debug()).into()),
    }
}

/// Prints an event with the member's name and addresses.
fn print_event(gossip: &Gossip, event: Event) {
    let members = gossip.members();
    let find = |node: NodeId| members.iter().find(|member| member.node == node);
    let who = |node| match find(node) {
        Some(member) => format!("{} {node}", member.name),
        None => node.to_string(),
    };
    let addrs_of =
        |node| find(node).map_or_else(String::new, |member| format_addrs(&member.addresses));
    match event {
        Event::Joined(node) => print_line(format_args!("joined {} {}", who(node), addrs_of(node))),
        Event::Suspected { node, by } => {
            print_line(format_args!("suspected {} by {by}", who(node)))
        }
        Event::Cleared(node) => print_line(format_args!("cleared {}", who(node))),
        Event::Failed { node, by } => print_line(format_args!("failed {} by {by}", who(node))),
        Event::Returned(node) => {
            print_line(format_args!("returned {} {}", who(node), addrs_of(node)))
        }
        Event::Updated(node) => {
            print_line(format_args!("updated {} {}", who(node), addrs_of(node)))
        }
        Event::Left(node) => print_line(format_args!("left {}", who(node))),
        other => print_line(format_args!("{other:?}")),
    }
}

fn format_addrs(addrs: &[Addr]) -> String {
    addrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// Prints a line with the time of day in UTC.
fn print_line(line: impl Display) {
    let millis = SystemClock.nanos() / 1_000_000 % (24 * 3600 * 1000);
    let (seconds, millis) = (millis / 1000, millis % 1000);
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    println!("{hours:02}:{minutes:02}:{seconds:02}.{millis:03}Z {line}");
}

/// Installs the handlers at once; the future waits for ctrl-c or SIGTERM.
#[cfg(unix)]
fn signals() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};

    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => (),
            _ = terminate.recv() => (),
        }
    })
}

/// Installs the handler at once; the future waits for ctrl-c.
#[cfg(windows)]
fn signals() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = tokio::signal::windows::ctrl_c()?;
    Ok(async move { _ = interrupt.recv().await })
}

const USAGE: &str = "usage: member ADDR... [--name NAME] [--join ADDR]... [--preset lan|local|wan]";
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
