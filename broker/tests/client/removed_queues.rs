//! No reload destroys the jobs of a queue.

use std::time::Duration;

use rumormill_broker::{
    Access, AckPolicy, Client, Config, Ended, Routing, Subscription, SubscriptionEvent,
    TopicConfig, TopicStats, wire::EndReason,
};
use rumormill_testkit::{Warnings, soon, until};

use crate::client::{
    scripted_broker::message,
    test_broker::{TestBroker, name},
};

fn config(topics: &[(&str, TopicConfig)]) -> Config {
    let topics = topics.iter().map(|(text, topic)| (name(text), topic.clone()));
    Config { topics: topics.collect(), ..Config::default() }
}

/// Starts a broker whose queue `jobs.a` has the jobs "1" to "3". Returns it with their publisher.
async fn filled(topics: &[(&str, TopicConfig)]) -> (TestBroker, Client) {
    let test = TestBroker::with("mem", config(topics)).await;
    let client = test.client().await;
    for job in ["1", "2", "3"] {
        soon(client.publish_to("jobs.a", job)).await.expect("a receipt");
    }
    (test, client)
}

fn reload(test: &TestBroker, topics: &[(&str, TopicConfig)]) {
    assert_eq!(test.broker.reload(config(topics)).expect("a valid change").left, []);
}

fn stats(test: &TestBroker, topic: &str) -> Option<TopicStats> {
    test.broker.stats().topics.get(topic).cloned()
}

/// Consumes these jobs of a removed queue, which has to end then.
async fn drain(test: &TestBroker, queue: &str, jobs: &[&str]) {
    let mut consumer = test.subscribe(queue).await;
    for job in jobs {
        assert_eq!(message(&mut consumer).await.payload, job);
    }
    assert_eq!(soon(consumer.next()).await, None);
    assert_eq!(consumer.ended(), Some(Ended::Broker(EndReason::Removed)));
}

#[tokio::test(start_paused = true)]
async fn a_removed_queue_refuses_new_jobs_and_ends_when_it_is_empty() {
    for entry in ["jobs.a", "jobs.*"] {
        let (test, publisher) = filled(&[(entry, TopicConfig::queue())]).await;
        reload(&test, &[]);
        for client in [publisher, test.client().await] {
            let refused = soon(client.publish_to("jobs.a", "4")).await.expect_err("it is removed");
            assert!(refused.to_string().contains("no such topic"), "{refused}");
        }
        let queue = stats(&test, "jobs.a").expect("it is listed");
        assert_eq!((queue.removed, queue.queued.messages), (true, 3));
        drain(&test, "jobs.a", &["1", "2", "3"]).await;
        assert_eq!(stats(&test, "jobs.a"), None);
        soon(test.client().await.subscribe_to("jobs.a")).await.expect_err("it has ended");
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_queue_ends_with_the_reload() {
    let test = TestBroker::with("mem", config(&[("jobs", TopicConfig::queue())])).await;
    reload(&test, &[]);
    assert_eq!(stats(&test, "jobs"), None);
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_comes_back_has_its_jobs() {
    for entry in ["jobs.a", "jobs.*"] {
        let (test, publisher) = filled(&[("jobs.a", TopicConfig::queue())]).await;
        reload(&test, &[("jobz.a", TopicConfig::queue())]);
        reload(&test, &[("jobx.a", TopicConfig::queue())]);
        reload(&test, &[(entry, TopicConfig::queue())]);
        soon(publisher.publish_to("jobs.a", "4")).await.expect("it is back");
        let mut consumer = test.subscribe("jobs.a").await;
        for job in ["1", "2", "3", "4"] {
            assert_eq!(message(&mut consumer).await.payload, job);
        }
        consumer.unsubscribe().await;
        let queue = stats(&test, entry).expect("it stays");
        assert_eq!((queue.removed, queue.confirmed), (false, 4));
    }
}

#[tokio::test(start_paused = true)]
async fn a_fanout_topic_gets_the_name_once_the_queue_is_empty() {
    for (queue, fanout) in [("jobs.a", ">"), ("jobs.*", "jobs.a"), ("jobs.>", "jobs.*")] {
        let (test, publisher) = filled(&[(queue, TopicConfig::queue())]).await;
        reload(&test, &[(fanout, TopicConfig::default())]);
        let mut all = test.subscribe("jobs.*").await;
        soon(publisher.publish_to("jobs.a", "4")).await.expect_err("the queue has the name");
        drain(&test, "jobs.a", &["1", "2", "3"]).await;
        soon(publisher.publish_to("jobs.a", "5")).await.expect("the fanout topic has it");
        assert_eq!(message(&mut all).await.payload, "5");
        assert_eq!(stats(&test, fanout).expect("it is listed").routing, Routing::Fanout);
    }
}

/// Starts a broker with the queue `jobs.a` beside a fanout pattern, and misspells the entry of that queue.
async fn misspelled(entry: &str) -> (TestBroker, Client, Subscription) {
    let any = (">", TopicConfig::default());
    let test = TestBroker::with("mem", config(&[(entry, TopicConfig::queue()), any.clone()])).await;
    let publisher = test.client().await;
    let consumer = test.subscribe("jobs.a").await;
    for typed in ["jobz", "jobx"] {
        reload(&test, &[(&entry.replace("jobs", typed), TopicConfig::queue()), any.clone()]);
        soon(publisher.publish_to("jobs.a", "lost")).await.expect_err("no topic would keep it");
    }
    (test, publisher, consumer)
}

#[tokio::test(start_paused = true)]
async fn a_typing_error_makes_no_queue_a_fanout_topic() {
    for entry in ["jobs.a", "jobs.*"] {
        let warnings = Warnings::capture();
        let (test, publisher, mut consumer) = misspelled(entry).await;
        assert_eq!(warnings.find(&["a renamed queue", "topic=jobs.a"]).len(), 1, "{warnings:?}");
        reload(&test, &[(entry, TopicConfig::queue()), (">", TopicConfig::default())]);
        soon(publisher.publish_to("jobs.a", "1")).await.expect("it is back");
        assert_eq!(message(&mut consumer).await.payload, "1");
        assert_eq!(stats(&test, "jobx.a"), None, "the correction renames no queue");
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_or_a_new_entry_frees_the_name_of_a_renamed_queue() {
    for entry in [None, Some("jobs.a"), Some("jobs.>")] {
        let (test, publisher, mut consumer) = misspelled("jobs.a").await;
        match entry {
            Some(entry) => reload(&test, &[">", entry].map(|it| (it, TopicConfig::default()))),
            None => assert_eq!(test.broker.purge(&name("jobs.a")), Ok(0)),
        }
        assert_eq!(soon(consumer.next()).await, None);
        soon(publisher.publish_to("jobs.a", "1")).await.expect("the fanout topic has the name");
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_queue_keeps_its_access_list_and_is_in_the_report_of_a_stop() {
    let closed = TopicConfig { subscribe: Access::Only(vec![]), ..TopicConfig::queue() };
    let (test, client) = filled(&[("jobs.a", closed)]).await;
    reload(&test, &[(">", TopicConfig::default())]);
    soon(client.subscribe_to("jobs.a")).await.expect_err("it admits no client");
    let report = test.broker.stop(Duration::from_secs(1)).await;
    let left = report.left.iter().filter(|it| it.left.topic.as_str() == "jobs.a");
    assert_eq!(left.map(|it| it.left.messages).sum::<u64>(), 3, "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn publishers_that_wait_for_room_are_refused() {
    let full = TopicConfig { max_messages: 3, ..TopicConfig::queue() };
    let (test, publisher) = filled(&[("jobs.a", full)]).await;
    let remove = async {
        until(|| stats(&test, "jobs.a").is_some_and(|queue| queue.blocked)).await;
        reload(&test, &[]);
    };
    let (published, ()) = tokio::join!(soon(publisher.publish_to("jobs.a", "4")), remove);
    published.expect_err("it is removed");
    drain(&test, "jobs.a", &["1", "2", "3"]).await;
}

#[tokio::test(start_paused = true)]
async fn dead_letters_survive_the_removal_of_either_queue() {
    for is_target_removed in [false, true] {
        let source = TopicConfig {
            dead_letter: Some(name("dead")),
            max_deliveries: 1,
            ..TopicConfig::queue()
        };
        let target = ("dead", TopicConfig::queue());
        let (test, client) = filled(&[("jobs.a", source), target.clone()]).await;
        reload(&test, Vec::from_iter((!is_target_removed).then_some(target)).as_slice());
        let subscribing = client.subscribe_to("jobs.a").ack_policy(AckPolicy::Manual);
        let mut consumer = soon(subscribing).await.expect("it is there");
        let mut failed = 0;
        while failed < 30
            && let Some(SubscriptionEvent::Message(job)) = consumer.next().await
        {
            consumer.nack(&job);
            failed += 1;
        }
        let holder = if is_target_removed { "jobs.a" } else { "dead" };
        assert_eq!(stats(&test, holder).expect("it has the jobs").queued.messages, 3);
        assert_eq!(failed, if is_target_removed { 30 } else { 3 });
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_ends_a_removed_queue() {
    let (test, _publisher) = filled(&[("jobs.*", TopicConfig::queue())]).await;
    reload(&test, &[]);
    assert_eq!(test.broker.purge(&name("jobs.a")), Ok(3));
    assert_eq!(stats(&test, "jobs.a"), None);
}

#[tokio::test(start_paused = true)]
async fn lower_limits_drop_no_job() {
    let (test, publisher) = filled(&[("jobs.a", TopicConfig::queue())]).await;
    let long = "x".repeat(100_000);
    soon(publisher.publish_to("jobs.a", long.clone())).await.expect("a receipt");
    let small =
        TopicConfig { max_messages: 1, max_bytes: 1, max_message_size: 1, ..TopicConfig::queue() };
    let mut lower = config(&[("jobs.a", small)]);
    lower.limits.memory = 64 << 10;
    test.broker.reload(lower).expect("a valid change");
    let mut consumer = test.subscribe("jobs.a").await;
    for job in ["1", "2", "3", &long] {
        assert_eq!(message(&mut consumer).await.payload, job);
    }
}

#[tokio::test(start_paused = true)]
async fn a_created_queue_with_jobs_outlives_unused_topics() {
    let topics = [("jobs.*", TopicConfig::queue()), ("other.*", TopicConfig::default())];
    for is_removed in [false, true] {
        let (test, client) = filled(&topics).await;
        reload(&test, &topics[usize::from(is_removed)..]);
        // Unused topics are removed from 1,024 on.
        for number in 0..1_100 {
            soon(client.publish_to(format!("other.{number}"), "x")).await.expect("a receipt");
        }
        assert_eq!(message(&mut test.subscribe("jobs.a").await).await.payload, "1");
    }
}
