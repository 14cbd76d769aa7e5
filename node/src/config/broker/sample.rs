//! The sample configuration of a broker.

use super::Draft;
use crate::config::{
    template::{TAIL, row, sections},
    topic_keys,
};

/// Returns a sample configuration of a broker, with a topic.
pub fn sample() -> String {
    let sections = sections(&mut Draft::default(), |_| false);
    let mut topic = topic_keys::example();
    let rows = topic_keys::KEYS.iter().map(|key| {
        let row = row(key, &mut topic, ["name", "routing"].contains(&key.path));
        format!("\n{row}")
    });
    format!("{HEAD}{sections}{TAIL}{TOPICS_HEAD}{}", rows.collect::<String>())
}

const HEAD: &str = "\
# The configuration of a broker. What stands behind a # without a space has its default, and need not
# be set. A variable such as RUMORMILL__SERVER__MEMORY overrides server.memory here, and a flag such
# as `--set server.memory=1GiB` overrides both. A running broker that reads this again takes over what
# is marked (live), unless anything else has changed, too; topics come and go with their tables.
";
const TOPICS_HEAD: &str = "
# A topic. Repeat the table for each.
[[topics]]
";
