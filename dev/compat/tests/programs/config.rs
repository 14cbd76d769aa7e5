//! Files of configuration, in which every key of the last release has its default.
//!
//! `rumormill config default --cluster compat` writes such a file for a node, and `rumormill config
//! default --broker` one for a broker.

use std::fs;

use rumormill::config::Sources;
use tempfile::tempdir;

use crate::programs::Outcome;

#[test]
fn every_key_of_a_node_is_known() -> Outcome {
    check(include_str!("node.toml"), |sources| {
        sources.load(&rumormill::registry()?)?;
        Ok(())
    })
}

#[test]
fn every_key_of_a_broker_is_known() -> Outcome {
    check(include_str!("broker.toml"), |sources| {
        sources.load_broker(&rumormill::registry()?)?;
        Ok(())
    })
}

/// Sets all that has a default to that.
fn check(file: &str, load: impl Fn(Sources) -> Outcome) -> Outcome {
    let is_key = |rest: &&str| rest.starts_with(char::is_alphabetic);
    let set = |line| str::strip_prefix(line, "#").filter(is_key).unwrap_or(line);
    let lines: Vec<&str> = file.lines().map(set).collect();
    let directory = tempdir()?;
    let path = directory.path().join("config.toml");
    fs::write(&path, lines.join("\n"))?;
    load(Sources { file: Some(path), ..Sources::default() })
}
