//! A cluster of the release is upgraded node by node under load, and then rolled back.
//!
//! The released program has no command for shared values, so they are not among the load.

use std::{path::Path, time::Duration};

use rumormill::{Admission, Compression, NodeId, Preset, TopicEvent, gossip::Subscription};
use serde_json::json;
use tempfile::tempdir;
use tokio::{
    runtime::Runtime,
    sync::watch,
    task::JoinHandle,
    time::{MissedTickBehavior, interval, timeout},
};

use super::{
    DEADLINE, Outcome,
    long_messages::check_nothing_is_malformed,
    node::{Node, path_text},
    process::Process,
    programs::{Programs, Version::Released},
};

/// How all nodes of a cluster are configured.
#[derive(Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) listen: &'static [&'static str],
    pub(crate) signing: &'static str,
}

/// A node that runs as a program, with the commands that serve its calls and print its topic.
struct Member {
    node: Node,
    handler: Process,
    printer: Process,
    /// For each worker, the first round whose messages the member has to get.
    first_rounds: Vec<usize>,
}

/// A node in this process, which publishes, broadcasts and calls the members in rounds.
struct Worker {
    node: rumormill::Node,
    rounds: watch::Receiver<usize>,
    task: JoinHandle<()>,
}

/// No call to a running member fails, and each member gets each topic message and each rumor while it runs.
pub(crate) fn check(programs: &Programs, setup: Setup) -> Outcome {
    let folder = tempdir()?;
    let mut members: Vec<Member> = Vec::new();
    for name in ["a", "b", "c"] {
        let seed = members.first().map(|first| &first.node);
        let node = start_released(programs, setup, &folder.path().join(name), seed)?;
        members.push(Member::attach(node, &members, "joined")?);
    }

    let runtime = Runtime::new()?;
    let targets = watch::Sender::new(Vec::new());
    let seed = &members[0].node.addr;
    let observer = runtime.block_on(start_current(setup, seed))?;
    let subscription = observer.topic(NAME)?.subscribe();
    let mut workers = Vec::new();
    for compression in [Compression::Off, Compression::Lz4] {
        let node = runtime.block_on(start_current(setup, seed))?;
        workers.push(Worker::start(&runtime, node, compression, targets.subscribe()));
    }
    for member in &mut members {
        runtime.block_on(member.take_load(&workers, &targets))?;
    }
    exchange(&members, "released")?;

    // Each member is replaced twice: all are upgraded, and then all are rolled back.
    for step in 0..2 * members.len() {
        runtime.block_on(wait_for_rounds(&mut workers, ROUNDS_PER_STEP))?;
        let member = members.remove(0);
        let id: NodeId = member.node.id.parse()?;
        targets.send_modify(|targets| targets.retain(|target| *target != id));
        // The round that is under way may still call it.
        runtime.block_on(wait_for_rounds(&mut workers, 1))?;
        member.check_arrivals(&workers)?;

        drop((member.handler, member.printer));
        let node = member.node.joining(&members[0].node).replace()?;
        let mut member = Member::attach(node, &members, "returned")?;
        runtime.block_on(member.take_load(&workers, &targets))?;
        members.push(member);
        exchange(&members, &format!("step {step}"))?;
    }

    runtime.block_on(wait_for_rounds(&mut workers, ROUNDS_PER_STEP))?;
    for member in &members {
        assert_eq!(member.node.version, Released);
        member.check_arrivals(&workers)?;
    }
    runtime.block_on(check_subscription(subscription, &workers))?;
    assert!(workers.iter().all(|worker| !worker.task.is_finished()), "a call has failed");
    Ok(())
}

impl Member {
    /// Starts the commands of a node, once the `others` have reported this `event` of it and it knows them.
    fn attach(node: Node, others: &[Self], event: &str) -> Outcome<Self> {
        for other in others {
            other.node.wait_for(event, &node.id)?;
            node.wait_for("joined", &other.node.id)?;
        }
        let handle = ["handle", "--admin", &node.admin, NAME, "--from", "any", "--", "cat"];
        let handler = node.own_command(&handle)?;
        let printer = node.command(&["events", "--topic", NAME, "--json"])?;
        printer.wait_for(&json!({ "event": "node" }))?;
        Ok(Self { node, handler, printer, first_rounds: Vec::new() })
    }

    /// Waits until the workers know the member and its handler has connected. From then on, nothing may be lost.
    async fn take_load(
        &mut self,
        workers: &[Worker],
        targets: &watch::Sender<Vec<NodeId>>,
    ) -> Outcome {
        let id = self.node.id.parse()?;
        let mut ticks = interval(ROUND_INTERVAL);
        for worker in workers {
            let calls = async {
                while worker.node.call_bytes(id, NAME, text(0)).await.is_err() {
                    ticks.tick().await;
                }
            };
            timeout(DEADLINE, calls).await?;
        }
        targets.send_modify(|targets| targets.push(id));
        self.first_rounds = workers.iter().map(|worker| worker.rounds() + 1).collect();
        Ok(())
    }

    /// Waits for the messages of all rounds that are over. Those of the topic have to be in order.
    fn check_arrivals(&self, workers: &[Worker]) -> Outcome {
        let due = workers.iter().zip(&self.first_rounds);
        let due: Vec<_> = due.map(|(it, first)| (it.node.id(), *first..it.rounds())).collect();
        // Round by round, since each search passes the lines that are not taken yet.
        for round in 0..due.iter().map(|(_, rounds)| rounds.end).max().unwrap_or(0) {
            for (origin, rounds) in due.iter().filter(|(_, rounds)| rounds.contains(&round)) {
                let origin = origin.to_string();
                let is_due = |line: &str| round_in(line).filter(|round| *round >= rounds.start);
                let of_origin = |line: &str| is_due(line).filter(|_| line.contains(&origin));
                assert_eq!(self.printer.wait_for_line(&label(round), of_origin)?, round);
                let rumor = label(round);
                let is_it = |line: &str| line.contains(&origin) && line.contains(&rumor);
                self.node.process.wait_for_line(&rumor, |line| is_it(line).then_some(()))?;
            }
        }
        check_nothing_is_malformed(&self.node, "rumormill_")
    }
}

impl Worker {
    fn start(
        runtime: &Runtime,
        node: rumormill::Node,
        compression: Compression,
        targets: watch::Receiver<Vec<NodeId>>,
    ) -> Self {
        node.protocols().set_compression(NAME, compression);
        let topic = node.topic(NAME).expect("the name is valid").compression(compression);
        let (counter, rounds) = watch::channel(0);
        let caller = node.clone();
        let task = runtime.spawn(async move {
            let mut ticks = interval(ROUND_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            for round in 0.. {
                let targets = targets.borrow().clone();
                topic.publish(text(round)).await.expect("the node runs");
                caller.broadcast(label(round)).await.expect("the node runs");
                for to in targets {
                    let reply = caller.call_bytes(to, NAME, text(round)).timeout(DEADLINE).await;
                    assert!(reply.expect("no call fails") == text(round));
                }
                ticks.tick().await;
                counter.send_replace(round + 1);
            }
        });
        Self { node, rounds, task }
    }

    /// Returns the number of rounds that are over.
    fn rounds(&self) -> usize {
        *self.rounds.borrow()
    }
}

fn start_released(
    programs: &Programs,
    setup: Setup,
    key: &Path,
    seed: Option<&Node>,
) -> Outcome<Node> {
    Process::start(programs.path(Released), &["keygen", path_text(key)?])?.finish()?;
    let admin = key.with_extension("admin");
    let signing = format!("endpoint.signing={}", setup.signing);
    let mut arguments = vec!["--cluster", "mixed", "--open", "--preset", "local"];
    arguments.extend(["--identity", path_text(key)?, "--admin", path_text(&admin)?]);
    arguments.extend(["--set", &signing, "--set", "leave.deadline=1m"]);
    arguments.extend(setup.listen.iter().flat_map(|addr| ["--listen", addr]));
    arguments.extend(seed.iter().flat_map(|seed| ["--join", &seed.addr]));
    Node::start(programs, Released, &admin, &arguments)
}

async fn start_current(setup: Setup, seed: &str) -> Outcome<rumormill::Node> {
    let mut builder = rumormill::Node::builder("mixed", Admission::Open)
        .preset(Preset::Local)
        .set("endpoint.signing", setup.signing);
    for addr in setup.listen {
        builder = builder.listen(*addr);
    }
    let node = builder.join(seed).start().await?;
    timeout(DEADLINE, node.synced()).await?;
    Ok(node)
}

/// Each program sends a call, a topic message and a rumor to the others, so that each version is a sender, too.
fn exchange(members: &[Member], text: &str) -> Outcome {
    for Member { node: from, .. } in members {
        from.ask(&["broadcast", text])?;
        from.ask(&["broadcast", "--topic", NAME, text])?;
        for to in members.iter().filter(|to| to.node.id != from.id) {
            assert_eq!(from.ask(&["call", &to.node.id, NAME, text, "--deadline", "1m"])?, text);
            let is_it = |line: &str| (line.contains(&from.id) && line.contains(text)).then_some(());
            to.printer.wait_for_line(text, is_it)?;
            to.node.process.wait_for_line(text, is_it)?;
        }
    }
    Ok(())
}

async fn wait_for_rounds(workers: &mut [Worker], count: usize) -> Outcome {
    for worker in workers {
        let goal = worker.rounds() + count;
        timeout(DEADLINE, worker.rounds.wait_for(|rounds| *rounds >= goal)).await??;
    }
    Ok(())
}

/// A subscriber that has run all the time has each message of the workers, in order and without a gap.
async fn check_subscription(mut events: Subscription, workers: &[Worker]) -> Outcome {
    let published: Vec<_> = workers.iter().map(Worker::rounds).collect();
    let mut received = vec![0; workers.len()];
    while received.iter().zip(&published).any(|(received, published)| received < published) {
        let event = timeout(DEADLINE, events.recv()).await?;
        let Some(TopicEvent::Message(message)) = event else {
            return Err(format!("{event:?}").into());
        };
        if let Some(index) = workers.iter().position(|it| it.node.id() == message.origin) {
            let round = received[index];
            assert!(message.value == text(round), "message {round} is missing");
            received[index] += 1;
        }
    }
    Ok(())
}

fn label(round: usize) -> String {
    format!("round-{round},")
}

/// It compresses well, and exceeds a packet otherwise.
fn text(round: usize) -> String {
    label(round).repeat(500)
}

fn round_in(line: &str) -> Option<usize> {
    line.split_once("round-")?.1.split_once(',')?.0.parse().ok()
}

const NAME: &str = "echo/1";
const ROUND_INTERVAL: Duration = Duration::from_millis(50);
/// The rounds of each worker between two replacements.
const ROUNDS_PER_STEP: usize = 5;
