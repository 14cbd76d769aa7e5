//! The broker that a node hosts.

use rumormill::admin::{AdminAddr, Client};
use rustix::process::Signal;

use super::{Folder, publish, stop, subscriber};
use crate::program::{
    node::daemon::{Daemon, DaemonCommand},
    process::run,
};

pub(super) const TOPICS: [&str; 2] = ["--set", "topics=events,tasks:queue"];

/// Starts a node that hosts a broker. Returns it with the broker's address.
pub(super) fn node(folder: &Folder, topics: &[&str]) -> (Daemon, String) {
    let (addr, admin) = (format!("unix://{}", folder.path("b.sock")), folder.path("admin.sock"));
    let listen = format!("broker.listen={addr}");
    let node = DaemonCommand::new()
        .args(&["--cluster", "c", "--open", "--preset", "local", "--listen", "tcp://127.0.0.1:0"])
        .args(&["--admin", &admin, "--set", &listen])
        .args(topics)
        .start();
    node.wait_for_line("ready");
    (node, addr)
}

#[tokio::test]
async fn the_admin_api_of_a_node_reports_the_topics_and_conns_of_its_broker() {
    let folder = Folder::new();
    let (node, addr) = node(&folder, &TOPICS);
    let sub = subscriber(&addr, &["events"]);
    assert_eq!(publish(&addr, &["events", "x", "--count", "5", "--ack"]).code, Some(0));
    assert_eq!(publish(&addr, &["tasks", "y", "--ack"]).code, Some(0));

    let topics = folder.get("/topics").await;
    let [events, tasks] = &topics.as_array().expect("a list")[..] else { panic!("{topics}") };
    assert_eq!((&events["topic"], &events["subscribers"]), (&"events".into(), &1.into()));
    assert_eq!(events["published"]["messages"], 5, "{topics}");
    assert_eq!((&tasks["topic"], &tasks["routing"]), (&"tasks".into(), &"queue".into()));
    assert_eq!(tasks["queued"]["messages"], 1, "{topics}");
    assert_eq!(folder.get("/conns").await[0]["subscriptions"], 1);
    let client = Client::new(AdminAddr::Socket(folder.path("admin.sock").into()));
    let page = client.get("/metrics").await.expect("a page");
    let page = String::from_utf8_lossy(&page);
    for series in [
        "rumormill_topic_published_messages_total{topic=\"events\"} 5",
        "rumormill_topic_queued_messages{topic=\"tasks\"} 1",
        "rumormill_topic_subscribers{topic=\"events\"} 1",
        // A metric that only a node has.
        "rumormill_members",
    ] {
        assert!(page.contains(series), "{series}\n{page}");
    }
    drop(sub);
    node.signal(Signal::TERM);
    node.finish();
}

#[tokio::test]
async fn a_node_exits_with_1_if_jobs_are_left_however_it_is_stopped() {
    for way in ["signal", "command", "admin API"] {
        let folder = Folder::new();
        let admin = folder.path("admin.sock");
        let (node, addr) = node(&folder, &TOPICS);
        assert_eq!(publish(&addr, &["tasks", "x", "--count", "3", "--ack"]).code, Some(0));
        match way {
            "signal" => node.signal(Signal::TERM),
            "command" => {
                let left = run(&["leave", "--admin", &admin]);
                assert_eq!(left.code, Some(1), "{left:?}");
                assert!(left.stderr.contains("has not delivered 3 messages"), "{left:?}");
            }
            _ => {
                let client = Client::new(AdminAddr::Socket(admin.into()));
                let report = client.post_json("/leave", "").await.expect("it leaves");
                assert_eq!(report["broker"]["left"][0]["messages"], 3, "{report}");
            }
        }
        let stopped = node.finish();
        assert_eq!(stopped.code, Some(1), "{way}: {stopped:?}");
        assert!(stopped.stderr.contains("left in tasks: 3 messages"), "{way}: {stopped:?}");
    }
}

#[test]
fn a_node_exits_with_0_if_all_jobs_are_done() {
    let folder = Folder::new();
    let (node, addr) = node(&folder, &TOPICS);
    assert_eq!(publish(&addr, &["tasks", "x", "--ack"]).code, Some(0));
    assert_eq!(subscriber(&addr, &["tasks", "--count", "1"]).finish().stdout, ["x"]);
    let stopped = stop(node);
    assert_eq!(stopped.code, Some(0), "{stopped:?}");
}
