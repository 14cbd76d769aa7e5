//! The signed state of members, as tags show it, crosses between the versions.

use serde_json::{Value, json};
use tempfile::tempdir;

use super::{Outcome, long_messages::check_nothing_is_malformed, node::Node, programs::Programs};

/// A node of each version sets, changes and removes tags, and the other one follows.
pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let [released, current] = Node::pair(programs, folder.path())?;
    for (writer, reader) in [(&released, &current), (&current, &released)] {
        writer.ask(&["tags", "role=search", "zone=a"])?;
        wait_for_tags(reader, writer, &json!({ "role": "search", "zone": "a" }))?;
        writer.ask(&["tags", "zone=b", "--remove", "role"])?;
        wait_for_tags(reader, writer, &json!({ "zone": "b" }))?;
        check_nothing_is_malformed(reader, "rumormill_")?;
    }
    Ok(())
}

fn wait_for_tags(reader: &Node, writer: &Node, tags: &Value) -> Outcome {
    reader.ask_until(&["members"], |members| {
        let mut members = members.as_array().into_iter().flatten();
        members.any(|member| member["node"] == *writer.id && member["tags"] == *tags)
    })
}
