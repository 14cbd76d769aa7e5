//! Checks that each public type can grow, or says why it need not.

use rumormill_tidy::{assert_clean, growth, tree};

#[test]
fn public_types_can_grow() {
    let mut files = tree::files("rs");
    files.retain(|file| is_released(&file.path));
    assert!(!files.is_empty(), "no file is checked");
    assert_clean(files.iter().flat_map(growth::closed_types));
}

/// Whether this is a source file of a crate for users.
fn is_released(path: &str) -> bool {
    path.contains("/src/") && !path.starts_with("dev/") && !path.starts_with("examples")
}
