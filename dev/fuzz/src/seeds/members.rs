//! A cluster of three members, whose messages are seeds.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng};
use rumormill_gossip::{Config, Input, Output, Profile, Start, Swim, TestSigner, Time};
use rumormill_transport_api::NodeId;

use crate::{
    gossip::{CLUSTER, RECEIVER, SENDER, START},
    messages::join,
};

const OTHER: NodeId = NodeId([3; 32]);
/// The number of messages in an input.
const MESSAGES: usize = 24;

/// Returns what one member receives while others join, broadcast, change, fail, are forgotten and leave:
/// the first message of each kind by itself, and all of them in order.
pub(super) fn messages() -> Vec<(String, Vec<u8>)> {
    let mut cluster = Cluster::new([RECEIVER, SENDER, OTHER]);
    cluster.input(SENDER, Input::Contact(RECEIVER));
    cluster.input(OTHER, Input::Contact(SENDER));
    cluster.run(Duration::from_secs(5));
    for payload in [&b"rumor"[..], &[7; 2000]] {
        let (now, bytes) = (cluster.now, Bytes::copy_from_slice(payload));
        let sent = cluster.member(SENDER).broadcast(now, bytes);
        sent.expect("invariant: a member may broadcast two rumors at once");
        cluster.run(Duration::from_secs(2));
    }
    cluster.input(SENDER, Input::Described("metadata".into()));
    cluster.run(Duration::from_secs(2));
    cluster.members.remove(&OTHER);
    cluster.run(Duration::from_secs(40));
    let now = cluster.now;
    let forgotten = cluster.member(SENDER).forget(now, OTHER);
    forgotten.expect("invariant: the member has failed");
    cluster.run(Duration::from_secs(2));
    cluster.input(SENDER, Input::Leave(Duration::from_secs(5)));
    cluster.run(Duration::from_secs(1));
    inputs(&cluster.received)
}

fn inputs(received: &[Bytes]) -> Vec<(String, Vec<u8>)> {
    let mut first: BTreeMap<u8, &Bytes> = BTreeMap::new();
    for message in received {
        first.entry(message.get(1).copied().unwrap_or_default()).or_insert(message);
    }
    let kinds = first.iter().map(|(kind, message)| (format!("kind-{kind}"), join([&message[..]])));
    let chunks = received.chunks(MESSAGES).enumerate();
    let sequences = chunks.map(|(number, messages)| {
        (format!("sequence-{number}"), join(messages.iter().map(|message| &message[..])))
    });
    kinds.chain(sequences).collect()
}

struct Cluster {
    members: BTreeMap<NodeId, Swim<TestSigner>>,
    now: Time,
    rng: StdRng,
    /// What [`RECEIVER`] has received, in order.
    received: Vec<Bytes>,
}

impl Cluster {
    fn new(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let (mut rng, mut members) = (StdRng::seed_from_u64(1), BTreeMap::new());
        for node in nodes {
            let start = Start {
                cluster: CLUSTER.into(),
                session: 1,
                epoch: START.seconds() * 1000,
                profile: Profile { name: "a name".into(), ..Profile::default() },
            };
            let swim = Swim::new(Config::lan(), TestSigner(node), start, START, &mut rng);
            members.insert(node, swim.expect("invariant: a short name fits"));
        }
        Self { members, now: START, rng, received: Vec::new() }
    }

    fn member(&mut self, node: NodeId) -> &mut Swim<TestSigner> {
        self.members.get_mut(&node).expect("invariant: the member was added and has not failed")
    }

    fn input(&mut self, node: NodeId, input: Input) {
        if let Some(member) = self.members.get_mut(&node) {
            member.handle(self.now, input, &mut self.rng);
        }
    }

    /// Lets time pass, and delivers all messages at once.
    fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.deliver();
            self.now = self.now + Duration::from_millis(50);
            for member in self.members.values_mut() {
                if member.deadline().is_some_and(|due| due <= self.now) {
                    member.wake(self.now, &mut self.rng);
                }
            }
        }
        self.deliver();
    }

    fn deliver(&mut self) {
        let mut sent = VecDeque::new();
        loop {
            for (from, member) in &mut self.members {
                while let Some(output) = member.poll() {
                    if let Output::Send { to, bytes, .. } = output {
                        sent.push_back((*from, to, bytes));
                    }
                }
            }
            let Some((from, to, bytes)) = sent.pop_front() else { return };
            if to == RECEIVER {
                self.received.push(bytes.clone());
            }
            if let Some(member) = self.members.get_mut(&to) {
                member.handle(self.now, Input::Received { from, bytes }, &mut self.rng);
            }
        }
    }
}
