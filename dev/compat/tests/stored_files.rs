//! Configuration files that the release 0.1 has written, in which every key has its default.
#![cfg(unix)]

use std::{error::Error, fs};

use rumormill::config::Sources;
use tempfile::tempdir;

#[test]
fn every_key_of_a_node_is_known() -> Outcome {
    check(include_str!("stored_files/fixtures/v0_1/node.toml"), |sources| {
        sources.load(&rumormill::registry()?)?;
        Ok(())
    })
}

#[test]
fn every_key_of_a_broker_is_known() -> Outcome {
    check(include_str!("stored_files/fixtures/v0_1/broker.toml"), |sources| {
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

type Outcome<T = ()> = Result<T, Box<dyn Error>>;
