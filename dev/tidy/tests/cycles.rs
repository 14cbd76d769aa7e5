//! Checks that the modules of each crate import in one direction.

use rumormill_tidy::{assert_clean, cycles, tree};

#[test]
fn modules_import_in_one_direction() {
    assert_clean(cycles::violations(&tree::files("rs"), TOLERATED));
}

/// Imports that are part of a cycle. No new ones are added. `Error` names the address that it is about,
/// and the functions of addresses return it.
const TOLERATED: &[(&str, &str)] = &[
    ("cli::error", "cli::demo"),
    ("cli::output", "cli::error"),
    ("node::config::draft", "node::config::certificates"),
    ("node::config::table::certificates", "node::config::certificates"),
    ("transport-api::error", "transport-api::addr"),
];
