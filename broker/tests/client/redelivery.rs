//! A queue waits longer before each redelivery, and other jobs go on meanwhile. Time is virtual.

use std::{num::NonZeroU64, time::Duration};

use rumormill_broker::{
    AckPolicy, Backoff, Client, Config, Delivery, Message, OverflowPolicy, Subscription,
    SubscriptionBatch, SubscriptionEvent, TopicConfig, TopicStats,
};
use tokio::time::{Instant, timeout};

use super::{
    test_broker::{TestBroker, name},
    workers::{Backlog, Version, limited_queue, pass},
};

/// A queue that a pattern has created, and its only worker.
struct Queue {
    server: TestBroker,
    client: Client,
    jobs: Subscription,
}

impl Queue {
    async fn new(config: TopicConfig, backoff: Option<Backoff>, count: usize) -> Self {
        let config = TopicConfig { backoff: backoff.unwrap_or_default(), ..config };
        let config = Config { topics: [(name("jobs.*"), config)].into(), ..Config::default() };
        let server = TestBroker::with("mem", config).await;
        let client = server.client().await;
        for _ in 0..count {
            client.publish_to(JOBS, "job").await.expect("room");
        }
        let jobs = client.subscribe_to(JOBS).ack_policy(AckPolicy::Manual).await.expect("a queue");
        Self { server, client, jobs }
    }

    /// Returns a queue whose jobs wait for 100 to 150 s.
    async fn with_delayed(config: TopicConfig, count: usize) -> Self {
        let mut queue = Self::new(config, Some(Backoff::new([SECOND * 100])), count).await;
        for _ in 0..count {
            let job = queue.next().await.expect("a job");
            queue.jobs.nack(&job);
        }
        pass(SECOND).await;
        queue
    }

    async fn next(&mut self) -> Option<Delivery> {
        let event = timeout(SECOND * 200, self.jobs.next()).await.ok()??;
        let SubscriptionEvent::Message(job) = event else { panic!("a queue has no gaps") };
        Some(job)
    }

    fn stats(&self) -> TopicStats {
        self.server.broker.stats().topics["jobs.*"].clone()
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_outlast_an_outage_of_a_minute() {
    let mut queue = Queue::new(limited_queue(), None, 100).await;
    let back = Instant::now() + SECOND * 60;
    while let Some(job) = queue.next().await {
        if Instant::now() < back { queue.jobs.nack(&job) } else { queue.jobs.ack(&job) }
    }
    let stats = queue.stats();
    assert_eq!((stats.confirmed, stats.delivered.messages, stats.redelivered), (100, 500, 400));
}

#[tokio::test(start_paused = true)]
async fn a_topic_sets_its_delays_or_switches_them_off() {
    for (backoff, delays) in [
        (None, [0, 0, 2, 15, 50]),
        (Some(Backoff::new([SECOND, SECOND * 7])), [0, 1, 7, 7, 7]),
        (Some(Backoff::off()), [0; 5]),
    ] {
        let mut queue = Queue::new(limited_queue(), backoff, 1).await;
        for delay in delays.map(Duration::from_secs) {
            let start = Instant::now();
            let job = queue.next().await.unwrap();
            assert!((delay..=delay * 3 / 2).contains(&start.elapsed()), "{:?}", start.elapsed());
            queue.jobs.nack(&job);
        }
        assert_eq!((queue.next().await, queue.stats().given_up), (None, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn new_jobs_pass_delayed_ones_which_return_spread_out() {
    let mut queue = Queue::with_delayed(TopicConfig::queue(), 50).await;
    let start = Instant::now();
    queue.client.publish_to(JOBS, "new").await.unwrap();
    let mut seconds = Vec::new();
    while let Some(job) = queue.next().await {
        seconds.push(start.elapsed().as_secs());
        queue.jobs.ack(&job);
    }
    seconds.dedup();
    assert!(seconds[0] == 0 && seconds[1] >= 99 && seconds.len() > 20, "{seconds:?}");
}

#[tokio::test(start_paused = true)]
async fn delayed_jobs_at_most_double_the_bounds() {
    for policy in [OverflowPolicy::Block, OverflowPolicy::DropNewest, OverflowPolicy::DropOldest] {
        let config = TopicConfig { max_messages: 2, policy, ..TopicConfig::queue() };
        let mut queue = Queue::with_delayed(config, 2).await;
        for _ in 0..2 {
            queue.client.publish_to(JOBS, "job").await.unwrap();
            let job = queue.next().await.unwrap();
            queue.jobs.nack(&job);
            pass(SECOND).await;
        }
        let receipt = timeout(SECOND, queue.client.publish_to(JOBS, "new")).await;
        let is_accepted = policy == OverflowPolicy::DropOldest;
        assert_eq!(matches!(receipt, Ok(Ok(_))), is_accepted);
        assert_eq!(queue.stats().queued.messages, if is_accepted { 2 } else { 4 });
        assert_eq!(queue.next().await.unwrap().payload == "new", is_accepted);
    }
}

#[tokio::test(start_paused = true)]
async fn switching_the_backoff_off_ends_the_delays() {
    let mut queue = Queue::with_delayed(TopicConfig::queue(), 1).await;
    queue.server.broker.set_backoff([(name("jobs.*"), Backoff::off())].into());
    assert!(timeout(SECOND, queue.next()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_stop_redelivers_without_delays() {
    let mut queue = Queue::with_delayed(TopicConfig::queue(), 2).await;
    let broker = queue.server.broker.clone();
    let stop = tokio::spawn(async move { broker.stop(SECOND * 5).await });
    for settle in [Subscription::ack, Subscription::nack, Subscription::ack] {
        let job = queue.next().await.unwrap();
        settle(&mut queue.jobs, &job);
    }
    assert_eq!(stop.await.unwrap().left, []);
}

#[tokio::test(start_paused = true)]
async fn a_stop_during_an_outage_reports_each_job_that_is_not_done() {
    for (outage, left) in [(SECOND * 2, 0), (SECOND * 60, 20)] {
        let mut queue = Queue::with_delayed(TopicConfig::queue(), 20).await;
        let broker = queue.server.broker.clone();
        let stop = tokio::spawn(async move { broker.stop(SECOND * 10).await });
        let back = Instant::now() + outage;
        while let Some(job) = queue.next().await {
            if Instant::now() < back { queue.jobs.nack(&job) } else { queue.jobs.ack(&job) }
        }
        let report = stop.await.unwrap();
        let listed = report.left.iter().flat_map(|range| range.left.from..=range.left.to);
        assert_eq!(Vec::from_iter(listed), Vec::from_iter(1..=left));
        assert_eq!((queue.stats().confirmed, queue.stats().given_up), (20 - left, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn publishers_that_wait_keep_their_order_and_hold_up_no_other_topic() {
    let config = TopicConfig { max_messages: 1, ..TopicConfig::queue() };
    let mut queue = Queue::new(config, None, 0).await;
    for number in 0..120 {
        let job = Message::new(name(JOBS), vec![number; 100_000]).with_header("Trace", "7");
        drop(queue.client.publish(&job.unwrap()).unwrap());
    }
    timeout(SECOND, queue.client.publish_to("jobs.other", "job")).await.unwrap().unwrap();
    // The broker still has the messages whose receipts are overdue.
    pass(SECOND * 100).await;
    for number in 0..120 {
        let job = queue.next().await.unwrap();
        assert_eq!(job.payload[0], number);
        queue.jobs.ack(&job);
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_long_messages_takes_one_round_trip() {
    let latency = Duration::from_millis(75);
    let backlog = Backlog::new(Vec::new(), Version::Current, latency).await;
    backlog.network.set_downlink("broker", NonZeroU64::new(1 << 30));
    let client = backlog.connect().await;
    let start = Instant::now();
    let job = Message::new(name("jobs"), vec![0; 100_000]);
    for receipt in Vec::from_iter((0..80).map(|_| client.publish(&job).unwrap())) {
        receipt.await.unwrap();
    }
    assert!(start.elapsed() < latency * 3, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_job_times_out_after_its_last_report_of_progress() {
    let mut queue = Queue::new(limited_queue(), None, 2).await;
    let start = Instant::now();
    let first = queue.next().await.unwrap();
    queue.next().await.unwrap();
    pass(SECOND * 20).await;
    queue.jobs.in_progress(&first);
    for expected in [(2, 30), (1, 50)] {
        assert_eq!((queue.next().await.unwrap().seq, start.elapsed().as_secs()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_makes_its_worker_unsubscribe_is_given_up_alone() {
    let config = TopicConfig { ack_timeout: SECOND * 300, ..limited_queue() };
    let mut queue = Queue::new(config, None, 10).await;
    while let Some(first) = queue.next().await {
        let mut running = vec![first];
        while let Ok(Some(job)) = timeout(SECOND * 20, queue.next()).await {
            running.push(job);
        }
        if running.iter().any(|job| job.seq == 5) {
            drop(queue.jobs);
            queue.jobs =
                queue.client.subscribe_to(JOBS).ack_policy(AckPolicy::Manual).await.unwrap();
        } else {
            running.iter().for_each(|job| queue.jobs.ack(job));
        }
    }
    assert_eq!((queue.stats().confirmed, queue.stats().given_up), (9, 1));
}

#[tokio::test(start_paused = true)]
async fn the_delay_of_a_last_delivery_does_not_grow_with_max_deliveries() {
    let config = TopicConfig { max_deliveries: 20, ..TopicConfig::queue() };
    let mut queue = Queue::new(config, None, 1).await;
    queue.next().await.unwrap();
    queue.jobs.unsubscribe().await;
    queue.jobs = queue.client.subscribe_to(JOBS).ack_policy(AckPolicy::Manual).await.unwrap();
    for _ in 1..20 {
        let start = Instant::now();
        let job = timeout(SECOND * 3600, queue.jobs.next()).await;
        let Ok(Some(SubscriptionEvent::Message(job))) = job else { panic!("no job") };
        assert!(start.elapsed() < SECOND * 91, "{:?}", start.elapsed());
        queue.jobs.nack(&job);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_second_delivery_of_five_or_more_is_joined_again() {
    for (max_deliveries, expected) in [(3, &[1, 1][..]), (4, &[1, 1, 1]), (5, &[64, 1, 1, 1])] {
        let config = TopicConfig { max_deliveries, ..TopicConfig::queue() };
        let Queue { server: _server, client, jobs } = Queue::new(config, None, 1_000).await;
        jobs.unsubscribe().await;
        let mut rows =
            client.subscribe_to(JOBS).ack_policy(AckPolicy::Manual).join_batches().await.unwrap();
        let mut longest = vec![0; max_deliveries.into()];
        while let Ok(Some(SubscriptionBatch::Messages(batch))) =
            timeout(SECOND * 200, rows.next_batch()).await
        {
            for row in batch.iter().map(|row| row.to_delivery()) {
                let longest = &mut longest[usize::from(row.redelivered)];
                *longest = batch.len().max(*longest);
                rows.nack(&row);
            }
        }
        assert_eq!(longest[1..], *expected);
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_whose_delays_are_over_regain_their_order() {
    let mut queue = Queue::with_delayed(TopicConfig::queue(), 20).await;
    queue.jobs.unsubscribe().await;
    pass(SECOND * 150).await;
    queue.jobs = queue.client.subscribe_to(JOBS).ack_policy(AckPolicy::Auto).await.unwrap();
    for seq in 1..=20 {
        assert_eq!(queue.next().await.unwrap().seq, seq);
    }
}

const JOBS: &str = "jobs.mail";
const SECOND: Duration = Duration::from_secs(1);
