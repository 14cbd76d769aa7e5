//! Calls to a service and to an owner, in virtual time: balance, retries, ejection and zones.
#![cfg(all(feature = "testing", feature = "tower"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
#![expect(clippy::print_stdout, reason = "`--nocapture` shows the measured figures")]

use std::{
    error::Error,
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::StreamExt;
use rumormill::{
    Call, ItemSender, Never, Node, NodeId, Placement, Protocol, Readiness, ServiceClient,
    StreamCall,
    protocol::{ErrorKind, Items},
    testing::Cluster,
};
use rumormill_testkit::quick_or_full;
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{Instant, interval, sleep_until, timeout},
};
use tower::discover::{Change, Discover};

use crate::seeds::shifted;

/// The reply is the number of the server.
#[derive(Serialize, Deserialize)]
struct Work<const IDEMPOTENT: bool>;

impl<const IDEMPOTENT: bool> Call for Work<IDEMPOTENT> {
    const NAME: &str = "work/1";
    const IDEMPOTENT: bool = IDEMPOTENT;
    type Reply = usize;
    type Error = Never;
}

#[derive(Serialize, Deserialize)]
struct List;

impl StreamCall for List {
    const NAME: &str = "list/1";
    type Item = u8;
    type Error = Never;
}

/// The latencies of the calls that have succeeded, and the number of the others.
type Results = (Vec<Duration>, usize);

fn work(number: usize, millis: u64) -> Protocol {
    Protocol::calls((), move |(), _, Work::<false>| async move {
        pause(millis).await;
        Ok(number)
    })
}

async fn pause(millis: u64) {
    sleep_until(Instant::now() + Duration::from_millis(millis)).await;
}

async fn serve(cluster: &mut Cluster, number: usize, protocol: Protocol) -> Node {
    let name = format!("s{number}");
    let zone = (number % 2).to_string();
    let starting = cluster
        .start_with(&name, |node| node.tag("role", "work").tag("zone", &zone).serve(protocol));
    Box::pin(starting).await.unwrap()
}

/// Starts servers and callers, and returns once each caller knows all servers.
async fn start(
    servers: usize,
    callers: usize,
    protocol: impl Fn(usize) -> Protocol,
) -> (Cluster, Vec<ServiceClient>) {
    let mut cluster = Cluster::new(shifted(1));
    for number in 0..servers {
        serve(&mut cluster, number, protocol(number)).await;
    }
    let mut clients = Vec::new();
    for number in 0..callers {
        let node = Box::pin(cluster.start(&format!("c{number}"))).await.unwrap();
        let client = node.service("role=work".parse().unwrap());
        client.discover(|_| ()).take(servers).count().await;
        clients.push(client);
    }
    (cluster, clients)
}

/// Lets each client begin calls at a steady rate.
async fn load<const IDEMPOTENT: bool>(
    clients: &[ServiceClient],
    calls: u32,
    gap_ms: u64,
) -> Results {
    let mut ticks = interval(Duration::from_millis(gap_ms));
    let mut tasks = JoinSet::new();
    for _ in 0..calls {
        let start = ticks.tick().await;
        for client in clients {
            let call = client.call(Work::<IDEMPOTENT>).timeout(Duration::from_secs(2));
            tasks.spawn(async move { call.await.ok().map(|_| start.elapsed()) });
        }
    }
    let all = tasks.join_all().await;
    let mut latencies: Vec<_> = all.iter().flatten().copied().collect();
    latencies.sort();
    let failed = all.len() - latencies.len();
    (latencies, failed)
}

/// Returns the attempts that have reached each server.
fn attempts(cluster: &Cluster, servers: usize) -> Vec<u64> {
    let of = |number| {
        let stats = &cluster.node(&format!("s{number}")).protocols().stats().served["work/1"];
        stats.ok + stats.busy + stats.panicked + stats.expired + stats.cancelled
    };
    (0..servers).map(of).collect()
}

#[tokio::test(start_paused = true)]
async fn equal_servers_get_equal_shares() {
    let (cluster, clients) = start(10, 5, |number| work(number, 20)).await;
    assert_eq!(load::<false>(&clients, 400, 5).await.1, 0);
    let attempts = attempts(&cluster, 10);
    assert_eq!(attempts.iter().sum::<u64>(), 2000);
    let ratio = *attempts.iter().max().unwrap() as f64 / 200.0;
    println!("the busiest server / the mean: {ratio}");
    assert!(ratio <= 1.2, "{attempts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_server_stays_out_of_the_99th_percentile() {
    let p99 = async |first_ms| {
        let (_cluster, clients) = start(10, quick_or_full(2, 5), |number| {
            work(number, if number == 0 { first_ms } else { 10 })
        })
        .await;
        let (latencies, failed) = load::<false>(&clients, 600, 5).await;
        assert_eq!(failed, 0);
        latencies[latencies.len() * 99 / 100]
    };
    let usual = p99(10).await;
    let with_slow = p99(100).await;
    println!("p99: {usual:?}, and {with_slow:?} with a slow server");
    assert!(with_slow <= usual * 2);
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_fails_no_call() {
    let (mut cluster, clients) = start(10, quick_or_full(2, 5), |number| work(number, 100)).await;
    let restart = async {
        for number in 0..10 {
            cluster.leave(&format!("s{number}")).await;
            serve(&mut cluster, number, work(number, 100)).await;
        }
        Instant::now()
    };
    let ((_, failed), restarted) = tokio::join!(load::<false>(&clients, 300, 70), restart);
    assert!(restarted < Instant::now(), "the load has ended before the restarts");
    assert_eq!(failed, 0);
}

#[tokio::test(start_paused = true)]
async fn a_crash_and_a_silent_server_fail_no_idempotent_call() {
    let (mut cluster, clients) = start(10, quick_or_full(2, 5), |number| work(number, 100)).await;
    let faults = async {
        pause(1000).await;
        cluster.crash("s0").await;
        pause(1000).await;
        cluster.partition(&["s1"]);
    };
    assert_eq!(tokio::join!(load::<true>(&clients, 250, 20), faults).0.1, 0);
}

#[tokio::test(start_paused = true)]
async fn retries_add_little_to_an_overload() {
    let (cluster, clients) = start(10, 5, |number| work(number, 50).concurrency(1).queue(2)).await;
    let (_, failed) = load::<true>(&clients, 400, 5).await;
    assert!(failed > 1000, "{failed}");
    let attempts: u64 = attempts(&cluster, 10).iter().sum();
    println!("{attempts} attempts for 2,000 calls in an overload");
    assert!((2001..=2400).contains(&attempts));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_may_have_run_is_not_repeated_and_its_server_is_avoided() {
    let runs = Arc::new(AtomicU32::new(0));
    let panicking = || {
        Protocol::bytes("work/1", runs.clone(), async |runs, _, _| {
            runs.fetch_add(1, Relaxed);
            std::panic::resume_unwind(Box::new(()))
        })
    };
    let (_cluster, clients) =
        start(2, 1, |number| if number == 0 { panicking() } else { work(1, 0) }).await;
    let (_, failed) = load::<false>(&clients, 80, 10).await;
    assert!((1..=5).contains(&failed), "{failed}");
    assert_eq!(runs.load(Relaxed) as usize, failed);
}

#[tokio::test(start_paused = true)]
async fn members_that_lack_a_protocol_are_avoided_only_for_that_one() {
    let (cluster, clients) = start(4, 1, |number| work(number, 0)).await;
    let server = |number| cluster.node(&format!("s{number}"));
    let new = || Protocol::bytes("new/1", (), async |(), _, request| Ok(request));
    server(0).serve(new()).unwrap();
    let call_both = async || {
        for _ in 0..100 {
            clients[0].call_bytes("new/1", "").await.unwrap();
            clients[0].call(Work::<false>).await.unwrap();
        }
    };
    call_both().await;
    assert!(attempts(&cluster, 4).iter().all(|calls| *calls > 10), "{:?}", attempts(&cluster, 4));
    assert_eq!([1, 2, 3].map(|number| server(number).protocols().stats().unknown), [1; 3]);

    server(1).serve(new()).unwrap();
    pause(5000).await;
    call_both().await;
    assert!(server(1).protocols().stats().served["new/1"].ok > 20);
}

#[tokio::test(start_paused = true)]
async fn the_error_is_that_of_a_member_that_serves_the_protocol() {
    let (cluster, clients) = start(3, 1, |number| work(number, 0)).await;
    cluster.node("s0").protocols().stop_serving("work/1");
    cluster.node("s1").protocols().stop_serving("work/1");
    for _ in 0..4 {
        let error = clients[0].call_bytes("work/1", "no request").await.unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::InvalidRequest));
    }
}

#[tokio::test(start_paused = true)]
async fn calls_without_any_time_left_leave_no_member_out() {
    let (cluster, clients) = start(2, 1, |number| work(number, 0)).await;
    for _ in 0..20 {
        clients[0].call(Work::<false>).timeout(Duration::ZERO).await.unwrap_err();
    }
    load::<false>(&clients, 30, 10).await;
    assert!(attempts(&cluster, 2).iter().all(|calls| *calls > 5), "{:?}", attempts(&cluster, 2));
}

#[tokio::test(start_paused = true)]
async fn the_own_zone_gets_the_calls_while_it_has_room() {
    let (cluster, clients) = start(2, 1, |number| work(number, 10).concurrency(1)).await;
    cluster.node("c0").state().set_tag("zone", "1").unwrap();
    pause(1).await;
    load::<false>(&clients, 50, 20).await;
    assert_eq!(attempts(&cluster, 2), [0, 50]);
    assert_eq!(load::<false>(&clients, 200, 6).await.1, 0);
    assert!(attempts(&cluster, 2)[0] > 30, "{:?}", attempts(&cluster, 2));
}

#[tokio::test(start_paused = true)]
async fn a_call_follows_its_key_to_the_next_owner() {
    let (mut cluster, _) = start(3, 1, |number| work(number, 0)).await;
    let owners =
        cluster.node("c0").owners(Placement::new("keys").among("role=work".parse().unwrap()));
    let first = owners.call("key", Work::<false>).await.unwrap();
    let name = format!("s{first}");
    assert_eq!(owners.current().owner("key"), Some(cluster.node(&name).id()));
    cluster.crash(&name).await;
    let next = owners.call("key", Work::<true>).timeout(Duration::from_secs(60)).await;
    assert_ne!(next.unwrap(), first);
}

#[tokio::test(start_paused = true)]
async fn a_call_does_not_wait_for_an_owner_that_has_failed() {
    let (mut cluster, clients) = start(3, 1, |number| work(number, 0)).await;
    let owners =
        cluster.node("c0").owners(Placement::new("keys").among("role=work".parse().unwrap()));
    let first = owners.call("key", Work::<false>).await.unwrap();
    let id = owners.current().owner("key").unwrap();
    cluster.power_off(&format!("s{first}")).await;
    while clients[0].members().contains(&id) {
        pause(10).await;
    }
    assert_eq!(owners.current().owner("key"), Some(id), "the key has moved already");
    let next = owners.call("key", Work::<false>).timeout(Duration::from_secs(2)).await;
    assert_ne!(next.unwrap(), first);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_cannot_be_sent_fails_at_once() {
    let (cluster, _) = start(0, 1, |number| work(number, 0)).await;
    let service = cluster.node("c0").service("role=work".parse().unwrap());
    let began = Instant::now();
    let error = service.call(Work::<true>).metadata("", "").await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::InvalidRequest));
    let error = service.open("bytes/1").metadata("", "").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidRequest);
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_discover_follows_the_ready_members_until_its_node_leaves() {
    /// Returns the next change as tower's balancers read it: the key, and the service if it is inserted.
    async fn next(
        discover: &mut (impl Discover<Key = NodeId, Service = String, Error: Error> + Send + Unpin),
    ) -> Option<(NodeId, Option<String>)> {
        let change = poll_fn(|context| Pin::new(&mut *discover).poll_discover(context));
        Some(match timeout(Duration::from_secs(10), change).await.unwrap()?.unwrap() {
            Change::Insert(id, service) => (id, Some(service)),
            Change::Remove(id) => (id, None),
        })
    }
    let (mut cluster, clients) = start(1, 1, |number| work(number, 0)).await;
    let mut discover = clients[0].discover(|id| id.to_string());
    let first = cluster.node("s0").id();
    assert_eq!(next(&mut discover).await, Some((first, Some(first.to_string()))));
    let second = serve(&mut cluster, 1, work(1, 0)).await.id();
    assert_eq!(next(&mut discover).await, Some((second, Some(second.to_string()))));
    cluster.node("s0").state().set_readiness(Readiness::Draining).unwrap();
    assert_eq!(next(&mut discover).await, Some((first, None)));

    // The reader misses the time between the two starts, and still has to connect again.
    cluster.crash("s1").await;
    serve(&mut cluster, 1, work(1, 0)).await;
    cluster.converged().await;
    assert_eq!(next(&mut discover).await, Some((second, None)));
    assert_eq!(next(&mut discover).await, Some((second, Some(second.to_string()))));
    cluster.leave("c0").await;
    assert_eq!(next(&mut discover).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_stream_of_items_finds_the_member_that_serves_it() {
    let (cluster, clients) = start(4, 1, |number| work(number, 0)).await;
    let list = async |(), List, items: ItemSender<u8>| Ok(items.send(&7).await?);
    cluster.node("s2").serve(Protocol::stream_calls((), list)).unwrap();
    for _ in 0..10 {
        let mut items = clients[0].call_stream(List).await.unwrap();
        assert_eq!(Items::next(&mut items).await, Some(Ok(7)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_service_without_members_names_its_selector() {
    let (cluster, _) = start(1, 1, |number| work(number, 0)).await;
    let service = cluster.node("c0").service("role=wrok".parse().unwrap());
    let error = service.call(Work::<false>).await.unwrap_err();
    assert_eq!((error.kind(), error.may_have_run()), (Some(ErrorKind::NoMember), false));
    assert!(
        error.to_string().starts_with("'work/1': no ready member matches 'role=wrok'"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_key_names_min_members_only_if_that_is_the_cause() {
    let (cluster, _) = start(1, 1, |number| work(number, 0)).await;
    let placement = Placement::new("jobs").min_members(3);
    for (placement, cause) in [
        (placement.clone(), "min_members is 3, but this node reaches only 2"),
        (placement.among("role=wrok".parse().unwrap()), "check tags and readiness"),
    ] {
        let owners = cluster.node("c0").owners(placement);
        let error = owners.call("key", Work::<false>).await.unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::NoMember));
        assert!(error.to_string().contains(cause), "{error}");
    }
}
