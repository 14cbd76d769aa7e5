//! Replays all known inputs through their targets.

use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};

use rumormill_fuzz::{TARGETS, Target, seeds::seeds};

/// Returns the inputs of a target with their names: those in its folder, and the seeds.
pub(crate) fn inputs(target: &Target) -> Vec<(String, Vec<u8>)> {
    let seeds = seeds().into_iter().filter(|seed| seed.target == target.name);
    let mut inputs: Vec<_> = seeds.map(|seed| (seed.name, seed.input)).collect();
    let files = fs::read_dir(folder(target)).expect("the target has a folder in corpus/");
    for path in files.map(|file| file.expect("the folder can be read").path()) {
        inputs.push((path.display().to_string(), fs::read(&path).expect("an input is a file")));
    }
    inputs
}

fn folder(target: &Target) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target.name)
}

#[test]
fn every_known_input_is_handled() {
    for target in TARGETS {
        for (name, input) in inputs(target) {
            let run = AssertUnwindSafe(|| (target.run)(&input));
            assert!(catch_unwind(run).is_ok(), "{}: {name}", target.name);
        }
    }
}

/// Peers claim lengths. Only the bytes that have arrived may decide what is allocated.
#[test]
fn decoders_allocate_no_more_than_their_input_justifies() {
    // The first use of a target may allocate what stays.
    TARGETS.iter().for_each(|target| (target.run)(b""));
    for target in TARGETS.iter().filter(|target| !ALLOCATES_FIRST.contains(&target.name)) {
        for (name, input) in inputs(target) {
            for at in 0..input.len().min(100) {
                let mut altered = input.clone();
                altered.iter_mut().skip(at).take(4).for_each(|byte| *byte = 0xff);
                altered[at] = 0;
                let allocated = allocation_counter::measure(|| (target.run)(&altered)).bytes_max;
                let allowed = MAX_FIXED + MAX_PER_BYTE * altered.len() as u64;
                assert!(
                    allocated <= allowed,
                    "{} {name}: {allocated} bytes for an input of {}, altered at {at}",
                    target.name,
                    altered.len()
                );
            }
        }
    }
}

/// Targets that start a whole node with its tables, or read a file into a buffer for the longest one.
const ALLOCATES_FIRST: &[&str] = &["endpoints", "gossip", "key_files"];
/// What a target may allocate for any input, in bytes: errors, buffers and what is encoded again.
const MAX_FIXED: u64 = 16 << 10;
const MAX_PER_BYTE: u64 = 64;

#[test]
fn every_target_has_a_program() {
    let manifest = include_str!("../Cargo.toml");
    let programs = manifest.matches("path = \"fuzz_targets/").count();
    assert_eq!(programs, TARGETS.len(), "dev/fuzz/Cargo.toml and TARGETS differ");
    for Target { name, .. } in TARGETS {
        let program = format!("name = \"{name}\"\npath = \"fuzz_targets/{name}.rs\"\n");
        assert!(manifest.contains(&program), "dev/fuzz/Cargo.toml lacks {program}");
    }
}
