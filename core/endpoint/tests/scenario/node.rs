//! A simulated node: its endpoint, and the tasks that use it.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use rumormill_endpoint::{Admission, Class, Clock, Config, Endpoint, Inbox, Inboxes};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AnyTransport, Context, Factory, NodeId};
use rumormill_transport_conformance::{Faults, Faulty};
use rumormill_transport_mem::{Mem, Network, Settings};
use tokio::{task::JoinSet, time::Instant};

use crate::scenario::checker::{Checker, Label, NodeRun};

/// A node, from one start to the next.
pub(crate) struct Node {
    pub(crate) run: NodeRun,
    pub(crate) endpoint: Arc<Endpoint>,
    faulty: Faulty<Mem>,
    /// The number of messages sent so far, by receiver and class.
    sent: [[u8; 3]; 5],
    receiving: JoinSet<()>,
    requests: JoinSet<()>,
    checker: Checker,
}

/// The in-memory transport, with the faults of its context.
const FACTORY: Factory = Factory {
    provider: "a scenario",
    build: |context| {
        let faulty = context.extensions.get::<Faulty<Mem>>().expect("there are faults");
        Ok(AnyTransport::new(faulty.clone()))
    },
    ..rumormill_transport_mem::FACTORY
};

pub(crate) fn host(node: u8) -> String {
    format!("n{node}")
}

fn key(node: u8) -> SecretKey {
    SecretKey::from_bytes(&[node + 1; 32])
}

pub(crate) fn id(node: u8) -> NodeId {
    key(node).node()
}

impl Node {
    pub(crate) async fn start(
        run: NodeRun,
        at: &Addr,
        network: &Network,
        faults: Faults,
        checker: &Checker,
    ) -> Self {
        let settings = Settings { host: host(run.node), ..Settings::default() };
        let faulty = Faulty::new(Mem::new(network.clone(), settings), faults);
        let registry = Registry::of([FACTORY]).expect("one scheme");
        let mut context = Context::default();
        context.extensions.insert(faulty.clone());
        registry.configure("mem", context).expect("nothing is built");
        let config = Config {
            clock: Clock::at(0),
            seed: Some(faults.seed),
            ..Config::new("scenario", Admission::Open)
        };
        let (endpoint, inboxes) =
            Endpoint::start(Arc::new(registry), key(run.node), config).expect("a good config");
        listen(&endpoint, at).await;
        let endpoint = Arc::new(endpoint);
        let receiving = receive(run, at, &endpoint, inboxes, checker);
        let requests = JoinSet::new();
        Self {
            run,
            endpoint,
            faulty,
            sent: [[0; 3]; 5],
            receiving,
            requests,
            checker: checker.clone(),
        }
    }

    fn label(&mut self, to: u8, class: Class) -> Label {
        let count = &mut self.sent[usize::from(to)][class as usize];
        *count += 1;
        let label = Label { from: self.run, to, class, number: *count };
        self.checker.will_send(label);
        label
    }

    pub(crate) fn send(&mut self, to: u8, class: Class) {
        let label = self.label(to, class);
        let outcome = self.endpoint.send(id(to), class, label.bytes());
        self.checker.note(format!("{label:?} sent: {outcome:?}"));
        self.checker.was_sent(self.run, class, outcome);
    }

    /// Sends a request in a task of its own, which a stop may cancel.
    pub(crate) fn request(&mut self, to: u8, deadline: Duration) {
        let (label, endpoint) = (self.label(to, Class::Bulk), self.endpoint.clone());
        let checker = self.checker.clone();
        // Whether `request` has queued the message is only known from its result, and the task may
        // be cancelled before.
        let is_known = endpoint.peers().iter().any(|peer| peer.node == id(to));
        if !is_known {
            return;
        }
        self.requests.spawn(async move {
            let since = Instant::now();
            checker.was_sent(label.from, Class::Bulk, Ok(()));
            let outcome = endpoint.request(id(to), label.bytes(), deadline).await;
            checker.request_done(label, since, deadline, outcome.as_deref().map_err(|why| *why));
        });
    }

    /// Sends requests until one gets its reply.
    pub(crate) async fn reach(&mut self, to: u8) {
        for _ in 0..20 {
            let replies = self.checker.answered();
            self.request(to, Duration::from_secs(10));
            while self.requests.join_next().await.is_some() {}
            if replies < self.checker.answered() {
                return;
            }
        }
        panic!("{:?} does not reach {to} any more", self.run);
    }

    /// Closes the endpoint, and checks that it keeps the deadline.
    pub(crate) async fn stop(mut self, deadline: Duration) {
        self.requests.shutdown().await;
        let endpoint = Arc::try_unwrap(self.endpoint);
        let Ok(endpoint) = endpoint else { panic!("the endpoint is held elsewhere") };
        let since = Instant::now();
        let report = endpoint.close(deadline).await;
        assert!(since.elapsed() <= deadline + Duration::from_millis(2), "{:?}", since.elapsed());
        while self.receiving.join_next().await.is_some_and(|joined| joined.is_ok()) {}
        self.checker.ended(self.run, &report);
        self.checker.count_faults(self.faulty.tally());
    }

    /// Drops the endpoint, as a crash would.
    pub(crate) async fn vanish(mut self) {
        self.requests.shutdown().await;
        drop(self.endpoint);
        while self.receiving.join_next().await.is_some_and(|joined| joined.is_ok()) {}
        self.checker.count_faults(self.faulty.tally());
    }
}

/// Listens as soon as the previous listener is closed.
async fn listen(endpoint: &Endpoint, at: &Addr) {
    for _ in 0..100 {
        if endpoint.listen(at).await.is_ok() {
            return;
        }
        tokio::task::yield_now().await;
    }
    panic!("{at} is in use");
}

fn receive(
    run: NodeRun,
    at: &Addr,
    endpoint: &Arc<Endpoint>,
    inboxes: Inboxes,
    checker: &Checker,
) -> JoinSet<()> {
    let Inboxes { control, gossip, bulk } = inboxes;
    let mut tasks = JoinSet::new();
    for (class, inbox) in [(Class::Control, control), (Class::Gossip, gossip), (Class::Bulk, bulk)]
    {
        let receiver = (run, at.clone());
        tasks.spawn(read_inbox(receiver, class, inbox, Arc::downgrade(endpoint), checker.clone()));
    }
    tasks
}

async fn read_inbox(
    (run, at): (NodeRun, Addr),
    class: Class,
    mut inbox: Inbox,
    endpoint: Weak<Endpoint>,
    checker: Checker,
) {
    while let Some(message) = inbox.recv().await {
        let from = Label::read(&message.bytes).from.node;
        assert_eq!(message.from, id(from), "the sender is who the message says");
        // An accepted conn has the delivery of the listener, and a number in its remote address.
        let is_accepted = message.via.rest().contains(':');
        let listener = if is_accepted { &at } else { &*message.via };
        let is_stream = !listener.to_string().contains("delivery=datagram");
        checker.arrived(run, class, &message, is_stream);
        if message.is_request()
            && let Some(endpoint) = endpoint.upgrade()
        {
            let outcome = endpoint.reply(&message, message.bytes.clone());
            checker.was_sent(run, Class::Bulk, outcome);
        }
    }
}
