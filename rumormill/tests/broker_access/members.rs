//! The members of a cluster at the broker that one of them hosts.

use std::time::Duration;

use rumormill::{
    Admission, Node, NodeBuilder,
    broker::{Access, AckPolicy, Client, ClientConfig, Subscription, SubscriptionEvent},
    gossip::{MemberInfo, MemberStatus},
    identity::SecretKey,
    testing::Cluster,
};
use rumormill_testkit::Warnings;
use tempfile::TempDir;
use tokio::time::{Instant, sleep_until, timeout};

use super::{may_publish, may_subscribe, write_accounts};

const TEST_TIMEOUT: Duration = Duration::from_secs(300);

/// Starts the host. Its broker has accounts, since all clients of the simulated network are local.
async fn start_host(cluster: &mut Cluster, folder: &TempDir) -> Node {
    let auth = write_accounts(folder, "auth", "token unused");
    let listen = format!("mem://host:2,nats://127.0.0.1:0?{auth}");
    let started = cluster.start_with("host", |builder| {
        builder.set("broker.listen", listen).set("topics", "jobs:queue")
    });
    started.await.unwrap()
}

/// Connects with a key from a machine that no partition cuts off.
async fn connect_with(cluster: &Cluster, key: &SecretKey) -> Client {
    let registry = rumormill::registry().unwrap();
    let mut context = rumormill::transport::Context::default();
    context.extensions.insert(cluster.network().clone());
    registry.configure("mem", context).unwrap();
    let config = ClientConfig { key: Some(key.clone()), ..ClientConfig::default() };
    Client::connect(registry.into(), ["mem://host:2".parse().unwrap()], config).await.unwrap()
}

/// Returns how often the next job was delivered before.
async fn next_job(jobs: &mut Subscription) -> u32 {
    match timeout(TEST_TIMEOUT, jobs.next()).await.unwrap() {
        Some(SubscriptionEvent::Message(job)) => job.redelivered.into(),
        other => panic!("{other:?}, since {:?}", jobs.ended()),
    }
}

async fn wait_for_status(node: &Node, status: MemberStatus) {
    let has_status = |members: &Vec<MemberInfo>| members.iter().any(|it| it.standing == status);
    timeout(TEST_TIMEOUT, node.wait_for_members(has_status)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_gets_in_at_its_start_and_loses_its_job_when_it_leaves() {
    let (folder, mut cluster) = (TempDir::new().unwrap(), Cluster::new(1));
    let own = start_host(&mut cluster, &folder).await.connect_broker().await.unwrap();
    let worker = cluster.start("worker").await.unwrap();
    let client = worker.connect_broker().await.unwrap();
    let mut jobs = client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.unwrap();
    assert!(may_publish(&own, "jobs").await);
    assert_eq!(next_job(&mut jobs).await, 0);
    assert!(!may_subscribe(&connect_with(&cluster, &SecretKey::generate()).await, "jobs").await);

    let left_at = Instant::now();
    cluster.leave("worker").await;
    assert_eq!(
        next_job(&mut own.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.unwrap()).await,
        1
    );
    assert!(left_at.elapsed() < Duration::from_secs(10), "the job has waited for its ack_timeout");
    assert!(timeout(TEST_TIMEOUT, jobs.next()).await.unwrap().is_none());
    assert!(!may_publish(&client, "jobs").await);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_faster_than_the_join_of_its_node_waits_for_it() {
    let (folder, mut cluster) = (TempDir::new().unwrap(), Cluster::new(2));
    start_host(&mut cluster, &folder).await;
    let key = SecretKey::generate();
    let client = connect_with(&cluster, &key).await;
    let join = async {
        sleep_until(Instant::now() + Duration::from_secs(1)).await;
        cluster.start_with("late", |builder| builder.identity(key)).await.unwrap()
    };
    assert!(tokio::join!(may_publish(&client, "jobs"), join).0);
    assert_eq!(client.stats().reconnects, 0);
}

#[tokio::test(start_paused = true)]
async fn a_conn_outlasts_the_failure_of_its_member_but_a_new_one_waits_for_its_return() {
    let (folder, mut cluster) = (TempDir::new().unwrap(), Cluster::new(3));
    let host = start_host(&mut cluster, &folder).await;
    let own = host.connect_broker().await.unwrap();
    let key = SecretKey::generate();
    cluster.start_with("worker", |builder| builder.identity(key.clone())).await.unwrap();
    cluster.start("witness").await.unwrap();
    cluster.converged().await;
    let client = connect_with(&cluster, &key).await;
    let mut jobs = client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.unwrap();

    cluster.partition(&["worker"]);
    wait_for_status(&host, MemberStatus::Suspected).await;
    assert!(may_publish(&own, "jobs").await);
    assert_eq!((next_job(&mut jobs).await, client.stats().reconnects), (0, 0));

    wait_for_status(&host, MemberStatus::Failed).await;
    assert!(may_publish(&own, "jobs").await);
    assert_eq!((next_job(&mut jobs).await, client.stats().reconnects), (0, 0));
    let later = connect_with(&cluster, &key).await;
    assert!(!may_publish(&later, "jobs").await);
    cluster.heal();
    cluster.converged().await;
    assert!(may_publish(&later, "jobs").await);
}

#[tokio::test(start_paused = true)]
async fn a_broker_whose_topics_need_no_trust_keeps_the_conn_of_a_member_that_leaves() {
    let (folder, mut cluster) = (TempDir::new().unwrap(), Cluster::new(5));
    let host = start_host(&mut cluster, &folder).await;
    let broker = host.broker().unwrap();
    let mut config = broker.config();
    for topic in config.topics.values_mut() {
        topic.publish = Access::Anybody;
        topic.subscribe = Access::Anybody;
    }
    broker.reload(config).unwrap();
    let key = SecretKey::generate();
    cluster.start_with("worker", |builder| builder.identity(key.clone())).await.unwrap();
    cluster.converged().await;
    let client = connect_with(&cluster, &key).await;
    assert!(may_publish(&client, "jobs").await);
    cluster.leave("worker").await;
    wait_for_status(&host, MemberStatus::Left).await;
    assert!(may_publish(&client, "jobs").await);
    assert_eq!(client.stats().reconnects, 0);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_outlasts_a_restart_of_the_host() {
    let (folder, mut cluster) = (TempDir::new().unwrap(), Cluster::new(4));
    start_host(&mut cluster, &folder).await;
    let client = cluster.start("worker").await.unwrap().connect_broker().await.unwrap();
    let mut jobs = client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.unwrap();
    cluster.leave("host").await;
    let own = start_host(&mut cluster, &folder).await.connect_broker().await.unwrap();
    assert!(may_publish(&own, "jobs").await);
    assert_eq!(next_job(&mut jobs).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_publisher_keeps_its_conn_while_its_node_restarts() {
    let (folder, mut cluster) = (TempDir::new().unwrap(), Cluster::new(6));
    let host = start_host(&mut cluster, &folder).await;
    let key = SecretKey::generate();
    cluster.start_with("app", |builder| builder.identity(key.clone())).await.unwrap();
    cluster.converged().await;
    let publisher = connect_with(&cluster, &key).await;
    let consumer = connect_with(&cluster, &key).await;
    assert!(may_publish(&publisher, "jobs").await && may_publish(&consumer, "jobs").await);
    cluster.leave("app").await;
    wait_for_status(&host, MemberStatus::Left).await;
    assert!(may_publish(&publisher, "jobs").await);
    assert!(!may_publish(&connect_with(&cluster, &key).await, "jobs").await);
    assert!(consumer.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await.is_err());

    cluster.start_with("app", |builder| builder.identity(key.clone())).await.unwrap();
    cluster.converged().await;
    assert!(may_publish(&publisher, "jobs").await);
    assert_eq!(publisher.stats().reconnects, 0);

    cluster.leave("app").await;
    wait_for_status(&host, MemberStatus::Left).await;
    host.gossip().forget(key.node()).await.unwrap();
    sleep_until(Instant::now() + Duration::from_secs(10)).await;
    assert!(!may_publish(&publisher, "jobs").await);
}

/// Starts a member with a broker, a second after the last start.
async fn start_broker(cluster: &mut Cluster, name: &str) -> Node {
    sleep_until(Instant::now() + Duration::from_secs(1)).await;
    let listen = format!("mem://{name}:2");
    let started = cluster.start_with(name, |builder| {
        builder.set("broker.listen", listen).set("topics", "jobs:queue")
    });
    started.await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn new_clients_meet_the_running_ones_after_each_restart_of_a_broker() {
    let warnings = Warnings::capture();
    let mut cluster = Cluster::new(7);
    let app = cluster.start("app").await.unwrap();
    start_broker(&mut cluster, "a").await;
    start_broker(&mut cluster, "b").await;
    cluster.converged().await;
    let worker = app.connect_broker().await.unwrap();
    let mut jobs = worker.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.unwrap();
    for (restarted, other) in [("a", "b"), ("b", "a"), ("a", "b")] {
        cluster.leave(restarted).await;
        start_broker(&mut cluster, restarted).await;
        cluster.converged().await;
        let expected = [other, restarted].map(|name| cluster.node(name).id());
        for name in ["app", "a", "b"] {
            let order: Vec<_> = cluster.node(name).brokers().iter().map(|(id, _)| *id).collect();
            assert_eq!(order, expected, "at {name}");
        }
        assert!(may_publish(&app.connect_broker().await.unwrap(), "jobs").await);
        assert_eq!(next_job(&mut jobs).await, 0);
        assert!(timeout(Duration::from_secs(20), jobs.next()).await.is_err());
    }
    assert_eq!(warnings.find(&["older broker"]), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn clients_do_not_return_to_a_broker_whose_restart_gossip_has_not_reported_yet() {
    let key = SecretKey::generate();
    let host = |builder: NodeBuilder| {
        builder.identity(key.clone()).set("broker.listen", "mem://a:2").set("topics", "jobs:queue")
    };
    for pause in (1..200).step_by(40) {
        let mut cluster = Cluster::new(9);
        let app = cluster.start("app").await.unwrap();
        cluster.start_with("a", host).await.unwrap();
        start_broker(&mut cluster, "b").await;
        cluster.converged().await;
        let worker = app.connect_broker().await.unwrap();
        let mut jobs = worker.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await.unwrap();
        cluster.crash("a").await;
        sleep_until(Instant::now() + Duration::from_millis(pause)).await;
        // The new process knows no member, so the client can reach it before its record spreads.
        let restarted = host(cluster.builder("a", Admission::Open).unwrap());
        let _restarted = restarted.start().await.unwrap();
        sleep_until(Instant::now() + Duration::from_secs(10)).await;
        assert!(may_publish(&app.connect_broker().await.unwrap(), "jobs").await);
        assert_eq!(next_job(&mut jobs).await, 0, "after {pause} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_warns_while_it_has_clients_or_jobs_and_an_older_one_is_alive() {
    let warnings = Warnings::capture();
    let mut cluster = Cluster::new(8);
    let older = start_broker(&mut cluster, "older").await.id().to_string();
    start_broker(&mut cluster, "host").await;
    cluster.converged().await;
    let warned_within_minutes = async || {
        warnings.take();
        sleep_until(Instant::now() + Duration::from_mins(5)).await;
        warnings.find(&["older broker", &older]).concat()
    };
    assert_eq!(warned_within_minutes().await, "");
    let client = connect_with(&cluster, &SecretKey::generate()).await;
    assert!(warned_within_minutes().await.contains("clients=1 jobs=0"));
    assert!(may_publish(&client, "jobs").await);
    let _ = client.close(TEST_TIMEOUT).await;
    assert!(warned_within_minutes().await.contains("clients=0 jobs=1"));
    cluster.leave("older").await;
    assert_eq!(warned_within_minutes().await, "");
}
