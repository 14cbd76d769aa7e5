//! The released crates and their features, as cargo describes them.

use std::{collections::BTreeSet, env, process::Command};

use serde_json::Value;

/// Returns a line for each released crate, for each of its features, and for each feature that its
/// default turns on: `CRATE`, `CRATE/FEATURE` and `CRATE/default/FEATURE`.
///
/// # Errors
/// Cargo does not describe the workspace.
pub(crate) fn names() -> Result<BTreeSet<String>, String> {
    let output = cargo().args(["metadata", "--no-deps", "--format-version", "1"]).output();
    let output = output.map_err(|error| format!("cargo did not start: {error}"))?;
    let metadata: Value = serde_json::from_slice(&output.stdout)
        .map_err(|_| format!("cargo metadata: {}", String::from_utf8_lossy(&output.stderr)))?;
    let mut names = BTreeSet::new();
    let packages = metadata["packages"].as_array().into_iter().flatten();
    for package in packages.filter(|package| package["publish"].is_null()) {
        let name = package["name"].as_str().unwrap_or_default();
        names.insert(name.into());
        let features = package["features"].as_object().into_iter().flatten();
        names.extend(features.map(|(feature, _)| format!("{name}/{feature}")));
        let defaults = package["features"]["default"].as_array().into_iter().flatten();
        names.extend(defaults.filter_map(Value::as_str).map(|it| format!("{name}/default/{it}")));
    }
    Ok(names)
}

/// Returns cargo, in the root of the repository.
pub(crate) fn cargo() -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(REPOSITORY);
    cargo
}

pub(crate) const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
