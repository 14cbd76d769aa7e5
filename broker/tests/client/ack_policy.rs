//! A subscription to a queue has to choose its ack policy. Time is virtual.

use std::collections::BTreeSet;

use rumormill_broker::{
    AckPolicy, Broker, Client, Ended, SubscribeError, SubscriptionEvent, TopicConfig,
};
use rumormill_testkit::{soon, until};
use tokio::{task::JoinSet, time::timeout};

use super::{
    scenario::SECOND,
    scripted_broker::message,
    test_broker::{TestBroker, name, subscribe_error},
    workers::pass,
};

#[tokio::test(start_paused = true)]
async fn a_queue_refuses_a_subscription_without_a_policy_and_keeps_its_jobs() {
    let server = TestBroker::new("mem").await;
    let client = server.client().await;
    client.publish_to("queue", "job").await.unwrap();
    let error = subscribe_error(client.subscribe_to("queue").await.unwrap_err());
    assert_eq!(error, SubscribeError::NoAckPolicy(name("queue")));
    let text = error.to_string();
    assert!(text.contains("AckPolicy::Auto") && text.contains("AckPolicy::Manual"), "{text}");

    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Manual).await.unwrap();
    assert_eq!(message(&mut jobs).await.redelivered, 0);
    client.subscribe_to("fan").await.expect("a fanout topic needs no policy");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_without_a_policy_ends_when_its_topic_becomes_a_queue() {
    let server = TestBroker::new("mem").await;
    let client = server.client().await;
    let mut events = client.subscribe_to("fan").await.unwrap();
    let mut config = server.broker.config();
    config.topics.insert(name("fan"), TopicConfig::queue());
    let _ = server.broker.stop(SECOND).await;
    let broker = Broker::start(server.registry.clone(), None, config).unwrap();
    broker.listen(&server.addr).await.unwrap();
    client.publish_to("fan", "job").await.unwrap();

    assert_eq!((soon(events.next()).await, events.ended()), (None, Some(Ended::NoAckPolicy)));
    until(|| broker.stats().topics["fan"].subscribers == 0).await;
    assert_eq!(message(&mut server.subscribe("fan").await).await.redelivered, 0);
}

#[tokio::test(start_paused = true)]
async fn a_worker_with_tasks_loses_no_job_in_an_outage_or_a_restart() {
    for is_up in [false, true] {
        let server = TestBroker::new("mem").await;
        let client = server.client().await;
        for _ in 0..100 {
            client.publish_to("queue", "job").await.unwrap();
        }
        let mut done = BTreeSet::new();
        for (time, is_up) in [(SECOND * 11 / 2, is_up), (SECOND * 600, true)] {
            timeout(time, work(server.client().await, is_up, &mut done)).await.unwrap_err();
        }
        assert_eq!(done.len(), 100);
    }
}

/// Runs eight jobs at once, which fail unless their database is up.
async fn work(client: Client, is_up: bool, done: &mut BTreeSet<u64>) {
    let mut jobs =
        client.subscribe_to("queue").ack_policy(AckPolicy::Manual).await.expect("a queue");
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(Ok(job)) = running.join_next() => {
                if is_up {
                    jobs.ack(&job);
                    done.insert(job.seq);
                } else {
                    jobs.nack(&job);
                }
            }
            Some(SubscriptionEvent::Message(job)) = jobs.next(), if running.len() < 8 => {
                running.spawn(async {
                    pass(SECOND).await;
                    job
                });
            }
        }
    }
}
