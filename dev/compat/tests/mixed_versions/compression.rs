//! Compression is turned on node by node under load, beside released nodes and programs that cannot compress.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::{
    Admission, Compression, NodeBuilder, NodeId, Preset, Protocol, TopicEvent, gossip::Subscription,
};
use serde_json::json;
use tempfile::tempdir;
use tokio::{
    runtime::Runtime,
    sync::watch,
    task::JoinHandle,
    time::{interval, timeout},
};

use super::{
    DEADLINE, Outcome,
    long_messages::check_nothing_is_malformed,
    node::Node,
    process::Process,
    programs::{
        Programs,
        Version::{Current, Released},
    },
};

/// A node in this process, which calls members and publishes in rounds.
struct Worker {
    node: rumormill::Node,
    is_compressing: Arc<AtomicBool>,
    is_stopped: Arc<AtomicBool>,
    rounds: watch::Receiver<usize>,
    task: JoinHandle<()>,
}

/// No call to a running member fails, and each subscriber gets each message. The program does not ask for the cargo
/// feature `compression`, so it stands for the nodes that were built without it.
pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let [released, current] = Node::pair(programs, folder.path())?;
    let listen = "tcp://127.0.0.1:0";
    let third =
        Node::create(programs, Current, &folder.path().join("third"), listen, Some(&current))?;
    let _handlers = [handle(&released)?, handle(&current)?];
    let third_handler = handle(&third)?;
    let printers = [subscribe(&released)?, subscribe(&current)?];

    let runtime = Runtime::new()?;
    let start =
        || runtime.block_on(builder().listen(listen).join(&current.addr).serve(echo()).start());
    let nodes = [start()?, start()?, start()?];
    let mut targets: Vec<_> = nodes.iter().map(rumormill::Node::id).collect();
    targets.extend([released.id.parse::<NodeId>()?, current.id.parse()?]);
    let third_id = third.id.parse()?;
    let mut subscriptions = Vec::new();
    for node in &nodes {
        for &to in targets.iter().chain([&third_id]) {
            runtime.block_on(wait_for_reply(node, to))?;
        }
        runtime.block_on(node.synced());
        subscriptions.push(node.topic(NAME)?.subscribe());
    }

    let mut workers = nodes.map(|node| Worker::start(&runtime, node, targets.clone(), third_id));
    for index in 0..workers.len() {
        runtime.block_on(wait_for_rounds(&mut workers))?;
        workers[index].node.protocols().set_compression(NAME, Compression::Lz4);
        workers[index].is_compressing.store(true, Relaxed);
    }
    runtime.block_on(wait_for_rounds(&mut workers))?;
    for caller in [&released, &current] {
        let server = targets[0].to_string();
        assert!(caller.ask(&["call", &server, NAME, &text(0), "--deadline", "1m"])? == text(0));
    }
    runtime.block_on(check_first_call_of_a_stranger(&released))?;

    drop(third_handler);
    let third = third.replace()?;
    assert_eq!(third.version, Released);
    let _handler = handle(&third)?;
    let late_printer = subscribe(&third)?;
    runtime.block_on(wait_for_reply(&workers[0].node, third_id))?;
    runtime.block_on(wait_for_rounds(&mut workers))?;

    let mut published = Vec::new();
    for worker in &mut workers {
        published.push((worker.node.id(), runtime.block_on(worker.stop())?));
    }
    for subscription in subscriptions {
        runtime.block_on(check_subscription(subscription, &published))?;
    }
    for printer in &printers {
        check_printer(printer, &published)?;
    }
    for (origin, count) in &published {
        let payload = json!({ "text": text(count - 1), "base64": null });
        late_printer.wait_for(&json!({ "origin": origin.to_string(), "payload": payload }))?;
    }
    [&released, &current, &third]
        .iter()
        .try_for_each(|node| check_nothing_is_malformed(node, "rumormill_"))
}

impl Worker {
    /// The member `restarted` is called, too, but its calls may fail.
    fn start(
        runtime: &Runtime,
        node: rumormill::Node,
        targets: Vec<NodeId>,
        restarted: NodeId,
    ) -> Self {
        let is_compressing = Arc::<AtomicBool>::default();
        let is_stopped = Arc::<AtomicBool>::default();
        let (counter, rounds) = watch::channel(0);
        let task = runtime.spawn({
            let node = node.clone();
            let is_compressing = is_compressing.clone();
            let is_stopped = is_stopped.clone();
            async move {
                for round in (0..).take_while(|_| !is_stopped.load(Relaxed)) {
                    let compression = if is_compressing.load(Relaxed) {
                        Compression::Lz4
                    } else {
                        Compression::Off
                    };
                    let topic =
                        node.topic(NAME).expect("the name is valid").compression(compression);
                    topic.publish(text(round)).await.expect("the node runs");
                    tokio::spawn(node.call_bytes(restarted, NAME, text(round)).into_future());
                    for &to in &targets {
                        let reply = node.call_bytes(to, NAME, text(round)).timeout(DEADLINE).await;
                        assert!(reply.expect("no call fails") == text(round));
                    }
                    counter.send_replace(round + 1);
                }
            }
        });
        Self { node, is_compressing, is_stopped, rounds, task }
    }

    /// Returns the number of messages that it has published.
    async fn stop(&mut self) -> Outcome<usize> {
        self.is_stopped.store(true, Relaxed);
        timeout(DEADLINE, &mut self.task).await??;
        Ok(*self.rounds.borrow())
    }
}

fn builder() -> NodeBuilder {
    rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local)
}

fn echo() -> Protocol {
    Protocol::bytes(NAME, (), async |(), _, request| Ok(request))
}

fn handle(node: &Node) -> Outcome<Process> {
    node.own_command(&["handle", "--admin", &node.admin, NAME, "--from", "any", "--", "cat"])
}

fn subscribe(node: &Node) -> Outcome<Process> {
    let printer = node.command(&["events", "--topic", NAME, "--json"])?;
    printer.wait_for(&json!({ "event": "node" }))?;
    Ok(printer)
}

fn text(round: usize) -> String {
    format!("round-{round},").repeat(500)
}

/// Waits until a member is known, and its handler has connected.
async fn wait_for_reply(node: &rumormill::Node, to: NodeId) -> Outcome {
    let mut ticks = interval(Duration::from_millis(50));
    let calls = async {
        while node.call_bytes(to, NAME, text(0)).await.is_err() {
            ticks.tick().await;
        }
    };
    Ok(timeout(DEADLINE, calls).await?)
}

async fn wait_for_rounds(workers: &mut [Worker]) -> Outcome {
    for worker in workers {
        let goal = *worker.rounds.borrow() + ROUNDS_PER_STEP;
        timeout(DEADLINE, worker.rounds.wait_for(|rounds| *rounds >= goal)).await??;
    }
    Ok(())
}

/// A caller that does not know the version yet compresses its request, like one that has missed a rollback.
async fn check_first_call_of_a_stranger(server: &Node) -> Outcome {
    let stranger = builder().start().await?;
    stranger.protocols().set_compression(NAME, Compression::Lz4);
    let id = server.id.parse()?;
    stranger.endpoint().set_peer_addrs(id, vec![server.addr.parse()?])?;
    let call = stranger.call_bytes(id, NAME, text(0)).metadata("k", "v");
    assert!(call.timeout(DEADLINE).await? == text(0));
    Ok(())
}

async fn check_subscription(mut events: Subscription, published: &[(NodeId, usize)]) -> Outcome {
    let mut received: Vec<_> = published.iter().map(|(origin, _)| (*origin, 0)).collect();
    while received != published {
        let event = timeout(DEADLINE, events.recv()).await?;
        let Some(TopicEvent::Message(message)) = event else {
            return Err(format!("{event:?}").into());
        };
        let of_origin = received.iter_mut().find(|(origin, _)| *origin == message.origin);
        let (_, count) = of_origin.ok_or("another node has published")?;
        assert!(message.value == text(*count), "message {count} is missing");
        *count += 1;
    }
    Ok(())
}

fn check_printer(printer: &Process, published: &[(NodeId, usize)]) -> Outcome {
    for (origin, count) in published {
        let origin = origin.to_string();
        for round in 0..*count {
            let line = printer
                .wait_for_line(&origin, |line| line.contains(&origin).then(|| line.to_owned()))?;
            assert!(line.contains(&text(round)), "message {round} is missing");
        }
    }
    Ok(())
}

const NAME: &str = "echo/1";
/// The rounds of each worker between two steps of the update.
const ROUNDS_PER_STEP: usize = 5;
