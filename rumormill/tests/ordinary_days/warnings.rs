//! Finds the false ones among the warnings of the nodes.

use rumormill_testkit::Warnings;

use super::{SECOND, day::Trouble};

/// Returns the warnings since the last call that the trouble does not explain.
pub(super) fn take_false(warnings: &Warnings, trouble: Option<Trouble>) -> Vec<String> {
    let has_stalled = matches!(trouble, Some(Trouble::Pauses { each, .. }) if each >= SECOND);
    let is_true = |line: &str| {
        line.contains("admission is open") || (has_stalled && line.contains("was stalled for"))
    };
    let lines = warnings.take().into_iter().filter(|line| !is_true(line));
    lines.map(|line| format!("a false warning:{line}")).collect()
}
