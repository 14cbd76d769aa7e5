//! Checks that the modules of each crate import in one direction.

use rumormill_tidy::{assert_clean, cycles, tree};

#[test]
fn modules_import_in_one_direction() {
    assert_clean(cycles::violations(&tree::files("rs"), TOLERATED));
}

/// Imports that are part of a cycle. No new ones are added. `Error` names the address that it is about,
/// and the functions of addresses return it.
const TOLERATED: &[(&str, &str)] = &[
    ("rumormill::cli::error", "rumormill::cli::demo"),
    ("rumormill::cli::output", "rumormill::cli::error"),
    ("rumormill::config::draft", "rumormill::config::certificates"),
    ("rumormill::config::table::certificates", "rumormill::config::certificates"),
    ("transport-api::error", "transport-api::addr"),
];
