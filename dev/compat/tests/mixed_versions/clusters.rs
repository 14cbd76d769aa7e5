//! Nodes of both versions form one cluster, over each transport.

use serde_json::{Value, json};
use tempfile::tempdir;

use super::{
    Outcome,
    node::Node,
    process::Process,
    programs::{
        Programs,
        Version::{Current, Released},
    },
};

/// Runs two nodes of each version, replaces two by the other version, and kills them.
pub(crate) fn check(programs: &Programs, scheme: &str) -> Outcome {
    let folder = tempdir()?;
    let mut nodes: Vec<Node> = Vec::new();
    // Each joins one of the other version.
    for (number, version) in [Released, Current, Released, Current].into_iter().enumerate() {
        let home = folder.path().join(number.to_string());
        let listen = match scheme {
            "unix" => format!("unix://{}/socket", home.display()),
            _ => format!("{scheme}://127.0.0.1:0"),
        };
        let join = nodes.iter().find(|node| node.version != version);
        nodes.push(Node::create(programs, version, &home, &listen, join)?);
    }
    wait_for_all(&nodes, "joined")?;
    check_messages(&nodes)?;
    check_admin(&nodes)?;

    let watchers = nodes.iter().take(2).map(watch).collect::<Outcome<Vec<_>>>()?;
    for _ in 0..2 {
        let replaced = nodes.remove(2).replace()?;
        for observer in nodes.iter().take(2) {
            observer.wait_for("left", &replaced.id)?;
            observer.wait_for("returned", &replaced.id)?;
        }
        nodes.push(replaced);
    }
    check_messages(&nodes)?;
    for killed in nodes.split_off(2) {
        let id = killed.id.clone();
        drop(killed);
        nodes.iter().try_for_each(|node| node.wait_for("failed", &id))?;
        for watcher in &watchers {
            for event in ["left", "returned", "failed"] {
                watcher.wait_for(&json!({ "event": event, "node": id }))?;
            }
        }
    }
    Ok(())
}

/// Waits until each node has reported the event of each other one.
fn wait_for_all(nodes: &[Node], event: &str) -> Outcome {
    let ids: Vec<_> = nodes.iter().map(|node| node.id.clone()).collect();
    for node in nodes {
        ids.iter().filter(|id| **id != node.id).try_for_each(|id| node.wait_for(event, id))?;
    }
    Ok(())
}

/// Each node broadcasts, and sends a message and a request to each node of the other version.
fn check_messages(nodes: &[Node]) -> Outcome {
    for from in nodes {
        from.ask(&["broadcast", "to all"])?;
        for node in nodes.iter().filter(|node| node.id != from.id) {
            let rumor = json!({ "event": "rumor", "origin": from.id, "text": "to all" });
            node.process.wait_for(&rumor)?;
        }
        for to in nodes.iter().filter(|node| node.version != from.version) {
            from.ask(&["send", &to.id, "to one"])?;
            let message = json!({ "event": "message", "from": from.id, "text": "to one" });
            to.process.wait_for(&message)?;
            // A node that runs as a program replies with the request.
            assert_eq!(from.ask(&["request", &to.id, "a request"])?, "a request");
        }
    }
    Ok(())
}

/// The commands of each version show the nodes of the other one.
fn check_admin(nodes: &[Node]) -> Outcome {
    for node in nodes {
        let members: Value = serde_json::from_str(&node.ask(&["members", "--json"])?)?;
        for other in nodes {
            let mut members = members.as_array().ok_or("no list")?.iter();
            let member = members.find(|member| member["node"] == *other.id).ok_or("no member")?;
            assert_eq!(
                (&member["standing"], member["self"] == true),
                (&json!("alive"), other.id == node.id)
            );
        }
        let status: Value = serde_json::from_str(&node.ask(&["status", "--json"])?)?;
        assert_eq!((&status["node"], &status["members"]["alive"]), (&json!(node.id), &json!(3)));
        for command in ["members", "status"] {
            assert!(node.ask(&[command])?.contains("alive"));
        }
    }
    Ok(())
}

/// Starts a command of the other version that prints the events of a node.
fn watch(node: &Node) -> Outcome<Process> {
    let watcher = node.command(&["events", "--json"])?;
    watcher.wait_for(&json!({ "event": "node", "node": node.id }))?;
    Ok(watcher)
}
