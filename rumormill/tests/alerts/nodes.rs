//! Routine and trouble in a cluster of whole nodes, in virtual time.

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use rumormill::{
    Admission, Node, NodeBuilder, Preset, Secret,
    config::Identity,
    discovery::{Candidate, Error, Source},
    endpoint::{Dropped, Rejected, Ticket},
    gossip::MemberStatus,
    identity::SecretKey,
    testing::{Cluster, Link, Transports},
};
use rumormill_endpoint::seal;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::recording::{Recording, SCRAPE_INTERVAL};
use crate::seeds::shifted;

/// Nodes that Prometheus scrapes, by their hosts.
struct Fleet {
    cluster: Cluster,
    admission: Admission,
    /// A target without a node is down.
    targets: BTreeMap<&'static str, Option<Node>>,
    /// Whether each node sends a request to each member in each second.
    is_busy: bool,
    tasks: JoinSet<()>,
    recording: Recording,
    next_scrape: Instant,
}

impl Fleet {
    async fn of(hosts: &[&'static str]) -> Self {
        let mut fleet = Self {
            cluster: Cluster::new(shifted(7)).with_transports(Transports::Both),
            admission: Secret::generate().into(),
            targets: BTreeMap::new(),
            is_busy: false,
            tasks: JoinSet::new(),
            recording: Recording::starting_at(0),
            next_scrape: Instant::now(),
        };
        let probe = fleet.builder("clock").start().await.unwrap();
        fleet.recording = Recording::starting_at(probe.clock().unix_seconds());
        for host in hosts {
            fleet.start(host, |builder| builder).await;
        }
        fleet
    }

    fn builder(&self, host: &str) -> NodeBuilder {
        self.cluster.builder(host, self.admission.clone()).unwrap().preset(Preset::Lan)
    }

    /// Starts a node that joins the running ones, and replies to requests.
    async fn start(
        &mut self,
        host: &'static str,
        configure: impl FnOnce(NodeBuilder) -> NodeBuilder,
    ) {
        let seed = self.targets.values().flatten().next().and_then(|node| node.addresses().pop());
        let builder = configure(self.builder(host).join_all(seed));
        self.add(host, builder).await;
    }

    async fn add(&mut self, host: &'static str, builder: NodeBuilder) {
        let (node, mut inbox) = Box::pin(builder.start_with_inbox()).await.unwrap();
        let weak = node.downgrade();
        self.tasks.spawn(async move {
            while let Some((message, node)) = inbox.recv().await.zip(weak.upgrade()) {
                node.reply(&message, "done").unwrap_or_default();
            }
        });
        self.targets.insert(host, Some(node));
    }

    fn node(&self, host: &str) -> &Node {
        self.targets[host].as_ref().unwrap()
    }

    async fn crash(&mut self, host: &'static str) {
        self.targets.insert(host, None).flatten().unwrap().crash().await;
    }

    async fn leave(&mut self, host: &'static str) {
        self.targets.insert(host, None).flatten().unwrap().leave().await;
    }

    /// Lets time pass, and scrapes when that is due.
    async fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            if self.next_scrape <= Instant::now() {
                self.next_scrape += SCRAPE_INTERVAL;
                let pages =
                    self.targets.iter().map(|(host, node)| (*host, node.as_ref().map(page)));
                self.recording.scrape(pages);
            }
            if self.is_busy {
                self.send_requests();
            }
            sleep_until(Instant::now() + SECOND).await;
        }
    }

    fn send_requests(&mut self) {
        for from in self.targets.values().flatten() {
            for to in from.gossip().live_members() {
                let from = from.clone();
                self.tasks.spawn(async move { drop(from.request(to.node, "work", SECOND).await) });
            }
        }
    }

    /// Lets time pass until each rule has had the time to fire, and checks that none has.
    async fn assert_quiet(mut self) {
        self.is_busy = false;
        self.pass(60).await;
        self.recording.hold(30);
        self.recording.assert_alerts(&[]);
    }
}

/// Returns what `/metrics` has. The process is that of all tests, so its metrics are left out.
fn page(node: &Node) -> String {
    let page = node.prometheus();
    let own =
        page.lines().filter(|line| !line.starts_with("process_") && !line.contains("_reload_"));
    let ready = format!("rumormill_ready {}", u8::from(node.operator().is_ready()));
    Vec::from_iter(own.chain([&*ready])).join("\n")
}

fn has_sample(node: &Node, sample: &str) -> bool {
    page(node).lines().any(|line| line == sample)
}

fn key(host: &str) -> SecretKey {
    SecretKey::from_bytes(&[host.as_bytes()[0]; 32])
}

#[tokio::test(start_paused = true)]
async fn restarts_under_load_raise_no_alert() {
    let mut fleet = Fleet::of(&[]).await;
    // The node a gets the full suspicion when it is killed, so messages to it are queued and dropped.
    let configure = |host: &'static str| {
        move |builder: NodeBuilder| {
            builder.identity(key(host)).set("gossip.crash_detection", host != "a")
        }
    };
    for host in ["a", "b", "c"] {
        fleet.start(host, configure(host)).await;
    }
    fleet.is_busy = true;
    fleet.pass(60).await;
    for (host, is_killed) in [("a", false), ("b", false), ("c", false), ("c", true), ("a", true)] {
        let id = fleet.node(host).id();
        if is_killed {
            fleet.crash(host).await;
        } else {
            fleet.leave(host).await;
        }
        fleet.pass(1).await;
        for node in fleet.targets.values().flatten() {
            node.send(id, "too late").unwrap_or_default();
        }
        fleet.pass(if host == "a" { 40 } else { 9 }).await;
        fleet.start(host, configure(host)).await;
        fleet.pass(55).await;
    }
    let classes = fleet.node("b").operator().metrics().endpoint.classes;
    let dropped: u64 = classes.iter().map(|class| class.dropped(Dropped::Unreachable)).sum();
    assert!(dropped > 0, "the restarts have left no trace");
    fleet.assert_quiet().await;
}

#[tokio::test(start_paused = true)]
async fn replacement_and_scaling_raise_no_alert() {
    let mut fleet = Fleet::of(&["a", "b", "c"]).await;
    fleet.is_busy = true;
    fleet.pass(30).await;
    // The machine of c is lost, and the same name comes back with another key and address.
    let old = fleet.node("c").id();
    ["a", "b"].iter().for_each(|host| fleet.cluster.network().partition_both("c", host));
    fleet.crash("c").await;
    fleet.targets.remove("c");
    fleet.pass(60).await;
    fleet.start("c2", |builder| builder.name("c")).await;
    fleet.start("d", |builder| builder).await;
    fleet.is_busy = false;
    fleet.pass(330).await;
    let a = fleet.node("a");
    assert!(has_sample(a, "rumormill_members_replaced 1"));
    assert!(
        a.gossip().members().iter().any(|it| it.node == old && it.status() == MemberStatus::Failed)
    );
    for host in ["d", "c2"] {
        fleet.leave(host).await;
        fleet.targets.remove(host);
    }
    fleet.start("e", |builder| builder).await;
    fleet.assert_quiet().await;
}

#[tokio::test(start_paused = true)]
async fn a_replacement_at_the_same_address_raises_no_alert() {
    let mut fleet = Fleet::of(&["a", "b"]).await;
    fleet.pass(10).await;
    fleet.crash("b").await;
    fleet.start("b", |builder| builder.identity(key("new"))).await;
    fleet.pass(1080).await;
    assert!(has_sample(fleet.node("a"), "rumormill_members_replaced 1"));
    fleet.assert_quiet().await;
}

#[tokio::test(start_paused = true)]
async fn a_replaced_member_is_still_dialled() {
    let mut fleet = Fleet::of(&[]).await;
    for host in ["a", "b"] {
        fleet.add(host, fleet.builder(host).identity(key(host))).await;
    }
    fleet.node("b").operator().join(&fleet.node("a").addresses()[1]).await.unwrap();
    fleet.pass(5).await;
    fleet.crash("b").await;
    fleet.start("b2", |builder| builder.name("b")).await;
    fleet.pass(90).await;
    assert!(has_sample(fleet.node("a"), "rumormill_members_replaced 1"));
    // It has no address to join, so the others have to find it.
    fleet.add("b", fleet.builder("b").identity(key("b"))).await;
    fleet.pass(20).await;
    assert_eq!(fleet.node("a").gossip().live_members().len(), 2);
}

/// The admin API reads them when it learns of the failure, which may be after the view has lost the member.
#[tokio::test(start_paused = true)]
async fn the_tags_of_a_member_outlast_its_failure() {
    let mut fleet = Fleet::of(&["a"]).await;
    fleet.start("b", |builder| builder.tag("role", "db")).await;
    fleet.pass(5).await;
    let id = fleet.node("b").id();
    fleet.crash("b").await;
    fleet.pass(30).await;
    let state = fleet.node("a").state();
    assert!(state.of(id).is_none());
    assert_eq!(state.internals().last_state(id).unwrap().tag("role"), Some("db"));
}

#[tokio::test(start_paused = true)]
async fn the_renewal_of_short_tickets_raises_no_alert() {
    let mut fleet = Fleet::of(&[]).await;
    for (host, lifetime) in [("a", "20s"), ("b", "5m"), ("c", "1d")] {
        fleet.start(host, |builder| builder.set("node.ticket_lifetime", lifetime)).await;
    }
    fleet.pass(360).await;
    fleet.recording.assert_alerts(&[]);
}

#[tokio::test(start_paused = true)]
async fn short_tickets_of_an_issuer_raise_no_alert_at_a_node_with_the_default_lifetime() {
    let mut fleet = Fleet::of(&[]).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("issuer.key");
    key("issuer").save(&file).unwrap();
    fleet.admission = Admission::tickets([key("issuer").node()]);
    fleet
        .start("a", |builder| {
            builder.set("admission.issuer_key", file.display()).set("node.ticket_lifetime", "4m")
        })
        .await;
    let identity = with_ticket("b", fleet.node("a").clock().unix_seconds() + 240);
    fleet.start("b", |builder| builder.identity(identity)).await;
    fleet.pass(420).await;
    fleet.recording.assert_alerts(&[]);
}

fn with_ticket(host: &str, not_after: u64) -> Identity {
    let ticket = Ticket { node: key(host).node(), name: host.into(), not_after, serial: 1 };
    let signed = ticket.sign(&seal::Cluster::named(Cluster::NAME), &key("issuer"));
    Identity::from(key(host)).with_ticket(signed)
}

#[tokio::test(start_paused = true)]
async fn the_address_of_a_failed_member_raises_no_alert_in_the_cluster_that_takes_it() {
    for name in ["other", Cluster::NAME] {
        let mut fleet = Fleet::of(&["a", "b", "c"]).await;
        fleet.pass(10).await;
        fleet.crash("c").await;
        fleet.pass(30).await;
        // From here on, Prometheus is that of the other cluster.
        let former = std::mem::take(&mut fleet.targets);
        fleet.admission = Secret::generate().into();
        fleet.start("c", |builder| builder.set("node.cluster", name)).await;
        fleet.pass(120).await;
        let first = refusals(fleet.node("c"));
        fleet.pass(600).await;
        let later = refusals(fleet.node("c")) - first;
        assert!(first > 0 && later < 10, "{name}: {first}, then {later}");
        fleet.assert_quiet().await;
        drop(former);
    }
}

fn refusals(node: &Node) -> u64 {
    let rejected = node.operator().metrics().endpoint.rejected.into_iter();
    rejected
        .filter(|(why, _)| [Rejected::Cluster, Rejected::Denied].contains(why))
        .map(|(_, count)| count)
        .sum()
}

#[tokio::test(start_paused = true)]
async fn a_drained_node_raises_no_alert() {
    let mut fleet = Fleet::of(&["a", "b"]).await;
    fleet.pass(40).await;
    let drained = fleet.targets["b"].as_ref().unwrap();
    drained.state().set_readiness(rumormill::Readiness::Draining).unwrap();
    fleet.pass(420).await;
    fleet.assert_quiet().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stays_down_raises_alerts() {
    let mut fleet = Fleet::of(&["a", "b"]).await;
    fleet.pass(40).await;
    fleet.crash("b").await;
    fleet.pass(420).await;
    fleet.recording.assert_alerts(&[("RumormillDown", "b"), ("RumormillMembersFailed", "a")]);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_secret_raises_alerts() {
    let mut fleet = Fleet::of(&["a"]).await;
    fleet.admission = Secret::generate().into();
    fleet.start("b", |builder| builder).await;
    fleet.pass(1440).await;
    fleet.recording.assert_alerts(&[("RumormillConnsRefused", "a"), ("RumormillNotReady", "b")]);
}

#[tokio::test(start_paused = true)]
async fn a_live_member_out_of_reach_raises_an_alert() {
    let mut fleet = Fleet::of(&[]).await;
    for host in ["a", "b", "c"] {
        fleet.start(host, |builder| builder.set("gossip.relay", false)).await;
    }
    fleet.pass(10).await;
    fleet.cluster.network().partition_both("b", "c");
    fleet.pass(450).await;
    let alert = "RumormillMemberUnreachable";
    fleet.recording.assert_alerts(&[(alert, "b"), (alert, "c")]);
}

#[tokio::test(start_paused = true)]
async fn a_lasting_relay_raises_a_warning_and_nothing_critical() {
    let mut fleet = Fleet::of(&["a", "b", "c"]).await;
    fleet.pass(10).await;
    fleet.cluster.network().partition_both("b", "c");
    fleet.pass(10).await;
    fleet.is_busy = true;
    fleet.pass(450).await;
    assert!(has_sample(fleet.node("b"), "rumormill_members_fallback{transport=\"relay\"} 1"));
    let alert = "RumormillMemberOnFallback";
    fleet.recording.assert_alerts(&[(alert, "b"), (alert, "c")]);
}

#[tokio::test(start_paused = true)]
async fn a_degraded_member_raises_a_warning_at_the_others() {
    let mut fleet = Fleet::of(&["a", "b", "c"]).await;
    fleet.pass(10).await;
    for _ in 0..6 {
        fleet.cluster.partition(&["c"]);
        fleet.pass(3).await;
        fleet.cluster.heal();
        fleet.pass(7).await;
    }
    fleet.recording.hold(10);
    let alert = "RumormillMemberDegraded";
    fleet.recording.assert_alerts(&[(alert, "a"), (alert, "b")]);
}

#[tokio::test(start_paused = true)]
async fn requests_that_a_slow_link_cannot_carry_raise_an_alert() {
    let mut fleet = Fleet::of(&["a", "b"]).await;
    fleet.pass(5).await;
    let slow = Link { bandwidth: NonZeroU64::new(20_000), ..Link::default() };
    fleet.cluster.network().set_link("a", "b", slow);
    let to = fleet.node("b").id();
    for _ in 0..8 {
        for _ in 0..200 {
            let from = fleet.node("a").clone();
            fleet.tasks.spawn(async move { drop(from.request(to, vec![0; 16_000], SECOND).await) });
        }
        fleet.pass(100).await;
    }
    fleet.recording.assert_alerts(&[("RumormillMessagesDropped", "a")]);
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_not_read_raise_an_alert() {
    let mut fleet = Fleet::of(&["a"]).await;
    let deaf = fleet.builder("b").join("mem://a:1").start().await.unwrap();
    fleet.targets.insert("b", Some(deaf));
    fleet.pass(40).await;
    fleet.node("a").send(fleet.node("b").id(), "unread").unwrap();
    fleet.pass(60).await;
    fleet.recording.assert_alerts(&[("RumormillInboxOverflows", "b")]);
}

#[tokio::test(start_paused = true)]
async fn a_ticket_that_is_not_renewed_raises_an_alert_before_its_end() {
    let mut fleet = Fleet::of(&[]).await;
    let now = fleet.recording.start;
    fleet.admission = Admission::tickets([key("issuer").node()]);
    let identity = with_ticket("a", now + 1200);
    fleet.start("a", |builder| builder.identity(identity).set("node.ticket_lifetime", "20m")).await;
    fleet.pass(800).await;
    fleet.recording.assert_alerts(&[]);
    fleet.pass(350).await;
    fleet.recording.assert_alerts(&[("RumormillTicketExpires", "a")]);
}

/// A source that fails between two times.
struct Outage(std::ops::Range<Instant>);

impl Source for Outage {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        if self.0.contains(&Instant::now()) {
            return Err(Error::failed("the server does not answer"));
        }
        Ok(vec![Candidate::new("mem://a:1".parse().unwrap())])
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_raises_an_alert_if_it_keeps_failing() {
    let mut fleet = Fleet::of(&[]).await;
    let start = Instant::now() + 10 * SECOND;
    for (host, seconds) in [("a", 120), ("b", 3600)] {
        let source = Outage(start..start + seconds * SECOND);
        fleet.start(host, |builder| builder.discover_with("table?password=x", source)).await;
    }
    fleet.pass(720).await;
    assert!(has_sample(fleet.node("b"), "rumormill_source_failing{source=\"table\"} 1"));
    fleet.recording.assert_alerts(&[("RumormillSourceFailing", "b")]);
}

#[cfg(feature = "typed")]
#[tokio::test(start_paused = true)]
async fn shards_raise_alerts_for_a_crash_and_for_failing_saves_but_not_for_a_leave() {
    let mut fleet = Fleet::of(&["a", "b", "c"]).await;
    let store = rumormill::testing::MemoryStore::default();
    store.set_fault(Some(rumormill::testing::StoreFault::WritesLate(SECOND)));
    let hold = |host| {
        let placement = rumormill::Placement::new("counters").partitions(1);
        fleet.node(host).stored_shards::<u8>(placement, store.clone()).unwrap()
    };
    let [counters, ..] = ["a", "b", "c"].map(hold);
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Touch;
    impl rumormill::Call for Touch {
        const NAME: &str = "touch/1";
        type Reply = ();
        type Error = rumormill::Never;
    }
    counters.serve(async |_: &mut u8, Touch| Ok(())).unwrap();
    fleet.pass(60).await;
    fleet.leave("b").await;
    fleet.start("b", |builder| builder).await;
    fleet.pass(60).await;
    fleet.recording.assert_alerts(&[]);
    fleet.crash("c").await;
    fleet.start("c", |builder| builder).await;
    for _ in 0..10 {
        fleet.pass(30).await;
        counters.call("k", Touch).await.unwrap_err();
    }
    let expected = [("RumormillShardsLost", "a"), ("RumormillShardSavesFailing", "a")];
    fleet.recording.assert_alerts(&expected);
}

#[cfg(feature = "typed")]
#[tokio::test(start_paused = true)]
async fn a_singleton_raises_an_alert_only_if_it_keeps_failing() {
    let mut fleet = Fleet::of(&["a"]).await;
    fleet.pass(60).await;
    let recovers_at = Instant::now() + 60 * SECOND;
    let recover = async move |stop: rumormill::shards::Stop| {
        (Instant::now() >= recovers_at).ok_or("the database is down")?;
        stop.await;
        Ok(())
    };
    fleet.node("a").singleton("recovers", recover).unwrap();
    fleet.pass(900).await;
    fleet.recording.assert_alerts(&[]);
    fleet.node("a").singleton("broken", async |_| Err("the password is wrong".into())).unwrap();
    fleet.pass(720).await;
    fleet.recording.assert_alerts(&[("RumormillSingletonFailing", "a")]);
}

const SECOND: Duration = Duration::from_secs(1);
