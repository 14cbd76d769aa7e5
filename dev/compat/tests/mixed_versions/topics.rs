//! Topics of the cluster beside released nodes, which get every rumor and nothing that they do not know.

use std::time::Duration;

use rumormill::{Admission, Preset, Topic};
use serde_json::json;
use tempfile::tempdir;
use tokio::{
    runtime::Runtime,
    time::{Instant, MissedTickBehavior, interval, timeout},
};

use super::{
    DEADLINE, Outcome,
    long_messages::check_nothing_is_malformed,
    node::Node,
    process::Process,
    programs::{
        Programs,
        Version::{Current, Released},
        is_older,
    },
};

pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let create = |name, version, join| {
        Node::create(programs, version, &folder.path().join(name), "tcp://127.0.0.1:0", join)
    };
    let first = create("first", Current, None)?;
    let released = create("released", Released, Some(&first))?;
    let second = create("second", Current, Some(&first))?;
    for (node, other) in [(&first, &second), (&first, &released), (&released, &first)] {
        node.wait_for("joined", &other.id)?;
    }
    second.wait_for("joined", &first.id)?;

    // The programs of 0.1 and 0.2 know no topics.
    let command = |node: &Node, arguments: &[&str]| {
        Process::start(programs.path(Current), &[arguments, &["--admin", &node.admin]].concat())
    };
    let events = command(&second, &["events", "--topic", "news", "--json"])?;
    events.wait_for(&json!({ "event": "node" }))?;
    for (number, text) in (1..).zip(["one", "two"]) {
        command(&first, &["broadcast", "--topic", "news", text])?.finish()?;
        events.wait_for(
            &json!({ "origin": first.id, "payload": { "text": text, "base64": null } }),
        )?;
        first.ask(&["broadcast", text])?;
        // The numbers of rumors have no holes for the topic messages between them.
        let rumor = json!({ "event": "rumor", "origin": first.id, "number": number, "text": text });
        released.process.wait_for(&rumor)?;
        second.process.wait_for(&rumor)?;
    }
    [&first, &released, &second]
        .iter()
        .try_for_each(|node| check_nothing_is_malformed(node, "rumormill_"))
}

/// A node of each version gets the messages of the other one, in their order. The end marker of a leave is
/// neither a message nor a gap for the released node.
pub(crate) fn check_both_directions(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let [released, current] = Node::pair(programs, folder.path())?;
    for (from, to) in [(&released, &current), (&current, &released)] {
        let events = to.command(&["events", "--topic", "news", "--json"])?;
        events.wait_for(&json!({ "event": "node" }))?;
        let texts = ["one", "two", "three"];
        for text in texts {
            from.ask(&["broadcast", "--topic", "news", text])?;
        }
        for text in texts {
            assert_eq!(events.wait_for(&json!({ "origin": from.id }))?["payload"]["text"], text);
        }
        check_nothing_is_malformed(to, "rumormill_")?;
    }

    let events = released.command(&["events", "--topic", "news", "--json"])?;
    events.wait_for(&json!({ "event": "node" }))?;
    let rolled_back = current.replace()?;
    released.wait_for("returned", &rolled_back.id)?;
    rolled_back.ask(&["broadcast", "--topic", "news", "after"])?;
    assert_eq!(events.wait_for(&json!({ "origin": rolled_back.id }))?["payload"]["text"], "after");
    check_nothing_is_malformed(&released, "rumormill_")
}

/// An origin publishes more than a node before 0.5 accepts, until a member is rolled back. It then keeps to the
/// released quota, and its messages reach that member.
pub(crate) fn check_quota(programs: &Programs, release: &str) -> Outcome {
    let folder = tempdir()?;
    let member =
        Node::create(programs, Current, &folder.path().join("member"), "tcp://127.0.0.1:0", None)?;
    let runtime = Runtime::new()?;
    let start = async || {
        let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
        builder.listen("tcp://127.0.0.1:0").join(&member.addr).start().await
    };
    let origin = runtime.block_on(start())?;
    // An origin without members would slow down for that reason.
    let _other = runtime.block_on(start())?;
    let has_members = origin.wait_for_members(|members| members.len() == 2);
    runtime.block_on(async { timeout(DEADLINE, has_members).await })?;
    let load = runtime.spawn(publish_forever(origin.topic("load")?));

    let member = member.replace()?;
    runtime.block_on(origin.operator().join(&member.addr.parse()?))?;
    member.wait_for("joined", &origin.id().to_string())?;
    let events = member.command(&["events", "--topic", "news", "--json"])?;
    events.wait_for(&json!({ "event": "node" }))?;
    load.abort();
    let topic = origin.topic("load")?;
    runtime.block_on(async {
        let begin = Instant::now();
        for _ in 0..15_000 {
            topic.publish("load").await?;
        }
        // The burst and a full queue pass at once.
        if is_older(release, "0.5") {
            assert!(begin.elapsed() > Duration::from_millis(1500), "{:?}", begin.elapsed());
        }
        origin.topic("news")?.publish("last").await
    })?;
    events.wait_for(&json!({ "payload": { "text": "last", "base64": null } }))?;
    check_nothing_is_malformed(&member, "rumormill_")
}

/// Publishes up to 20,000 messages a second.
async fn publish_forever(topic: Topic) {
    let mut ticks = interval(Duration::from_millis(5));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        for _ in 0..100 {
            topic.publish("load").await.expect("the node runs");
        }
    }
}
