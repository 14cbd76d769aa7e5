//! A member of a version without relays.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rand::{SeedableRng, rngs::StdRng};
use rumormill_endpoint::{
    Admission, Class, Clock, Config as EndpointConfig, DialPolicy, Endpoint, Features, Inboxes,
};
use rumormill_gossip::{
    Config, Input, Output, Profile, Start, Swim, Time, Via, pack, pack_features, unpack,
};
use rumormill_identity::SecretKey;
use rumormill_transport_mem::Network;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::relay::node::{Node, host};

/// A member of a version without relays: it passes all messages to its state machine.
pub(crate) struct ReleasedNode {
    malformed: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

impl ReleasedNode {
    /// Starts a member that joins the cluster of `first`.
    pub(crate) async fn start(network: &Network, number: u8, first: &Node) -> Self {
        let (registry, addr) = host(network, number);
        let reach = DialPolicy { local: true, ..DialPolicy::default() };
        let config = EndpointConfig { reach, ..EndpointConfig::new("relay", Admission::Open) };
        let key = SecretKey::from_bytes(&[number; 32]);
        let (endpoint, inboxes) =
            Endpoint::start(registry, key.clone(), config).expect("good settings");
        let addr = endpoint.listen(&addr.parse().expect("an address")).await.expect("listening");
        let clock = endpoint.clock();
        let addresses = pack(&addr).into_iter().chain([pack_features(Features::NONE)]);
        let start = Start {
            cluster: "relay".into(),
            session: endpoint.session(),
            epoch: clock.millis(),
            profile: Profile { addresses: addresses.collect(), ..Profile::default() },
        };
        let mut rng = StdRng::seed_from_u64(u64::from(number));
        let mut swim =
            Swim::new(Config::local(), key, start, now(&clock), &mut rng).expect("a good profile");
        let node = endpoint.connect(&first.addr).await.expect("it is there");
        swim.handle(now(&clock), Input::Contact(node), &mut rng);
        let malformed = Arc::<AtomicU64>::default();
        let mut task = JoinSet::new();
        task.spawn(run(endpoint, inboxes, swim, rng, malformed.clone()));
        Self { malformed, _task: task }
    }

    /// Returns how many messages it could not read.
    pub(crate) fn malformed(&self) -> u64 {
        self.malformed.load(Relaxed)
    }
}

async fn run(
    endpoint: Endpoint,
    mut inboxes: Inboxes,
    mut swim: Swim<SecretKey>,
    mut rng: StdRng,
    malformed: Arc<AtomicU64>,
) {
    let clock = endpoint.clock();
    loop {
        while let Some(output) = swim.poll() {
            carry_out(&endpoint, output);
        }
        malformed.store(swim.counters().malformed, Relaxed);
        let wait = swim.deadline().map_or(Duration::MAX, |due| due.since(now(&clock)));
        let message = tokio::select! {
            biased;
            () = sleep_until(Instant::now() + wait.min(Duration::from_secs(1))) => None,
            message = inboxes.control.recv() => message,
            message = inboxes.gossip.recv() => message,
        };
        match message {
            Some(message) => {
                let input = Input::Received { from: message.from, bytes: message.bytes };
                swim.handle(now(&clock), input, &mut rng);
            }
            None => swim.wake(now(&clock), &mut rng),
        }
    }
}

fn carry_out(endpoint: &Endpoint, output: Output) {
    match output {
        // What is not sent is repeated.
        Output::Send { to, via: Via::Packet, bytes } => {
            endpoint.send(to, Class::Control, bytes).unwrap_or_default();
        }
        Output::Send { to, bytes, .. } => {
            endpoint.send_over_stream(to, Class::Gossip, bytes).unwrap_or_default();
        }
        Output::Learn { node, addresses, .. } => {
            let addresses = addresses.iter().filter_map(|bytes| unpack(bytes).ok()).collect();
            endpoint.set_advertised_addrs(node, addresses).expect("there is room");
        }
        _ => (),
    }
}

fn now(clock: &Clock) -> Time {
    Time(Duration::from_nanos(clock.nanos()))
}
