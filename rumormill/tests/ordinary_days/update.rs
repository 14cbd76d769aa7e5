//! A rolling update of further nodes, the pods, as an orchestrator does it.

use std::{sync::Arc, time::Duration};

use rumormill::{
    Node, NodeBuilder, Owners, Placement, Readiness, Topic, TopicEvent, identity::SecretKey,
};
use tokio::{
    sync::mpsc::{Sender, channel},
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    MS, RECOVERY_TIMEOUT, SECOND,
    day::{Day, Trouble},
    hosts::Hosts,
    pause,
    work::Kind,
};

#[derive(Debug)]
pub(super) struct Update {
    /// What happens to each pod.
    pub(super) steps: Vec<Step>,
    /// How many steps are under way at most, and the time between their beginnings.
    pub(super) at_once: usize,
    pub(super) apart: Duration,
    /// The time between the two processes of a restart.
    pub(super) downtime: Duration,
    /// How long a pod is `Starting` after its join, unless it is ready at once.
    pub(super) warm_up: Option<Duration>,
    /// What happens meanwhile to the caller, the seed or another member.
    pub(super) trouble: Option<Trouble>,
    pub(super) trouble_delay: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// A pod starts on another host, and then the old one leaves.
    Replace,
    Restart,
    RestartWithNewKey,
    /// As the first node of a cluster does. The members have to find it.
    RestartWithoutSeeds,
}

struct Pod {
    node: Node,
    owners: Owners,
    /// Its calls and its subscription.
    tasks: JoinSet<()>,
}

/// What the callers and the subscribers of an update share.
struct Checker {
    start: Instant,
    round_trip: Duration,
    /// How long a member is paused.
    paused: Duration,
    placement: Placement,
    warm_up: Option<Duration>,
    violations: Sender<String>,
}

impl Update {
    /// Starts the pods, and updates them under calls and topic messages. Returns the violations.
    pub(super) async fn run(&self, day: &Day, hosts: &mut Hosts) -> Vec<String> {
        let (violations, mut found) = channel(MAX_VIOLATIONS);
        let placement = Placement::new("sessions").partitions(256).replicas(day.replicas);
        let checker = Arc::new(Checker {
            start: Instant::now(),
            round_trip: day.round_trip,
            paused: match self.trouble {
                Some(Trouble::Pauses { count, each, .. }) => each * count,
                _ => Duration::ZERO,
            },
            placement: placement.among("role=pod".parse().unwrap()),
            warm_up: self.warm_up,
            violations,
        });
        let services = hosts.services();
        let seeds = services[0].node.addresses();
        let key = |number: usize| SecretKey::from_bytes(&[u8::MAX - number as u8; 32]);
        let builder = |number: usize| hosts.builder(&format!("pod{number}")).tag("role", "pod");

        let mut load = JoinSet::new();
        load.spawn(checker.clone().publish(services[1].node.topic(TOPIC).unwrap()));
        let mut old = Vec::new();
        for number in 0..self.steps.len() {
            let builder = builder(number).identity(key(number)).join_all(&seeds);
            old.push(Pod::start(builder, &checker).await);
        }
        let owners = services[1].node.owners(checker.placement.clone());
        pause(RECOVERY_TIMEOUT).await;
        load.spawn(checker.clone().call(owners.clone(), 40 * MS));

        let successor = |(number, step)| match step {
            Step::Replace => builder(self.steps.len() + number).join_all(&seeds),
            Step::Restart => builder(number).identity(key(number)).join_all(&seeds),
            Step::RestartWithNewKey => builder(number).join_all(&seeds),
            Step::RestartWithoutSeeds => builder(number).identity(key(number)),
        };
        let successors = self.steps.iter().copied().enumerate().map(successor).collect();
        let trouble = async {
            if let Some(trouble) = self.trouble {
                pause(self.trouble_delay).await;
                hosts.cause(trouble).await;
            }
        };
        let (new, ()) = tokio::join!(biased; self.roll(old, successors, &checker), trouble);

        pause(RECOVERY_TIMEOUT).await;
        let mut ids: Vec<_> = new.iter().map(|pod| pod.node.id()).collect();
        ids.sort();
        let mut tables = new.iter().map(|pod| &pod.owners).chain([&owners]);
        if tables.any(|table| !table.current().members().eq(ids.iter().copied())) {
            checker.report("a node has other owners than the new pods");
        }
        std::iter::from_fn(|| found.try_recv().ok()).collect()
    }

    /// Takes all steps, and returns the new pods.
    async fn roll(
        &self,
        old: Vec<Pod>,
        successors: Vec<NodeBuilder>,
        checker: &Arc<Checker>,
    ) -> Vec<Pod> {
        let mut running = JoinSet::new();
        let mut new = Vec::new();
        for ((pod, next), &step) in old.into_iter().zip(successors).zip(&self.steps) {
            if running.len() == self.at_once {
                new.push(running.join_next().await.unwrap().unwrap());
            }
            running.spawn(pod.update(step, self.downtime, next, checker.clone()));
            pause(self.apart).await;
        }
        new.extend(running.join_all().await);
        new
    }
}

impl Pod {
    /// Returns when the pod is a ready member, and has the owners.
    async fn start(builder: NodeBuilder, checker: &Arc<Checker>) -> Self {
        let began = Instant::now();
        let readiness = checker.warm_up.map_or(Readiness::Ready, |_| Readiness::Starting);
        let node = builder.readiness(readiness).start().await.unwrap();
        let owners = node.owners(checker.placement.clone());
        let mut tasks = JoinSet::new();
        tasks.spawn(checker.clone().subscribe(node.clone(), began));
        let members = node.wait_for_members(|members| !members.is_empty());
        timeout(60 * SECOND, members).await.unwrap();
        timeout(RECOVERY_TIMEOUT, node.synced()).await.unwrap();
        tasks.spawn(checker.clone().call(owners.clone(), 250 * MS));
        if let Some(time) = checker.warm_up {
            pause(time).await;
            node.state().set_readiness(Readiness::Ready).unwrap();
        }
        Self { node, owners, tasks }
    }

    async fn update(
        self,
        step: Step,
        downtime: Duration,
        next: NodeBuilder,
        checker: Arc<Checker>,
    ) -> Self {
        if step == Step::Replace {
            let new = Self::start(next, &checker).await;
            self.leave().await;
            return new;
        }
        self.leave().await;
        pause(downtime).await;
        Self::start(next, &checker).await
    }

    async fn leave(mut self) {
        self.tasks.shutdown().await;
        self.node.leave().await;
    }
}

impl Checker {
    /// Calls the owners. The timeout allows for a dial and the pauses, and not for a wait until keys have moved.
    async fn call(self: Arc<Self>, owners: Owners, interval: Duration) {
        // A pod that starts alone and is not ready has none at first.
        owners.wait_for(|table| table.members().len() > 0).await;
        let mut calls = JoinSet::new();
        for key in 0..u32::MAX {
            let call = owners.call_bytes(key.to_be_bytes(), Kind::Owners.name(), [0; 8]);
            calls.spawn(call.timeout(500 * MS + 10 * self.round_trip + self.paused).into_future());
            pause(interval).await;
            while let Some(outcome) = calls.try_join_next() {
                if let Err(error) = outcome.unwrap() {
                    self.report(&format!("a call has failed: {error}"));
                }
            }
        }
    }

    /// Publishes the numbers of the intervals since the start.
    async fn publish(self: Arc<Self>, topic: Topic) {
        for number in 0..u32::MAX {
            pause((PUBLISH_INTERVAL * number).saturating_sub(self.start.elapsed())).await;
            topic.publish(number.to_string()).await.unwrap();
        }
    }

    /// Checks that a process gets the new messages in their order, no gap, and none from before it `began`.
    async fn subscribe(self: Arc<Self>, node: Node, began: Instant) {
        let mut events = node.topic(TOPIC).unwrap().subscribe();
        node.wait_for_members(|members| !members.is_empty()).await;
        let mut next = None;
        let violation = loop {
            let number: u32 = match timeout(RECOVERY_TIMEOUT / 2, events.recv()).await {
                Ok(Some(TopicEvent::Message(message))) => {
                    str::from_utf8(&message.value).unwrap().parse().unwrap()
                }
                other => break format!("{other:?}"),
            };
            let age = began - (self.start + PUBLISH_INTERVAL * number);
            // One that was on its way is no replay.
            if age > self.round_trip + self.paused + PUBLISH_INTERVAL {
                break format!("a message from {age:?} before its start");
            }
            if let Some(expected) = next.replace(number + 1).filter(|next| *next != number) {
                break format!("message {number} instead of {expected}");
            }
        };
        self.report(&format!("the subscriber at {} got {violation}", node.addresses()[0]));
    }

    fn report(&self, violation: &str) {
        _ = self.violations.try_send(format!("after {:?}, {violation}", self.start.elapsed()));
    }
}

const TOPIC: &str = "ticks";
const PUBLISH_INTERVAL: Duration = Duration::from_millis(300);
/// Further ones are dropped.
const MAX_VIOLATIONS: usize = 8;
