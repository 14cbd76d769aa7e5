//! Each released crate and feature is still there, and each default feature is still one.

#[path = "../../src/bin/record/manifests.rs"]
mod manifests;

use std::{error::Error, fs, path::Path};

#[test]
fn released_crates_and_features_stay() -> Result<(), Box<dyn Error>> {
    let current = manifests::names()?;
    let mut released = String::new();
    for record in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/api/fixtures"))? {
        // The records of 0.1 and 0.2 have no such file.
        released += &fs::read_to_string(record?.path().join("features.txt")).unwrap_or_default();
    }
    assert!(released.contains("rumormill/default/tcp\n"), "no record names features");
    let missing: Vec<_> = released.lines().filter(|name| !current.contains(*name)).collect();
    assert!(missing.is_empty(), "restore {missing:?}");
    Ok(())
}
