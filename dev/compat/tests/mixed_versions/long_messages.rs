//! Long messages cross a mixed cluster while one of its nodes is rolled back.

use serde_json::json;
use tempfile::tempdir;

use super::{
    Outcome,
    node::Node,
    programs::{
        Programs,
        Version::{Current, Released},
    },
};

/// Two nodes of this commit send each other pieces, until the second is replaced by the release.
pub(crate) fn check(programs: &Programs, listen: &str) -> Outcome {
    let folder = tempdir()?;
    let create = |name, version, join| {
        Node::create(programs, version, &folder.path().join(name), listen, join)
    };
    // That needs pieces on a new connection, and still fits an argument of a program.
    let long = |label: &str| label.to_owned() + &"x".repeat(120_000);
    let first = create("first", Current, None)?;
    let released = create("released", Released, Some(&first))?;
    let second = create("second", Current, Some(&released))?;
    for (node, other) in pairs([&first, &released, &second]) {
        node.wait_for("joined", &other.id)?;
    }
    exchange([&first, &released, &second], &long("before"))?;

    // These may be under way when the node stops, and may or may not be answered.
    let request = ["request", &second.id, &long("during")].map(String::from);
    let request = request.each_ref().map(String::as_str);
    let _requests = [first.command(&request)?, first.command(&request)?];
    let rolled_back = second.replace()?;
    for node in [&first, &released] {
        node.wait_for("returned", &rolled_back.id)?;
        rolled_back.wait_for("joined", &node.id)?;
    }
    exchange([&first, &released, &rolled_back], &long("after"))?;

    [&first, &released, &rolled_back]
        .iter()
        .try_for_each(|node| check_nothing_is_malformed(node, "rumormill_"))
}

/// Each node sends a long request and a long rumor to each other one.
fn exchange(nodes: [&Node; 3], text: &str) -> Outcome {
    for node in nodes {
        node.ask(&["broadcast", text])?;
    }
    for (from, to) in pairs(nodes) {
        // A node that runs as a program replies with the request.
        assert!(from.ask(&["request", &to.id, text])? == text, "the reply is another one");
        to.process.wait_for(&json!({ "event": "rumor", "origin": from.id, "text": text }))?;
    }
    Ok(())
}

/// Checks the counters whose names begin with `prefix`.
pub(crate) fn check_nothing_is_malformed(node: &Node, prefix: &str) -> Outcome {
    let metrics = node.ask(&["status", "--metrics"])?;
    let is_fault = |line: &&str| {
        ["malformed", "forged"].iter().any(|why| line.contains(&format!("reason=\"{why}\"")))
    };
    let faults: Vec<_> =
        metrics.lines().filter(|line| line.starts_with(prefix)).filter(is_fault).collect();
    assert!(faults.iter().any(|line| line.starts_with("rumormill_rejected_total")), "{metrics}");
    assert!(faults.iter().all(|line| line.ends_with(" 0")), "{:?}: {faults:#?}", node.version);
    Ok(())
}

fn pairs(nodes: [&Node; 3]) -> impl Iterator<Item = (&Node, &Node)> {
    let all = nodes.into_iter().flat_map(move |one| nodes.map(|other| (one, other)));
    all.filter(|(one, other)| one.id != other.id)
}
