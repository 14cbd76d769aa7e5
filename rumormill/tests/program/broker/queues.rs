//! What an operator does with queues: removing them, and handling their parked jobs.

use std::time::Duration;

use rumormill::{
    admin::{AdminAddr, Client, ClientError},
    broker::{AckPolicy, SubscriptionEvent, connect},
};
use rumormill_testkit::soon;
use serde_json::{Value, json};
use tokio::time::interval;

use super::{Folder, hosted, publish, stop, subscriber};
use crate::program::{
    node::daemon::DaemonCommand,
    process::{ProcessOutput, run},
};

/// The queues of a pattern. They park a job at its fifth failure, without delays.
const QUEUES: [&str; 4] =
    ["--set", "topics=jobs.*:queue", "--set", "topics.0.redelivery_delays=off"];

impl Folder {
    /// Runs a command against the admin socket in this folder.
    fn operate(&self, command: &str) -> ProcessOutput {
        let admin = self.path("admin.sock");
        run(&Vec::from_iter(command.split(' ').chain(["--admin", &admin])))
    }

    /// Publishes jobs to `jobs.a`, and fails them until all are parked.
    async fn park(&self, addr: &str, payloads: Vec<Vec<u8>>) {
        let client = connect(addr).await.expect("a broker");
        let subscribing = client.subscribe_to("jobs.a").ack_policy(AckPolicy::Manual);
        let mut jobs = subscribing.await.expect("a queue");
        let count = payloads.len();
        for payload in payloads {
            client.publish_to("jobs.a", payload).await.expect("a receipt");
        }
        let fail = async {
            while let Some(SubscriptionEvent::Message(job)) = jobs.next().await {
                jobs.nack(&job);
            }
        };
        let parked =
            async { while self.get("/queues").await[0]["parked_jobs"]["messages"] != count {} };
        tokio::select! {
            () = fail => panic!("the queue has ended"),
            () = soon(parked) => (),
        }
        // Without a consumer, no job is tried again.
        jobs.unsubscribe().await;
    }
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_lists_retries_and_removes_parked_jobs() {
    for is_hosted in [false, true] {
        let folder = Folder::new();
        let (broker, addr) = if is_hosted {
            hosted::node(&folder, &QUEUES)
        } else {
            folder.broker(&[&["--listen", "tcp://127.0.0.1:0"][..], &QUEUES].concat())
        };
        let payloads = [&b"a\x1b[2J"[..], b"\xff\x00", b"c", b"d", b"e"];
        folder.park(&addr, payloads.map(Vec::from).into()).await;
        broker.wait_for_stderr(|line| line.contains("jobs that keep failing are parked"));
        assert_eq!(words(&folder.operate("topics --once").stdout[1]).last(), Some(&"5"));
        assert_eq!(words(&folder.operate("parked list").stdout[1]), ["jobs.a", "5", "5"]);

        let page = folder.operate("parked list jobs.a --limit 2");
        let [_, first, second] = &page.stdout[..] else { panic!("{page:?}") };
        assert!(words(first).starts_with(&["1"]) && first.ends_with(r"a\u{1b}[2J"), "{first}");
        assert!(second.ends_with("base64:/wA=") && page.stderr.contains("--from 3"), "{page:?}");
        let rest = folder.operate("parked list jobs.a --from 3 --json").stdout.concat();
        let rest: Value = serde_json::from_str(&rest).expect("JSON");
        assert_eq!(
            (&rest["jobs"][2]["payload"]["text"], &rest["next"]),
            (&json!("e"), &Value::Null)
        );
        assert!(rest["jobs"][0]["deliveries"].as_u64() >= Some(5), "{rest}");

        assert_eq!(folder.operate("parked remove jobs.a").code, Some(2));
        assert_eq!(
            folder.operate("parked remove jobs.a 1-2").stdout,
            ["removed 2 parked jobs of jobs.a"]
        );
        assert_eq!(folder.operate("parked remove jobs.a 2").code, Some(1));
        assert_eq!(
            folder.operate("parked retry jobs.a 4").stdout,
            ["retried 1 parked job of jobs.a"]
        );
        assert_eq!(
            folder.operate("parked remove jobs.a --all").stdout,
            ["removed 2 parked jobs of jobs.a"]
        );
        assert_eq!(subscriber(&addr, &["jobs.a", "--count", "1"]).finish().stdout, ["d"]);

        assert_eq!(publish(&addr, &["jobs.a", "x", "--count", "3", "--ack"]).code, Some(0));
        assert_eq!(folder.operate("purge jobs.a").stdout, ["removed 3 jobs of jobs.a"]);
        assert_eq!(folder.get("/topics").await[0]["purged"], 7);
        let stopped = stop(broker);
        assert_eq!(stopped.code, Some(0), "{stopped:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_parked_jobs_is_bounded() {
    let folder = Folder::new();
    let larger = ["--listen", "tcp://127.0.0.1:0", "--set", "topics.0.buffer_bytes=32MiB"];
    let (_broker, addr) = folder.broker(&[QUEUES, larger].concat());
    folder.park(&addr, vec![vec![b'x'; 1 << 20]; 17]).await;
    assert_eq!(folder.get("/parked?queue=jobs.a").await["next"], 17);
    let short = folder.get("/parked?queue=jobs.a&max_payload=2").await;
    let last = &short["jobs"][16];
    assert_eq!((&last["payload"]["text"], &last["bytes"]), (&json!("xx"), &json!(1 << 20)));
}

#[tokio::test]
async fn wrong_requests_for_jobs_are_explained() {
    let folder = Folder::new();
    let _broker = hosted::node(&folder, &hosted::TOPICS);
    for (command, code, text) in [
        ("purge taks", 1, "the broker has no queue 'taks'"),
        ("purge events", 1, "the topic 'events' is no queue"),
        ("purge tasks.*", 2, "is a pattern; name one of its queues"),
        ("parked retry tasks 9-7", 2, "'9-7' names no jobs"),
        ("parked list tasks --limit 1001", 2, "limit is from 1 to 1000"),
    ] {
        let refused = folder.operate(command);
        assert!(
            refused.code == Some(code) && refused.stderr.contains(text),
            "{command}: {refused:?}"
        );
    }
    let client = Client::new(AdminAddr::Socket(folder.path("admin.sock").into()));
    let refused = client.post("/remove-parked?queue=tasks", "").await;
    assert!(matches!(refused, Err(ClientError::Refused { status: 400, .. })), "{refused:?}");
}

#[test]
fn a_typing_error_in_the_name_of_a_queue_costs_no_job() {
    let folder = Folder::new();
    let write = |name: &str| {
        let listen = "server.listen = ['tcp://127.0.0.1:0']";
        folder.write(
            "broker.toml",
            &format!("{listen}\n[[topics]]\nname = '{name}'\nrouting = 'queue'"),
        )
    };
    let (broker, addr) = folder.broker(&["--config", &write("jobs")]);
    assert_eq!(publish(&addr, &["jobs", "x", "--count", "100", "--ack"]).code, Some(0));

    write("jobz");
    let warning = broker.wait_for_stderr(|line| line.contains("a removed queue keeps its jobs"));
    assert!(warning.contains("topic=jobs") && warning.contains("jobs=100"), "{warning}");
    let refused = publish(&addr, &["jobs", "y", "--ack"]);
    assert!(refused.code == Some(1) && refused.stderr.contains("1 message refused"), "{refused:?}");

    assert!(folder.operate("topics --once").stdout[1].starts_with("jobs   removed "));

    write("jobs");
    broker.wait_for_stderr(|line| line == "reloaded: topics.jobs: none -> \"queue\"");
    assert_eq!(
        subscriber(&addr, &["jobs", "--count", "100", "--ack-on-write"]).finish().stdout,
        ["x"; 100]
    );
    let stopped = stop(broker);
    assert_eq!(stopped.code, Some(0), "{stopped:?}");
}

#[tokio::test]
async fn bench_leaves_the_jobs_of_other_programs_in_their_queue() {
    let folder = Folder::new();
    let (_broker, addr) =
        folder.broker(&["--listen", "tcp://127.0.0.1:0", "--topic", "jobs:queue"]);
    let bench = ["bench", "--broker", &addr, "--topic", "jobs", "--seconds", "0.2", "--size", "8"];
    assert_eq!(run(&bench).code, Some(0));
    assert_eq!(publish(&addr, &["jobs", "real job", "--count", "3", "--ack"]).code, Some(0));
    let refused = run(&bench);
    assert!(refused.stderr.contains("has jobs of other programs"), "{refused:?}");
    soon(async { while folder.get("/conns").await != json!([]) {} }).await;
    assert_eq!(folder.get("/topics").await[0]["queued"]["messages"], 3);
    let left = subscriber(&addr, &["jobs", "--ack-on-write"]);
    (0..3).for_each(|_| left.wait_for_line("real job"));
}

#[tokio::test]
async fn bench_takes_its_own_jobs_out_of_a_queue_that_gets_others_meanwhile() {
    let folder = Folder::new();
    let (_broker, addr) =
        folder.broker(&["--listen", "tcp://127.0.0.1:0", "--topic", "jobs:queue"]);
    let args = ["--broker", &addr, "--topic", "jobs", "--seconds", "40"];
    let bench = DaemonCommand::command("bench").args(&args).start();
    // It begins with one message at a time.
    let mut ticks = interval(Duration::from_millis(20));
    soon(async {
        while folder.get("/topics").await[0]["queued"]["messages"].as_u64() < Some(10) {
            ticks.tick().await;
        }
    })
    .await;
    assert_eq!(publish(&addr, &["jobs", "real job", "--ack"]).code, Some(0));
    let refused = bench.finish();
    assert!(refused.stderr.contains("has jobs of other programs"), "{refused:?}");
    soon(async { while folder.get("/conns").await != json!([]) {} }).await;
    assert_eq!(folder.get("/topics").await[0]["queued"]["messages"], 1);
    assert_eq!(subscriber(&addr, &["jobs", "--count", "1"]).finish().stdout, ["real job"]);
}
