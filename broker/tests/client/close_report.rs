//! The report of `Client::close` counts each message that the broker has not kept. Time is virtual.

use rumormill_broker::{Client, ClientReport, Config, TopicConfig};
use tokio::time::{Instant, timeout};

use super::{
    scenario::SECOND,
    test_broker::{TestBroker, name},
    workers::pass,
};

#[tokio::test(start_paused = true)]
async fn jobs_for_which_a_full_queue_has_no_room_are_reported() {
    let server = small_queue().await;
    let mut reported = 0;
    for _ in 0..4 {
        let client = server.client().await;
        publish(&client, 400).await;
        let report = client.close(60 * SECOND).await;
        reported += report.unsent + report.uncertain;
    }
    pass(120 * SECOND).await;
    assert_eq!((drain(&server).await, reported), (ROOM, 1_600 - ROOM));
}

#[tokio::test(start_paused = true)]
async fn pongs_and_a_lost_broker_do_not_hide_jobs_that_wait_for_room() {
    let server = small_queue().await;
    let client = server.client().await;
    publish(&client, ROOM + 200).await;
    pass(100 * SECOND).await;
    let stats = client.stats();
    assert_eq!((stats.in_flight, stats.uncertain), (200, 0));
    let _ = server.broker.stop(SECOND).await;
    let report = client.close(SECOND).await;
    assert_eq!(report.uncertain + report.refused, 200);
}

#[tokio::test(start_paused = true)]
async fn the_credit_for_other_messages_of_the_client_confirms_no_job() {
    for is_publisher_older in [false, true] {
        let server = small_queue().await;
        let client = server.client().await;
        drop(is_publisher_older.then(|| client.publisher(name("jobs"))));
        for _ in 0..ROOM - 100 {
            client.publish_to("jobs", "job").await.unwrap();
        }
        publish(&client, 300).await;
        let report = client.close(SECOND).await;
        assert!((200..=300).contains(&report.uncertain), "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn earlier_messages_to_other_topics_make_no_job_uncertain() {
    let server = small_queue().await;
    let client = server.client().await;
    client.publish_to("other", vec![0; 100_000]).await.unwrap_err();
    publish(&client, ROOM + 200).await;
    assert_eq!(client.close(SECOND).await.uncertain, 200);
}

#[tokio::test(start_paused = true)]
async fn closing_waits_until_a_full_queue_has_room() {
    let server = small_queue().await;
    let client = server.client().await;
    publish(&client, ROOM + 200).await;
    let start = Instant::now();
    let close = async { (client.close(600 * SECOND).await, start.elapsed().as_secs()) };
    let work = async {
        pass(95 * SECOND).await;
        drain(&server).await
    };
    assert_eq!(tokio::join!(close, work), ((ClientReport::default(), 95), ROOM + 200));
}

#[tokio::test(start_paused = true)]
async fn refused_messages_are_reported() {
    let server = small_queue().await;
    let client = server.client().await;
    let publisher = client.publisher(name("unknown"));
    (0..3).for_each(|_| publisher.publish("job").unwrap());
    let report = client.close(60 * SECOND).await;
    assert_eq!((report.unsent, report.uncertain, report.refused), (0, 0, 3));
}

async fn small_queue() -> TestBroker {
    let queue = TopicConfig { max_messages: ROOM as usize, ..TopicConfig::queue() };
    TestBroker::with("mem", Config { topics: [(name("jobs"), queue)].into(), ..Config::default() })
        .await
}

/// Publishes jobs without receipts, a hundred at a time.
async fn publish(client: &Client, count: u64) {
    let publisher = client.publisher(name("jobs"));
    for _ in 0..count / 100 {
        (0..100).for_each(|_| publisher.publish("job").expect("room"));
        pass(SECOND / 100).await;
    }
}

async fn drain(server: &TestBroker) -> u64 {
    let mut jobs = server.subscribe("jobs").await;
    let mut count = 0;
    while timeout(300 * SECOND, jobs.next()).await.is_ok() {
        count += 1;
    }
    count
}

/// The jobs that the queue holds.
const ROOM: u64 = 1_000;
