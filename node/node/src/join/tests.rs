//! Tests of joining, in virtual time, with name servers that are slow or down.

use std::{error::Error, io};

use rumormill_config::{Loaded, Preset};
use tokio::time::timeout;

use super::lookups::{Lookup, Resolver};
use super::*;
use crate::node_core::{NodeCore, Starting};

const SECOND: Duration = Duration::from_secs(1);

/// Never resolves `mem://down`, and resolves `mem://slow` to these addresses after 11 s.
struct NameServer(Vec<Addr>);

impl Resolver for NameServer {
    fn look_up(&self, addr: &Addr) -> Option<Lookup> {
        let (found, at) = (self.0.clone(), Instant::now() + 11 * SECOND);
        match addr.rest() {
            "down" => Some(Box::pin(pending())),
            "slow" => Some(Box::pin(async move {
                sleep_until(at).await;
                io::Result::Ok(found)
            })),
            _ => None,
        }
    }
}

fn addr(name: &str) -> Addr {
    format!("mem://{name}").parse().unwrap()
}

async fn start(name: &str) -> Arc<NodeCore> {
    let mut config = Settings::open("join", Preset::Local);
    config.listen = vec![addr(name)];
    let registry: Registry = rumormill::registry().unwrap();
    let loaded = Loaded::of(config, &registry).unwrap();
    let mut starting =
        Starting::new::<Box<dyn Error>>(registry, &loaded, Default::default()).unwrap();
    let listening = starting.listen(&loaded).await.unwrap();
    starting.finish::<Box<dyn Error>>(listening, &loaded.settings, Vec::new()).unwrap().0
}

/// Returns a join loop for a node that has none of its own, and its status.
fn join_loop(node: &NodeCore, names: &[&str], slow: Vec<Addr>) -> (JoinLoop, Arc<JoinStatus>) {
    let status = Arc::<JoinStatus>::default();
    let (gossip, search, discovery) = node.join_parts();
    let join_loop = JoinLoop {
        rng: rand::make_rng(),
        looks: Looks::new(),
        search,
        endpoint: node.endpoint().clone(),
        gossip,
        lookups: Lookups::new(Arc::new(NameServer(slow)), status.clone(), 3 * SECOND),
        discovery: discovery.clone(),
        gains: Gains::of(discovery),
        own_addrs: OwnAddressReader {
            bound: node.addresses().into(),
            advertised: watch::channel(node.advertised()).1,
        },
        join_addrs: watch::channel(names.iter().copied().map(addr).collect()).1,
        status: status.clone(),
        requested: Arc::default(),
        last_reached: BTreeMap::new(),
    };
    (join_loop, status)
}

#[tokio::test(start_paused = true)]
async fn a_name_is_joined_although_its_look_up_takes_longer_than_a_dial_may() {
    let (first, second) = (start("slow-first").await, start("slow-second").await);
    let node = start("slow-joiner").await;
    let (mut join_loop, status) =
        join_loop(&node, &[], [first.addresses(), second.addresses()].concat());
    assert_eq!(join_loop.join_round(&[addr("slow")]).await, JoinOutcome::Joined);
    assert_eq!(node.gossip().live_members().len(), 2, "both addresses are joined");
    assert!(status.last_attempts().iter().all(|attempt| attempt.outcome.is_ok()));
}

#[tokio::test(start_paused = true)]
async fn an_address_does_not_wait_behind_a_name_not_even_for_its_retries() {
    let node = start("early-joiner").await;
    let (join_loop, status) = join_loop(&node, &["down", "late-seed"], Vec::new());
    tokio::spawn(join_loop.run());
    assert!(timeout(4 * SECOND, status.wait_until_joined()).await.is_err());
    let is_slow = |attempt: &JoinAttempt| {
        attempt.outcome.as_ref().is_err_and(|why| why.contains("still waiting"))
    };
    assert!(status.last_attempts().iter().any(is_slow), "{:?}", status.last_attempts());
    let _seed = start("late-seed").await;
    assert!(timeout(16 * SECOND, status.wait_until_joined()).await.is_ok());
}

#[tokio::test]
async fn the_addresses_of_a_name_keep_the_name_and_the_options() {
    let registry = rumormill::registry().unwrap();
    let named = "tcp://localhost:7946?keepalive=10s".parse().unwrap();
    let found = registry.look_up(&named).unwrap().await.unwrap();
    assert!(found.iter().all(|addr| addr.name() == Some("localhost")), "{found:?}");
    assert!(found.iter().any(|addr| addr.to_string() == "tcp://127.0.0.1:7946?keepalive=10s"));
    for plain in ["tcp://127.0.0.1:7946", "tcp://[fe80::1%25eth0]:7946", "mem://a:1"] {
        assert!(registry.look_up(&plain.parse().unwrap()).is_none(), "{plain}");
    }
}

#[test]
fn one_member_is_enough_and_a_refusal_outweighs_silence() {
    use JoinOutcome::{Joined, NoMember, OnlyOwnAddrs, Refused};
    for (outcomes, expected) in [
        (&[Refused, NoMember, Joined][..], Joined),
        (&[NoMember, Refused, OnlyOwnAddrs], Refused),
        (&[OnlyOwnAddrs, NoMember], NoMember),
        (&[OnlyOwnAddrs], OnlyOwnAddrs),
        (&[], NoMember),
    ] {
        assert_eq!(JoinOutcome::of_all(outcomes), expected, "{outcomes:?}");
    }
}
