//! Checks that each error that `main` may return is readable.

use rumormill_tidy::{assert_clean, errors, tree};

/// The types that implement `Error`, and that no function for programs returns as its error.
const DERIVED: &[&str] = &[
    // These are the reasons within an error or an event. Labels of metrics are made of their `Debug`, too.
    "ConfigFault",
    "DisconnectReason",
    "ErrorKind",
    "Fault",
    "LimitReached",
    "NoPeer",
    // These say why the bytes of a peer were dropped.
    "ExchangeError",
    "ExpandError",
    "Malformed",
    "OpenError",
    // It has no values.
    "Never",
];

#[test]
fn public_errors_print_their_sentence() {
    let mut files = tree::files("rs");
    // The errors of `support/` reach programs only as causes.
    let is_internal =
        |path: &str| ["dev/", "examples", "support/"].iter().any(|it| path.starts_with(it));
    files.retain(|file| file.path.contains("/src/") && !is_internal(&file.path));
    assert!(!files.is_empty(), "no file is checked");
    assert_clean(files.iter().flat_map(|file| errors::derived_debug(file, DERIVED)));
}
