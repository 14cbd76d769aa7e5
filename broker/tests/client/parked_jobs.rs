//! A queue with default settings parks the jobs that keep failing, and loses none. Time is virtual.

use std::{sync::Arc, time::Duration};

use rumormill_broker::{
    AckPolicy, Client, Config, QueueError, Routing, SubscriptionEvent, TopicConfig, TopicStats,
    UndeliveredState,
};
use rumormill_primitives::sync::Mutex;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    scenario::{Fault, HANG_TIME, HEALTHY, SECOND, Scenario, Symptom, Worker},
    scripted_broker::message,
    test_broker::{TestBroker, name},
    workers::pass,
};

/// A queue with workers. A job takes a second, and is bad if its payload says so.
struct Shop {
    server: Arc<TestBroker>,
    producer: Client,
    faults: Arc<Mutex<Faults>>,
    workers: JoinSet<()>,
}

/// How all jobs fail, and how the bad ones do.
#[derive(Clone, Copy)]
struct Faults {
    outage: Option<Symptom>,
    bad_jobs: Option<Symptom>,
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_done_soon_after_an_outage_of_ten_minutes() {
    for symptom in [Symptom::Nack, Symptom::Crash, Symptom::Close, Symptom::Timeout] {
        let scenario = Scenario {
            queue: TopicConfig::queue(),
            outage: Some(Fault { time: Duration::ZERO..600 * SECOND, symptom }),
            ..Scenario::new(1_000, SECOND, vec![HEALTHY; 4])
        };
        for job in scenario.run().await.jobs {
            assert!(job.done_at.unwrap() < (600 + 250 + 120) * SECOND, "{symptom:?}: {job:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nacked_jobs_are_done_within_one_pass_and_the_last_delay_however_many_are_bad() {
    let time = SECOND / 10;
    // In the last case, jobs arrive until the outage ends, and their redeliveries go first.
    for (bad_tenths, interval, outage, max_wait) in [
        (5, Duration::ZERO, 2_000, 75 + 50),
        (9, Duration::ZERO, 2_000, 75 + 50),
        (5, 2 * time, 600, 600),
    ] {
        let mut scenario = Scenario {
            queue: TopicConfig::queue(),
            interval,
            fails_after: time,
            outage: Some(Fault { time: Duration::ZERO..outage * SECOND, symptom: Symptom::Nack }),
            ..Scenario::new(3_000, time, vec![HEALTHY; 4])
        };
        for (index, job) in scenario.jobs.iter_mut().enumerate() {
            job.symptom = (index * 7_919 % 1_009 % 10 < bad_tenths).then_some(Symptom::Nack);
        }
        let last = scenario.run().await.jobs.iter().filter_map(|job| job.done_at).max().unwrap();
        assert!(last < (outage + max_wait) * SECOND, "{bad_tenths}: {last:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn new_jobs_go_before_parked_ones() {
    let shop = Shop::with_parked(1_000).await;
    shop.faults.lock().bad_jobs = None;
    pass(60 * SECOND).await;
    shop.publish(GOOD, 40).await;
    pass(12 * SECOND).await;
    let stats = shop.stats();
    assert!(stats.queued == stats.parked_jobs && stats.queued.messages > 500, "{stats:?}");
}

#[tokio::test(start_paused = true)]
async fn parked_jobs_that_crash_or_hang_their_workers_hold_up_no_new_ones() {
    for symptom in [Symptom::Crash, Symptom::Timeout] {
        let shop = Shop::with_costly(20, symptom).await;
        let before = shop.stats().delivered.messages;
        for done in 1..=600 {
            shop.publish(GOOD, 1).await;
            pass(SECOND * 11 / 10).await;
            assert_eq!(shop.stats().confirmed, done, "{symptom:?}");
        }
        let tries = shop.stats().delivered.messages - before - 600;
        assert!((6..=14).contains(&tries), "{symptom:?}: {tries}");
        assert_eq!(shop.stats().parked_jobs.messages, 20);
    }
}

#[tokio::test(start_paused = true)]
async fn each_success_lets_one_more_job_be_tried_that_has_crashed_its_worker() {
    let shop = Shop::new(TopicConfig::queue()).await;
    shop.faults.lock().outage = Some(Symptom::Crash);
    shop.publish(GOOD, 100).await;
    pass(400 * SECOND).await;
    assert_eq!(shop.stats().parked_jobs.messages, 100);
    shop.faults.lock().outage = None;
    let mut most = 0;
    while let stats = shop.stats()
        && stats.confirmed < 100
    {
        let waiting = shop.server.broker.parked_jobs(&name("jobs"), .., 100).unwrap().len() as u64;
        let tried = stats.queued.messages - waiting;
        assert!(tried <= stats.confirmed + 1, "{stats:?}");
        most = most.max(tried);
        pass(SECOND / 4).await;
    }
    assert!(most >= 4, "all workers take part");
}

#[tokio::test(start_paused = true)]
async fn one_bad_job_crashes_a_worker_about_once_an_hour() {
    let shop = Shop::with_costly(1, Symptom::Crash).await;
    pass(Duration::from_hours(24)).await;
    let crashes = shop.stats().redelivered;
    assert!((28..=40).contains(&crashes), "{crashes}");
}

#[tokio::test(start_paused = true)]
async fn a_job_that_is_nacked_after_its_crashes_is_cheap_again() {
    let shop = Shop::with_costly(20, Symptom::Crash).await;
    shop.faults.lock().bad_jobs = Some(Symptom::Nack);
    // Some jobs have been tried twice, and their own delays have doubled each time.
    pass(4 * 80 * SECOND).await;
    shop.faults.lock().bad_jobs = None;
    pass((50 + 5) * SECOND).await;
    assert_eq!(shop.stats().confirmed, 20);
}

#[tokio::test(start_paused = true)]
async fn long_jobs_are_done_beside_a_parked_job_that_crashes_their_worker() {
    let workers = vec![Worker { slots: 10, ..HEALTHY }];
    let mut scenario = Scenario::new(100, 120 * SECOND, workers);
    scenario.queue = TopicConfig { ack_timeout: 600 * SECOND, ..TopicConfig::queue() };
    scenario.interval = 50 * SECOND;
    scenario.jobs[0].symptom = Some(Symptom::Crash);
    // Each try ends the other jobs of the worker, until these are parked and get their turn.
    for job in &scenario.run().await.jobs[1..] {
        assert!(job.done_at.unwrap() < job.accepted_at + 1_200 * SECOND, "{job:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_parked_job_that_hangs_for_good_takes_no_further_worker() {
    let Shop { server, workers, .. } = Shop::with_costly(4, Symptom::Crash).await;
    drop(workers);
    let mut stuck = JoinSet::new();
    for _ in 0..4 {
        let mut jobs = server.subscribe("jobs").await;
        stuck.spawn(async move { (jobs.next().await, jobs) });
    }
    pass(3_000 * SECOND).await;
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| stuck.try_join_next())).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn bad_jobs_before_and_after_an_outage_do_not_hide_its_backlog() {
    for has_later_jobs in [false, true] {
        let shop = Shop::with_parked(1_000).await;
        shop.faults.lock().outage = Some(Symptom::Nack);
        let good = 500;
        for step in 0..60 {
            shop.publish(GOOD, if step < 50 { good / 50 } else { 0 }).await;
            // These are parked just after the outage.
            shop.publish(BAD, if has_later_jobs && step >= 54 { 10 } else { 0 }).await;
            pass(10 * SECOND).await;
        }
        shop.faults.lock().outage = None;
        shop.publish(GOOD, has_later_jobs.into()).await;
        let deadline = Instant::now() + SECOND * (good as u32 / 4 + 120);
        while shop.stats().confirmed < good {
            assert!(Instant::now() < deadline, "{has_later_jobs}: {:?}", shop.stats());
            shop.publish(BAD, has_later_jobs.into()).await;
            pass(SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn old_jobs_that_crash_their_workers_do_not_hide_the_backlog_of_an_outage() {
    let shop = Shop::with_costly(20, Symptom::Crash).await;
    pass(2_000 * SECOND).await;
    shop.faults.lock().outage = Some(Symptom::Crash);
    shop.publish(GOOD, 100).await;
    pass(300 * SECOND).await;
    assert_eq!(shop.stats().parked_jobs.messages, 120);
    shop.faults.lock().outage = None;
    pass((75 + 100 + 5) * SECOND).await;
    assert_eq!(shop.stats().confirmed, 100);
}

#[tokio::test(start_paused = true)]
async fn no_job_waits_for_a_consumer_that_reads_no_more() {
    let shop = Shop::new(TopicConfig::queue()).await;
    let mut stuck = shop.server.subscribe("jobs").await;
    assert!(timeout(SECOND, stuck.next()).await.is_err());
    shop.publish(BAD, 100).await;
    pass(300 * SECOND).await;
    assert_eq!(shop.stats().parked_jobs.messages, 100);
}

#[tokio::test(start_paused = true)]
async fn an_operator_lists_retries_and_removes_parked_jobs() {
    let shop = Shop::with_parked(10).await;
    let broker = &shop.server.broker;
    let jobs = name("jobs");
    let page = broker.parked_jobs(&jobs, 3.., 2).unwrap();
    assert_eq!(Vec::from_iter(page.iter().map(|job| job.seq)), [3, 4]);
    assert!(page[0].payload == BAD && page[0].deliveries >= 5, "{page:?}");
    assert_eq!(broker.remove_parked(&jobs, 5..5), Ok(0));
    assert_eq!(broker.remove_parked(&jobs, ..=2), Ok(2));
    assert_eq!(broker.retry_parked(&jobs, 3..5), Ok(2));
    pass(SECOND).await;
    assert_eq!(shop.stats().parked_jobs.messages, 8, "one failure parks a job again");
    shop.faults.lock().bad_jobs = None;
    assert_eq!(broker.retry_parked(&jobs, ..), Ok(8));
    pass(3 * SECOND).await;
    let stats = shop.stats();
    assert_eq!((stats.confirmed, stats.purged, stats.queued.messages), (8, 2, 0));
    assert_eq!(stats.parked_jobs.messages, 0);
    assert_eq!(broker.purge(&name("dead")), Err(QueueError::NotAQueue { topic: name("dead") }));
    assert_eq!(broker.purge(&name("none")), Err(QueueError::Unknown { topic: name("none") }));
}

#[tokio::test(start_paused = true)]
async fn a_parked_job_holds_no_memory_of_its_batch() {
    let shop = Shop::new(TopicConfig::queue()).await;
    let good = "g".repeat(500);
    let publisher = shop.producer.publisher(name("jobs"));
    // Until its first receipt, a publisher sends each message alone.
    publisher.submit_when_room(&good).await.unwrap().await.unwrap();
    (0..41).for_each(|index| publisher.publish(if index == 20 { BAD } else { &good }).unwrap());
    pass(200 * SECOND).await;
    assert_eq!((shop.stats().confirmed, shop.stats().parked_jobs.messages), (41, 1));
    let used = shop.server.broker.stats().memory_used;
    assert!(used < 1_000, "{used}");
}

#[tokio::test(start_paused = true)]
async fn a_purge_removes_all_jobs_and_lets_publishers_go_on() {
    let shop = Shop::new(TopicConfig { max_messages: 20, ..TopicConfig::queue() }).await;
    shop.publish(BAD, 10).await;
    pass(200 * SECOND).await;
    shop.publish(GOOD, 10).await;
    let purge = async {
        pass(SECOND / 2).await;
        shop.server.broker.purge(&name("jobs"))
    };
    assert_eq!(tokio::join!(shop.publish(GOOD, 1), purge).1, Ok(20));
    pass(100 * SECOND).await;
    let stats = shop.stats();
    assert_eq!((stats.confirmed, stats.queued.messages, stats.parked_jobs.messages), (1, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_that_no_subscriber_would_get_is_parked() {
    let shop =
        Shop::new(TopicConfig { dead_letter: Some(name("dead")), ..TopicConfig::queue() }).await;
    shop.publish(BAD, 1).await;
    pass(200 * SECOND).await;
    assert_eq!((shop.stats().parked_jobs.messages, shop.stats().dead_lettered), (1, 0));
    let mut dead = shop.server.subscribe("dead").await;
    assert_eq!(timeout(60 * SECOND, message(&mut dead)).await.unwrap().payload, BAD);
    assert_eq!((shop.stats().queued.messages, shop.stats().dead_lettered), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_for_a_full_queue_is_parked() {
    let shop = Shop::new(TopicConfig::queue()).await;
    let mut config = shop.server.broker.config();
    config.topics.insert(name("full"), TopicConfig { max_messages: 2, ..TopicConfig::queue() });
    config.topics.get_mut("jobs").unwrap().dead_letter = Some(name("full"));
    shop.server.broker.reload(config).unwrap();
    shop.publish(BAD, 5).await;
    pass(200 * SECOND).await;
    assert_eq!((shop.stats().parked_jobs.messages, shop.stats().dead_lettered), (3, 2));
    assert_eq!(shop.server.broker.purge(&name("full")), Ok(2));
    assert_eq!(shop.server.broker.stats().topics["full"].queued.messages, 0);
}

#[tokio::test(start_paused = true)]
async fn a_stop_tries_parked_jobs_and_reports_those_that_fail_without_waiting() {
    for (bad_jobs, expected) in [(Some(Symptom::Nack), 3), (None, 0)] {
        let shop = Shop::with_parked(3).await;
        shop.faults.lock().bad_jobs = bad_jobs;
        let start = Instant::now();
        let left = shop.server.broker.stop(60 * SECOND).await.left;
        assert!(left.iter().all(|range| range.left.state == UndeliveredState::Held));
        assert_eq!(left.iter().map(|range| range.left.messages).sum::<u64>(), expected);
        assert!(start.elapsed() < 5 * SECOND, "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_sets_only_its_routing_drops_no_job() {
    let queue = TopicConfig { routing: Routing::Queue, max_messages: 3, ..TopicConfig::default() };
    let shop = Shop::new(queue).await;
    shop.publish(GOOD, 20).await;
    pass(10 * SECOND).await;
    assert_eq!(shop.stats().confirmed, 20);
}

impl Shop {
    async fn new(queue: TopicConfig) -> Self {
        let topics = [(name("jobs"), queue), (name("dead"), TopicConfig::default())].into();
        let server =
            Arc::new(TestBroker::with("mem", Config { topics, ..Config::default() }).await);
        let faults = Arc::new(Mutex::new(Faults { outage: None, bad_jobs: Some(Symptom::Nack) }));
        let mut workers = JoinSet::new();
        for _ in 0..4 {
            let server = server.clone();
            let faults = faults.clone();
            workers.spawn(async move {
                loop {
                    work(server.client().await, &faults).await;
                    pass(SECOND).await;
                }
            });
        }
        Self { producer: server.client().await, server, faults, workers }
    }

    async fn with_parked(count: u64) -> Self {
        let shop = Self::new(TopicConfig::queue()).await;
        shop.publish(BAD, count).await;
        pass(200 * SECOND).await;
        assert_eq!(shop.stats().parked_jobs.messages, count);
        shop
    }

    /// Returns a queue whose parked jobs have crashed or hung their workers, and go on doing so.
    async fn with_costly(count: u64, symptom: Symptom) -> Self {
        let shop = Self::new(TopicConfig::queue()).await;
        shop.faults.lock().bad_jobs = Some(symptom);
        shop.publish(BAD, count).await;
        pass(1_500 * SECOND).await;
        assert_eq!(shop.stats().parked_jobs.messages, count);
        shop
    }

    async fn publish(&self, payload: &'static str, count: u64) {
        for _ in 0..count {
            self.producer.publish_to("jobs", payload).await.expect("a receipt");
        }
    }

    fn stats(&self) -> TopicStats {
        self.server.broker.stats().topics["jobs"].clone()
    }
}

/// Runs a worker until it crashes.
async fn work(client: Client, faults: &Mutex<Faults>) {
    let mut jobs =
        client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await.expect("a queue");
    while let Some(SubscriptionEvent::Message(job)) = jobs.next().await {
        let Faults { outage, bad_jobs } = *faults.lock();
        let symptom = outage.or_else(|| bad_jobs.filter(|_| job.payload == BAD));
        pass(if symptom.is_some() { SECOND / 100 } else { SECOND }).await;
        match symptom {
            None => jobs.ack(&job),
            Some(Symptom::Nack) => jobs.nack(&job),
            Some(Symptom::Timeout) => pass(HANG_TIME).await,
            Some(Symptom::Close | Symptom::Crash) => return,
        }
    }
    std::future::pending().await
}

const GOOD: &str = "good";
const BAD: &str = "bad";
