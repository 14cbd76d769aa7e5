//! Topics and rumors cross between the versions.

use serde_json::json;
use tempfile::tempdir;

use super::{
    Outcome,
    long_messages::check_nothing_is_malformed,
    node::Node,
    programs::{
        Programs,
        Version::{Current, Released},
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

    let events = second.command(&["events", "--topic", "news", "--json"])?;
    events.wait_for(&json!({ "event": "node" }))?;
    for (number, text) in (1..).zip(["one", "two"]) {
        first.ask(&["broadcast", "--topic", "news", text])?;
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
