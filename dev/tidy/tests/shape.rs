//! Checks the shape of all Rust files.

use rumormill_tidy::{assert_clean, modules, shape, tree};

#[test]
fn every_file_keeps_the_rules() {
    assert_clean(tree::files("rs").iter().flat_map(shape::violations));
}

#[test]
fn every_file_is_compiled() {
    assert_clean(modules::undeclared(&tree::files("rs")));
}

#[test]
fn tests_are_skipped_in_one_way() {
    let files = tree::files("rs");
    let others = files.iter().filter(|file| !file.path.starts_with("dev/"));
    assert_clean(others.flat_map(shape::own_skips));
}

#[test]
fn simulated_nodes_poll_in_a_fixed_order() {
    let sources = tree::sources(&[
        "core/endpoint",
        "core/gossip",
        "node/discovery",
        "node/host",
        "node/node",
        "node/protocol",
        "node/shards",
        "node/state",
        "transport-extras/mem",
    ]);
    assert_clean(sources.iter().flat_map(shape::unbiased_selects));
}
