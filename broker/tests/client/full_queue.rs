//! Publishers wait at a full queue in their order, and hold up no other topic. Time is virtual.

use std::future::poll_fn;

use futures_util::{FutureExt, future::join_all};
use rumormill_broker::{
    Client, ClientError, Config, PublishBatch, PublishError, Receipt, StartAt, TopicConfig,
};
use tokio::{task::JoinSet, time::timeout};

use super::{
    scenario::SECOND,
    scripted_broker::message,
    test_broker::{TestBroker, name},
    workers::pass,
};

#[tokio::test(start_paused = true)]
async fn publishers_at_a_full_queue_hold_up_no_other_topic() {
    for has_publisher in [false, true] {
        let server = TestBroker::new("mem").await;
        let client = server.client().await;
        let mut tasks = JoinSet::new();
        for _ in 0..500 {
            let client = client.clone();
            tasks.spawn(async move {
                if has_publisher {
                    client.publisher(name("queue")).publish_when_room(&JOB[..]).await.unwrap();
                } else {
                    client.publish_to("queue", &JOB[..]).await.unwrap();
                }
            });
        }
        pass(SECOND).await;
        let others = async {
            for _ in 0..30 {
                client.publish_to("fan", &JOB[..]).await.unwrap();
                client.publisher(name("fan")).publish_when_room(&JOB[..]).await.unwrap();
                let mut batch = PublishBatch::default();
                batch.push(&JOB[..]);
                client.publish_batch_to("fan", &mut batch).await.unwrap();
            }
        };
        timeout(SECOND, others).await.expect("no wait");
        tokio::spawn(drain(server));
        timeout(SECOND, tasks.join_all()).await.expect("room");
    }
}

#[tokio::test(start_paused = true)]
async fn publishers_keep_their_order_and_are_woken_once() {
    let server = TestBroker::new("mem").await;
    let client = server.client().await;
    let publish = |seq: u64| {
        let len = 1_000 + seq as usize * 7_919 % 18_000;
        let mut receipt = client.publish_to("queue", &JOB[..len]).into_future();
        let mut polls = 0;
        tokio::spawn(poll_fn(move |context| {
            polls += 1;
            receipt.poll_unpin(context).map(|receipt| (receipt.unwrap().seq, polls))
        }))
    };
    let tasks = Vec::from_iter((1..=7_000).map(publish));
    pass(SECOND).await;
    tokio::spawn(drain(server));
    for (seq, outcome) in (1..).zip(join_all(tasks).await) {
        assert_eq!(outcome.unwrap(), (seq, 2));
    }
}

#[tokio::test(start_paused = true)]
async fn twenty_clients_wait_at_a_full_queue() {
    let server = TestBroker::new("mem").await;
    let mut clients = Vec::new();
    for _ in 0..20 {
        clients.push(publish_jobs(&server.client().await, 100).await);
    }
    server.client().await.publish_to("block", &JOB[..]).await.unwrap();
    tokio::spawn(drain(server));
    for tasks in clients {
        for receipt in tasks.join_all().await {
            receipt.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn too_many_clients_at_a_full_queue_evict_no_kept_message() {
    let server = TestBroker::new("mem").await;
    server.keep("fan", 1);
    let client = server.client().await;
    client.publish_to("fan", "kept").await.unwrap();
    let clients = join_all((0..30).map(|_| server.client())).await;
    let _tasks = join_all(clients.iter().map(|client| publish_jobs(client, 100))).await;
    let mut backlog = client.subscribe_to("block").await.unwrap();
    let published = publish_all(&client, "block", 150).await;
    let mut fan = client.subscribe_to("fan").start(StartAt::Last).await.unwrap();
    assert_eq!(message(&mut fan).await.payload, "kept");
    for _ in 0..150 {
        message(&mut backlog).await;
    }
    assert!(published.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn without_kept_messages_a_backlog_elsewhere_refuses_no_waiting_job() {
    let topics = ["queue", "mails", "reports"].map(|it| (name(it), TopicConfig::queue())).into();
    let server = TestBroker::with("mem", Config { topics, ..Config::default() }).await;
    let clients = join_all((0..20).map(|_| server.client())).await;
    let mut jobs = JoinSet::new();
    for _ in 0..90 {
        for client in &clients {
            jobs.spawn(client.publish_to("queue", &JOB[..]).into_future());
        }
        pass(SECOND / 10).await;
    }
    // These take the memory beyond three quarters.
    let client = server.client().await;
    for topic in ["mails", "reports"].repeat(150) {
        client.publish_to(topic, &JOB[..]).await.unwrap();
    }
    tokio::spawn(drain(server));
    for receipt in jobs.join_all().await {
        receipt.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_whose_wait_is_cancelled_or_times_out_is_never_sent() {
    let server = TestBroker::new("mem").await;
    let client = server.client().await;
    publish_jobs(&client, 500).await.shutdown().await;
    let accepted = client.stats().published;
    let late = client.publish_to("queue", &JOB[..]).await;
    assert!(matches!(late, Err(ClientError::Publish(PublishError::Full))), "{late:?}");
    // This one is not polled again, and the next one does not depend on that.
    let mut idle = client.publish_to("queue", &JOB[..]).into_future();
    assert!((&mut idle).now_or_never().is_none());
    tokio::spawn(drain(server));
    assert_eq!(client.publish_to("queue", "last").await.unwrap().seq, accepted + 2);
}

#[tokio::test(start_paused = true)]
async fn closing_the_client_ends_the_waits() {
    let server = TestBroker::new("mem").await;
    let client = server.client().await;
    let tasks = publish_jobs(&client, 500).await;
    let _ = client.close(SECOND).await;
    let mut outcomes = timeout(SECOND, tasks.join_all()).await.unwrap();
    outcomes.retain(|outcome| matches!(outcome, Err(ClientError::Publish(PublishError::Closed))));
    assert_eq!(outcomes.len() as u64, 500 - client.stats().published);
}

#[tokio::test(start_paused = true)]
async fn closing_the_client_sends_the_messages_that_wait_for_room() {
    for has_publisher in [false, true] {
        let server = TestBroker::new("mem").await;
        let client = server.client().await;
        let mut tasks = JoinSet::new();
        for _ in 0..500 {
            let client = client.clone();
            tasks.spawn(async move {
                if has_publisher {
                    client.publisher(name("queue")).publish_when_room(&JOB[..]).await.unwrap();
                } else {
                    client.publish_to("queue", &JOB[..]).await.unwrap();
                }
            });
        }
        pass(SECOND).await;
        let read = async {
            let late = client.publisher(name("queue")).publish_when_room("late").await;
            assert_eq!(late, Err(PublishError::Closed));
            let mut queue = server.subscribe("queue").await;
            for _ in 0..500 {
                message(&mut queue).await;
            }
        };
        let (report, ()) = tokio::join!(biased; client.close(5 * SECOND), read);
        assert_eq!((report.unsent, report.uncertain), (0, 0));
        tasks.join_all().await;
    }
}

async fn publish_jobs(client: &Client, count: usize) -> JoinSet<Result<Receipt, ClientError>> {
    publish_all(client, "queue", count).await
}

async fn publish_all(
    client: &Client,
    topic: &str,
    count: usize,
) -> JoinSet<Result<Receipt, ClientError>> {
    let tasks = (0..count).map(|_| client.publish_to(topic, &JOB[..]).into_future()).collect();
    pass(SECOND).await;
    tasks
}

async fn drain(server: TestBroker) {
    let mut queue = server.subscribe("queue").await;
    while queue.next().await.is_some() {}
}

/// 168 of these fill the queue, and as many fill a client's buffer.
static JOB: [u8; 100_000] = [0; 100_000];
