//! Several whole nodes with one key.

use std::{future::pending, sync::Arc, time::Duration};

use rumormill_endpoint::{
    Admission, Clock, Config as EndpointConfig, DialPolicy, Endpoint, Inboxes,
};
use rumormill_gossip::{Config, Gossip, Profile, pack};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context};
use rumormill_transport_mem::{Link, Network};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: u64 = 3600;

/// A process on a host of its own.
#[derive(Clone, Copy)]
struct Process {
    host: u64,
    key: u8,
    /// The hours that its clock shows.
    hours: u64,
}

/// Runs a process that joins the host 0, until it ends for another one with its key. Returns its host.
async fn run(process: Process, network: Network, config: Config, seed: u64) -> u64 {
    let Process { host, key, hours } = process;
    let registry = Registry::of([rumormill_transport_mem::FACTORY]).expect("one scheme");
    let mut context = Context::default();
    context.extensions.insert(network);
    context.options.insert("host", format!("h{host}"));
    registry.configure("mem", context).expect("it is linked");
    let seed = Some(100 * seed + host);
    let endpoint_config = EndpointConfig {
        reach: DialPolicy { local: true, ..DialPolicy::default() },
        clock: Clock::at((1_800_000_000 + hours * HOUR) * 1_000_000_000),
        seed,
        ..EndpointConfig::new("cluster", Admission::Open)
    };
    let key = SecretKey::from_bytes(&[key; 32]);
    let (endpoint, Inboxes { control, gossip, bulk: _bulk }) =
        Endpoint::start(Arc::new(registry), key, endpoint_config).expect("a valid config");
    let addr = |host| -> Addr { format!("mem://h{host}").parse().expect("an address") };
    let own = endpoint.listen(&addr(host)).await.expect("listening");
    let profile = Profile { addresses: pack(&own).into_iter().collect(), ..Profile::default() };
    let gossip = Gossip::start(Arc::new(endpoint), [control, gossip], config, profile, seed)
        .expect("a valid profile");
    let join = async {
        while host != 0 && gossip.join(&addr(0)).await.is_err() {
            pass(SECOND / 2).await;
        }
        pending().await
    };
    tokio::select! {
        biased;
        _ = gossip.key_conflict() => host,
        never = join => never,
    }
}

/// Lets time pass, which is virtual.
async fn pass(time: Duration) {
    timeout(time, pending::<()>()).await.unwrap_or_default();
}

/// Starts six clones of a node that has been a member for a second. Returns how long it takes until six
/// of the seven have ended, and whether the original is one of them.
async fn conflict(config: &Config, seed: u64) -> (Duration, bool) {
    let (network, mut processes) = (Network::new(seed), JoinSet::new());
    network.set_default_link(Link { latency: Duration::from_millis(1), ..Link::default() });
    let mut start = |host, key, hours| {
        processes.spawn(run(Process { host, key, hours }, network.clone(), config.clone(), seed));
    };
    start(0, 1, 2);
    start(1, 7, 2);
    pass(SECOND).await;
    let since = Instant::now();
    for host in 2..8 {
        start(host, 7, [0, 4][seed as usize % 2]);
        pass(Duration::from_millis(seed % 5)).await;
    }
    let mut is_original_ended = false;
    for _ in 0..6 {
        let ended = timeout(60 * SECOND, processes.join_next()).await;
        is_original_ended |=
            ended.is_ok_and(|it| it.is_some_and(|it| it.is_ok_and(|host| host == 1)));
    }
    (since.elapsed(), is_original_ended)
}

#[tokio::test(start_paused = true)]
async fn six_clones_end_within_six_seconds_and_the_original_continues() {
    for config in [Config::local(), Config::lan()] {
        for seed in 0..4 {
            let (time, is_original_ended) = conflict(&config, seed).await;
            assert!(time < 6 * SECOND && !is_original_ended, "seed {seed}: {time:?}");
        }
    }
}
