//! The lists of a node that is cut off, and of one whose members really end, in virtual time.

use std::time::Duration;

use rumormill_endpoint::Clock;
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::Context;
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{
    Admission, Node, Preset,
    admin_api::{member_watch::MemberWatch, silence::Silence},
};

/// A proxy that watches web servers, and further members.
struct Site {
    network: Network,
    proxy: Node,
    /// The web servers come first.
    others: Vec<Node>,
    watch: MemberWatch,
}

impl Site {
    async fn start(preset: Preset, servers: u8, further: u8) -> Self {
        let network = Network::new(7);
        network.set_default_link(Link { latency: Duration::from_millis(1), ..Link::default() });
        let clock = Clock::monotonic();
        let mut nodes = Vec::new();
        for number in 0..=servers + further {
            let registry = Registry::linked().unwrap();
            let mut context = Context::default();
            context.extensions.insert(network.clone());
            context.options.insert("host", format!("n{number}"));
            registry.configure("mem", context).unwrap();
            let builder = Node::builder("site", Admission::Open)
                .name(format!("n{number}"))
                .preset(preset)
                .set("reach.local", true)
                .tag("role", if (1..=servers).contains(&number) { "web" } else { "other" })
                .listen(format!("mem://n{number}:1"))
                .join("mem://n1:1")
                .default_key(SecretKey::from_bytes(&[number; 32]))
                .registry(registry)
                .simulated(number.into(), clock);
            nodes.push(builder.start().await.unwrap());
        }
        sleep_until(Instant::now() + MINUTE).await;
        let proxy = nodes.remove(0);
        let mut watch = watch_of(&proxy);
        assert_eq!(lists(&mut watch, MINUTE).await, [usize::from(servers)]);
        Self { network, proxy, others: nodes, watch }
    }

    /// Blocks all traffic of a node.
    fn isolate(&self, name: &str) {
        let all = self.others.iter().chain([&self.proxy]).map(Node::name);
        all.filter(|it| **it != *name).for_each(|it| self.network.partition_both(name, &it));
    }

    fn reconnect_proxy(&self) {
        for other in &self.others {
            self.network.heal_both("n0", &other.name());
        }
    }
}

fn watch_of(node: &Node) -> MemberWatch {
    MemberWatch::new(node, "role=web".parse().unwrap(), Instant::now())
}

/// Returns the lengths of the lists that come within a time.
async fn lists(watch: &mut MemberWatch, time: Duration) -> Vec<usize> {
    let end = Instant::now() + time;
    let mut lengths = Vec::new();
    while let Ok(list) = timeout_at(end, watch.next()).await {
        lengths.push(list.unwrap().members.len());
    }
    lengths
}

#[tokio::test(start_paused = true)]
async fn the_list_stays_while_the_node_is_cut_off_and_while_its_members_return() {
    for preset in [Preset::Local, Preset::Lan] {
        for (servers, further) in [(1, 0), (2, 0), (2, 1), (3, 5)] {
            let mut site = Site::start(preset, servers, further).await;
            site.isolate("n0");
            assert_eq!(lists(&mut site.watch, 3 * MINUTE).await, [0; 0], "{preset:?} {servers}");
            assert_eq!(site.proxy.gossip().live_members(), []);
            let expected = if servers == 1 { Silence::OfOne } else { Silence::OfAll };
            assert_eq!(Silence::at(&site.proxy), expected);
            site.reconnect_proxy();
            assert_eq!(lists(&mut site.watch, 2 * MINUTE).await, [0; 0], "{preset:?} {servers}");
            assert_eq!(Silence::at(&site.proxy), Silence::None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_list_stays_if_one_server_fails_before_the_other_is_suspected() {
    // That depends on the order of the probes.
    for delay in 0..12 {
        let mut site = Site::start(Preset::Lan, 2, 0).await;
        sleep_until(Instant::now() + Duration::from_secs(delay)).await;
        site.isolate("n0");
        assert_eq!(lists(&mut site.watch, MINUTE).await, [0; 0], "{delay}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_has_ended_meanwhile_is_dropped_after_the_outage() {
    let mut site = Site::start(Preset::Lan, 2, 0).await;
    site.isolate("n0");
    assert_eq!(lists(&mut site.watch, MINUTE).await, [0; 0]);
    let mut late = watch_of(&site.proxy);
    assert_eq!(lists(&mut late, MINUTE).await, [0; 0], "a new watch gets no empty list");
    site.reconnect_proxy();
    site.isolate("n2");
    assert_eq!(lists(&mut site.watch, MINUTE).await, [1]);
    assert_eq!(lists(&mut late, MINUTE).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn servers_that_fall_silent_are_dropped_while_another_member_answers() {
    let mut site = Site::start(Preset::Lan, 2, 1).await;
    site.isolate("n1");
    site.isolate("n2");
    assert_eq!(lists(&mut site.watch, MINUTE).await.last(), Some(&0));
}

#[tokio::test(start_paused = true)]
async fn the_list_becomes_empty_if_the_last_members_leave_or_crash() {
    for servers in [1, 2, 5] {
        for is_orderly in [true, false] {
            let mut site = Site::start(Preset::Lan, servers, 0).await;
            for server in &site.others {
                if is_orderly { drop(server.leave().await) } else { server.crash().await }
            }
            let lists = lists(&mut site.watch, MINUTE).await;
            assert_eq!(lists.last(), Some(&0), "{servers} {is_orderly}");
            assert_eq!(Silence::at(&site.proxy), Silence::None);
        }
    }
}

const MINUTE: Duration = Duration::from_secs(60);
