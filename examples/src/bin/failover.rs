//! Two nodes with three transports between them, which are blocked in turn.
//!
//! `cargo run -p rumormill-examples --bin failover`
//!
//! Alice sends Bob requests and messages, some of them too long for a packet. In each phase some
//! transports are *blackholed*, so that messages disappear without an error, or *refused*. The
//! table shows the transports by which the messages of a phase arrived, and the time of the slowest
//! reply. At the end every request has a reply, and every message has arrived or is counted.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
    process::{self, ExitCode},
    sync::Arc,
    time::Duration,
};

use rumormill::{
    Addr, Registry,
    endpoint::{Admission, Class, ClassSnapshot, Config, Endpoint, Inbox, Inboxes},
    identity::SecretKey,
    transport::{AnyTransport, Context, Factory, Timeouts, sync::Mutex},
};
use rumormill_transport_faulty::{Faults, Faulty, Traffic};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

type Outcome<T> = Result<T, Box<dyn Error>>;
type FaultyTransports = Vec<(&'static str, Faulty<AnyTransport>)>;

const SCHEMES: [&str; 3] = ["udp", "tcp", "unix"];
/// The blocked transports of each phase, and its duration.
const PHASES: [(&[(&str, Traffic)], Duration); 6] = [
    (&[], Duration::from_secs(1)),
    (&[("unix", Traffic::Blackholed)], Duration::from_millis(2500)),
    (&[("unix", Traffic::Refused), ("udp", Traffic::Blackholed)], Duration::from_secs(2)),
    (&[("unix", Traffic::Refused), ("tcp", Traffic::Refused)], Duration::from_millis(1500)),
    (&[("tcp", Traffic::Blackholed), ("udp", Traffic::Refused)], Duration::from_secs(2)),
    (&[], Duration::from_secs(4)),
];
/// The time between two requests, and between two messages.
const INTERVAL: Duration = Duration::from_millis(20);
/// One of so many messages is long.
const LONG_EVERY: usize = 10;
/// Shorter than the defaults, so that the example ends soon. A stream is given up after a second
/// without data, and datagrams after two fifths of that.
const TIMEOUTS: Timeouts = Timeouts {
    dial: Duration::from_millis(500),
    read: Duration::from_secs(1),
    write: Duration::from_secs(1),
};
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// What has arrived at Bob, and the times of his replies.
#[derive(Default)]
struct Arrivals {
    /// The number of messages by phase, kind and scheme.
    arrived: BTreeMap<(usize, MessageKind, String), u64>,
    slowest: [Duration; PHASES.len()],
    delivered: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MessageKind {
    Request,
    Small,
    Long,
}

const KINDS: [MessageKind; 3] = [MessageKind::Request, MessageKind::Small, MessageKind::Long];

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let directory = env::temp_dir().join(format!("rumormill-failover-{}", process::id()));
    let result = run(&directory).await;
    // The directory may not exist.
    drop(fs::remove_dir_all(&directory));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(directory: &Path) -> Outcome<()> {
    fs::create_dir_all(directory)?;
    let (alice, transports, _) = start()?;
    let (bob, bob_transports, bob_inboxes) = start()?;
    alice.set_peer_addrs(bob.node(), listen(&bob, directory.join("bob")).await?)?;
    let transports = [transports, bob_transports].concat();
    let (alice, bob, arrivals) = (Arc::new(alice), Arc::new(bob), Arc::new(Mutex::default()));
    let receive_tasks = [bob_inboxes.bulk, bob_inboxes.gossip].map(|inbox| {
        let (bob, arrivals) = (bob.clone(), arrivals.clone());
        tokio::spawn(async move { receive(&bob, inbox, &arrivals).await })
    });

    let mut requests = JoinSet::new();
    for (phase, (blocked, duration)) in PHASES.iter().enumerate() {
        block(&transports, blocked);
        let (alice, arrivals) = (alice.clone(), arrivals.clone());
        run_phase(&mut requests, (alice, bob.node()), &arrivals, phase, Instant::now() + *duration)
            .await?;
    }
    let request_count = requests.len();
    let reply_count = requests.join_all().await.into_iter().filter(|has_reply| *has_reply).count();
    settle(&alice).await;
    receive_tasks.iter().for_each(|task| task.abort());

    let arrivals = arrivals.lock();
    print_table(&arrivals);
    println!("\n{reply_count} of {request_count} questions are answered");
    check(alice.snapshot().class(Class::Gossip), arrivals.delivered)?;
    if reply_count == request_count { Ok(()) } else { Err("some questions have no answer".into()) }
}

/// Starts a node; also returns its transports, whose faults can be changed.
fn start() -> Outcome<(Endpoint, FaultyTransports, Inboxes)> {
    let all = rumormill::registry()?;
    let mut transports = Vec::new();
    let mut factories = Vec::new();
    for factory in all.factories().filter(|factory| SCHEMES.contains(&factory.scheme)) {
        transports
            .push((factory.scheme, Faulty::new(all.transport(factory.scheme)?, Faults::default())));
        factories.push(Factory { provider: "this example", build, ..*factory });
    }
    let registry = Registry::of(factories)?;
    for (scheme, faulty) in &transports {
        let mut context = Context::default();
        context.extensions.insert(faulty.clone());
        registry.configure(scheme, context)?;
    }
    // Both nodes are in this process. A real cluster lists its nodes, or gives them tickets.
    let config = Config { timeouts: TIMEOUTS, ..Config::new("failover", Admission::Open) };
    let (endpoint, inboxes) = Endpoint::start(Arc::new(registry), SecretKey::generate(), config)?;
    Ok((endpoint, transports, inboxes))
}

fn build(context: &Context) -> rumormill::transport::Result<AnyTransport> {
    let faulty: &Faulty<AnyTransport> = context.extensions.get().expect("it was configured");
    Ok(AnyTransport::new(faulty.clone()))
}

async fn listen(endpoint: &Endpoint, socket: PathBuf) -> Outcome<Vec<Addr>> {
    let mut addrs = Vec::new();
    for scheme in SCHEMES {
        let addr = match scheme {
            "unix" => format!("unix://{}", socket.display()),
            _ => format!("{scheme}://127.0.0.1:0"),
        };
        addrs.push(endpoint.listen(&addr.parse()?).await?);
    }
    Ok(addrs)
}

fn block(transports: &FaultyTransports, blocked: &[(&str, Traffic)]) {
    for (scheme, faulty) in transports {
        let traffic = blocked.iter().find(|(blocked, _)| blocked == scheme);
        faulty.set_traffic(traffic.map_or(Traffic::Open, |(_, traffic)| *traffic));
    }
}

/// Sends requests and messages until the phase ends.
async fn run_phase(
    requests: &mut JoinSet<bool>,
    (from, to): (Arc<Endpoint>, rumormill::transport::NodeId),
    arrivals: &Arc<Mutex<Arrivals>>,
    phase: usize,
    end: Instant,
) -> Outcome<()> {
    for number in 1.. {
        if end <= Instant::now() {
            break;
        }
        let (from, arrivals) = (from.clone(), arrivals.clone());
        let message = match number % LONG_EVERY {
            0 => vec![phase as u8; 20_000],
            _ => vec![phase as u8; 100],
        };
        from.send(to, Class::Gossip, message)?;
        requests.spawn(async move {
            let start = Instant::now();
            let reply = from.request(to, vec![phase as u8], REQUEST_TIMEOUT).await;
            let mut arrivals = arrivals.lock();
            arrivals.slowest[phase] = arrivals.slowest[phase].max(start.elapsed());
            reply.is_ok()
        });
        sleep_until(Instant::now() + INTERVAL).await;
    }
    Ok(())
}

/// Replies to requests, and counts messages by transport.
async fn receive(bob: &Endpoint, mut inbox: Inbox, arrivals: &Mutex<Arrivals>) {
    while let Some(message) = inbox.recv().await {
        if let Err(error) = bob.reply(&message, message.bytes.clone()) {
            eprintln!("no answer for {}: {error}", message.from);
        }
        let kind = match (message.question, message.bytes.len()) {
            (Some(_), _) => MessageKind::Request,
            (None, 100) => MessageKind::Small,
            (None, _) => MessageKind::Long,
        };
        let phase = message.bytes.first().map_or(0, |phase| usize::from(*phase));
        let mut arrivals = arrivals.lock();
        arrivals.delivered += u64::from(message.question.is_none());
        *arrivals.arrived.entry((phase, kind, message.via.scheme().into())).or_default() += 1;
    }
}

/// Waits until no message is in flight.
async fn settle(alice: &Endpoint) {
    let deadline = Instant::now() + 3 * TIMEOUTS.read;
    while Instant::now() < deadline && alice.snapshot().class(Class::Gossip).in_flight() != 0 {
        sleep_until(Instant::now() + INTERVAL).await;
    }
    // The last messages may still be on their way.
    sleep_until(Instant::now() + TIMEOUTS.read).await;
}

fn print_table(arrivals: &Arrivals) {
    println!(
        "{:36}{:>18}{:>21}{:>21}",
        "", "questions by", "small messages by", "long messages by"
    );
    print!("{:36}", "blocked");
    KINDS.iter().for_each(|_| print!("{:>7}{:>7}{:>7}", SCHEMES[0], SCHEMES[1], SCHEMES[2]));
    println!("   slowest answer");
    for (phase, (blocked, _)) in PHASES.iter().enumerate() {
        let mut labels: Vec<_> = blocked
            .iter()
            .map(|(scheme, traffic)| format!("{scheme} {traffic:?}").to_lowercase())
            .collect();
        if labels.is_empty() {
            labels.push("nothing".into());
        }
        print!("{:36}", labels.join(", "));
        for (kind, scheme) in KINDS.iter().flat_map(|kind| SCHEMES.map(|scheme| (kind, scheme))) {
            let count = arrivals.arrived.get(&(phase, *kind, scheme.into()));
            print!("{:>7}", count.copied().unwrap_or_default());
        }
        println!("{:>14} ms", arrivals.slowest[phase].as_millis());
    }
}

/// Fails unless every message was delivered or is counted.
fn check(gossip: &ClassSnapshot, delivered: u64) -> Outcome<()> {
    let dropped: u64 = gossip.dropped.iter().map(|(_, count)| count).sum();
    let ClassSnapshot { sent, carried, uncertain, .. } = *gossip;
    println!(
        "{sent} messages sent = {carried} carried + {uncertain} uncertain + {dropped} dropped"
    );
    println!("{delivered} arrived, each once");
    let is_balanced = sent == carried + uncertain + dropped;
    if is_balanced && carried <= delivered && delivered <= carried + uncertain {
        Ok(())
    } else {
        Err("the ledger does not balance".into())
    }
}
