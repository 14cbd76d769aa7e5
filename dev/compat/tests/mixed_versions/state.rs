//! The signed state of members, as tags show it, crosses between the versions.

use rumormill::{Admission, Preset, Readiness, View};
use serde_json::{Value, json};
use tempfile::tempdir;
use tokio::{runtime::Runtime, time::timeout};

use super::{
    DEADLINE, Outcome,
    long_messages::check_nothing_is_malformed,
    node::Node,
    programs::{Programs, Version},
};

/// A node of each version sets, changes and removes tags, and the other one follows.
pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let [released, current] = Node::pair(programs, folder.path())?;
    let events = current.command(&["events"])?;
    events.wait_for_line("node", |line| line.contains(&current.id).then_some(()))?;
    for (writer, reader) in [(&released, &current), (&current, &released)] {
        writer.ask(&["tags", "role=search", "zone=a"])?;
        wait_for_tags(reader, &writer.id, &json!({ "role": "search", "zone": "a" }))?;
        writer.ask(&["tags", "zone=b", "--remove", "role"])?;
        wait_for_tags(reader, &writer.id, &json!({ "zone": "b" }))?;
        check_nothing_is_malformed(reader, "rumormill_")?;
    }
    current.ask(&["leave"])?;
    assert!(events.finish()?.iter().any(|line| line.contains("state of ")));
    Ok(())
}

/// A member is rolled back while a large state changes. It keeps seeing the tags, and refuses nothing.
pub(crate) fn check_large(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let folder = folder.path().join("member");
    let member = Node::create(programs, Version::Current, &folder, "tcp://127.0.0.1:0", None)?;
    let runtime = Runtime::new()?;
    let builder = || {
        let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
        builder.listen("tcp://127.0.0.1:0").join(&member.addr)
    };
    let large = builder().state(|edit| _ = edit.set("key", vec![7; 100_000]).set_tag("step", "0"));
    let writer = runtime.block_on(large.start())?;
    let reader = runtime.block_on(builder().start())?;
    let id = writer.id().to_string();
    wait_for_tags(&member, &id, &json!({ "step": "0" }))?;

    let member = member.replace()?;
    writer.state().set("during", "the rollback")?;
    runtime.block_on(writer.operator().join(&member.addr.parse()?))?;
    for step in ["1", "2"] {
        writer.state().update(|edit| {
            edit.set("step", step).set_tag("step", step).set_readiness(Readiness::Draining);
        })?;
        wait_for_tags(&member, &id, &json!({ "step": step }))?;
        let local = writer.state().local();
        let has_it = |view: &View| view.get(writer.id()).and_then(|it| it.state()) == Some(&local);
        runtime.block_on(async { timeout(DEADLINE, reader.state().wait_for(has_it)).await })?;
    }
    assert!(member.ask(&["members", "--show-tags"])?.contains("draining"));
    check_nothing_is_malformed(&member, "rumormill_")
}

fn wait_for_tags(reader: &Node, writer: &str, tags: &Value) -> Outcome {
    reader.ask_until(&["members"], |members| {
        let mut members = members.as_array().into_iter().flatten();
        members.any(|member| member["node"] == writer && member["tags"] == *tags)
    })
}
