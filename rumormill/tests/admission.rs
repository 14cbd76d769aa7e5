//! The admission of whole nodes over the life of a cluster, in virtual time.
#![cfg(all(feature = "mem", feature = "node", feature = "testing"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod clients;
mod invitations;
mod issuers;
mod joining;
mod moves;
mod years;

mod lifetimes;
mod model;
mod new_key;
mod removals;
mod restores;

use std::{
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::Duration,
};

use rumormill::{
    Admission, Node, NodeBuilder, Preset, Registry, RumorEvent, Secret, Setup, SetupError,
    endpoint::{Clock, Ticket},
    identity::SecretKey,
    testing::{Link, Network},
    tickets::{Invitation, StateDir},
    transport::Context,
};
use rumormill_endpoint::seal::Cluster;
use rumormill_testkit::Wait;
use tempfile::TempDir;
use tokio::time::{Instant, sleep_until, timeout};

use crate::seeds::shifted;

/// Machines on a simulated network, each with a state directory, whose time of day can be set.
struct Machines {
    network: Network,
    folder: TempDir,
    clock: Clock,
    step: &'static AtomicI64,
    starts: AtomicI64,
}

impl Machines {
    fn new() -> Self {
        let (network, step) = (Network::new(shifted(7)), &*Box::leak(Box::default()));
        network.set_default_link(Link { latency: Duration::from_millis(1), ..Link::default() });
        let clock = Clock::monotonic().with_step(step);
        Self { network, folder: tempfile::tempdir().unwrap(), clock, step, starts: 0.into() }
    }

    fn dir(&self, host: &str) -> StateDir {
        StateDir::new(self.folder.path().join(host))
    }

    fn registry(&self, host: &str) -> Registry {
        let (registry, mut context) = (Registry::linked().unwrap(), Context::default());
        context.extensions.insert(self.network.clone());
        context.options.insert("host", host);
        registry.configure("mem", context).unwrap();
        registry
    }

    fn setup(host: &str) -> Setup {
        let mut setup = Setup::default();
        (setup.default_name, setup.preset) = (host.into(), Some(Preset::Local));
        setup.listen = vec![format!("mem://{host}:1").parse().unwrap()];
        setup
    }

    async fn init(&self, host: &str) -> Node {
        self.dir(host).init("c", &Self::setup(host)).unwrap();
        self.restart(host).await
    }

    async fn redeem(&self, host: &str, invitation: &Invitation) -> Result<(), SetupError> {
        self.dir(host).join(invitation, &Self::setup(host), self.registry(host)).await.map(drop)
    }

    async fn invited(&self, host: &str, by: &Node) -> Node {
        self.redeem(host, &by.operator().invite(HOUR).unwrap()).await.unwrap();
        self.restart(host).await
    }

    async fn restart(&self, host: &str) -> Node {
        self.start(host, NodeBuilder::from_state_dir(&self.dir(host))).await
    }

    /// Returns the builder of a node that joins the host `a`.
    fn builder(&self, host: &str, admission: Admission) -> NodeBuilder {
        let builder = Node::builder("c", admission).name(host).preset(Preset::Local);
        builder.state_dir(self.dir(host).path()).listen(format!("mem://{host}:1")).join("mem://a:1")
    }

    async fn start(&self, host: &str, builder: NodeBuilder) -> Node {
        let seed = self.starts.fetch_add(1, Relaxed).cast_unsigned();
        let builder = builder.registry(self.registry(host)).simulated(shifted(seed), self.clock);
        Box::pin(builder.start()).await.unwrap()
    }

    fn cut(&self, side: &[&str], others: &[&str]) {
        side.iter().for_each(|one| {
            others.iter().for_each(|other| self.network.partition_both(one, other))
        });
    }

    fn heal(&self, side: &[&str], others: &[&str]) {
        for (one, other) in side.iter().flat_map(|one| others.iter().map(move |other| (one, other)))
        {
            self.network.heal(one, other);
            self.network.heal(other, one);
        }
    }

    /// Sets all clocks forward, and lets the nodes notice it.
    async fn pass_days(&self, days: i64) {
        self.step.fetch_add(days * 86_400, Relaxed);
        pause(6).await;
    }
}

async fn pause(seconds: u64) {
    sleep_until(Instant::now() + Duration::from_secs(seconds)).await;
}

const WAIT: Wait = Wait::within(Duration::from_secs(300)).every(Duration::from_millis(50));

/// Waits until these nodes are ready, and are each other's only live members.
async fn converged(nodes: &[&Node]) {
    let sees_all = |node: &&Node| {
        let live = node.gossip().live_members();
        let is_seen =
            |other: &&Node| other.id() == node.id() || live.iter().any(|it| it.node == other.id());
        node.operator().is_ready() && live.len() + 1 == nodes.len() && nodes.iter().all(is_seen)
    };
    WAIT.until(|| nodes.iter().all(sees_all)).await;
}

fn lists(node: &Node, member: &Node) -> bool {
    node.gossip().members().iter().any(|it| it.node == member.id())
}

/// Whether a broadcast of one node is delivered at another.
async fn is_heard(from: &Node, at: &Node) -> bool {
    let mut rumors = at.rumors();
    // A node that knows of its removal refuses.
    let Ok(id) = from.broadcast("hello").await else { return false };
    let heard = async {
        while !matches!(rumors.recv().await, Some(RumorEvent::Rumor(it)) if it.id() == id) {}
    };
    timeout(Duration::from_secs(10), heard).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_removal_reaches_a_member_that_was_away_and_survives_a_restart() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let (b, away) = (machines.invited("b", &a).await, machines.invited("away", &a).await);
    let out = machines.invited("out", &a).await;
    converged(&[&a, &b, &away, &out]).await;
    assert!(is_heard(&out, &b).await);
    away.crash().await;
    a.operator().remove(out.id()).await.unwrap();
    assert!(!lists(&a, &out));
    pause(1).await;
    assert!(!lists(&b, &out), "it takes less than a second");
    assert!(!is_heard(&out, &b).await && !is_heard(&a, &out).await);

    a.crash().await;
    let away = machines
        .start("away", NodeBuilder::from_state_dir(&machines.dir("away")).join("mem://b:1"))
        .await;
    converged(&[&b, &away]).await;
    let is_denied =
        |node: &Node| node.endpoint().admits(out.id(), &out.endpoint().ticket()).is_err();
    WAIT.until(|| is_denied(&away)).await;
    WAIT.until(|| !out.operator().is_ready()).await;

    b.crash().await;
    away.crash().await;
    assert!(is_denied(&machines.restart("b").await), "it knows without any other member");
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_is_not_heard_through_a_member_that_does_not_know() {
    let (machines, secret) = (Machines::new(), Secret::generate());
    let start =
        async |host| machines.start(host, machines.builder(host, secret.clone().into())).await;
    let (a, stale, out) = (start("a").await, start("stale").await, start("out").await);
    converged(&[&a, &stale, &out]).await;
    // As a node of version 0.2, it neither takes revocations nor asks for them.
    assert!(stale.protocols().stop_serving("rumormill/revocations/1"));
    pause(1).await;
    out.state().set("key", "before").unwrap();
    WAIT.until(|| a.state().of(out.id()).is_some_and(|it| it.get("key").is_some())).await;
    a.operator().remove(out.id()).await.unwrap();
    out.state().set("key", "after").unwrap();
    assert!(is_heard(&out, &stale).await && is_heard(&stale, &a).await);
    assert!(!is_heard(&out, &a).await && !lists(&a, &out));
    assert!(
        a.state().internals().known_state(out.id()).is_none()
            && a.state().view().get(out.id()).is_none()
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_secret_is_refused() {
    let machines = Machines::new();
    let start =
        async |host| machines.start(host, machines.builder(host, Secret::generate().into())).await;
    let (a, b) = (start("a").await, start("b").await);
    WAIT.until(|| b.operator().join_attempts().iter().any(|it| it.outcome.is_err())).await;
    assert!(a.gossip().members().is_empty() && !b.operator().is_ready());
}

#[tokio::test(start_paused = true)]
async fn nodes_whose_tickets_have_expired_are_not_ready() {
    let (machines, issuer) = (Machines::new(), SecretKey::generate());
    let not_after = machines.clock.unix_seconds() + 3600;
    let start = async |host| {
        let key = SecretKey::generate();
        let ticket = Ticket { node: key.node(), name: "".into(), not_after, serial: 1 };
        let identity = rumormill::config::Identity::from(key)
            .with_ticket(ticket.sign(&Cluster::named("c"), &issuer));
        machines
            .start(
                host,
                machines.builder(host, Admission::tickets([issuer.node()])).identity(identity),
            )
            .await
    };
    let (a, b) = (start("a").await, start("b").await);
    converged(&[&a, &b]).await;
    assert!(
        a.prometheus()
            .contains(&format!("\nrumormill_ticket_expiry_timestamp_seconds {not_after}\n"))
    );
    machines.pass_days(1).await;
    for _ in 0..60 {
        assert!(!a.operator().is_ready() && !b.operator().is_ready());
        pause(1).await;
    }
}

const HOUR: Duration = Duration::from_secs(3600);
