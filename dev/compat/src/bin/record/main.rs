//! Records the public API of the crates for users, so that later versions can be checked against it.
//!
//! `cargo run -p rumormill-compat --bin record -- 0.4` writes `tests/api/fixtures/v0_4/`, with
//! what the earlier records lack. Do that when a version is released, and never to make the check pass.

mod module;

mod calls;
mod data;
mod traits;

mod function;
mod imports;
mod types;

mod crates;
mod docs;
mod manifests;
mod older;
mod paths;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use crates::{CRATES, Crate, EMPTY, Reach};
use docs::Docs;
use manifests::{REPOSITORY, cargo};
use module::{Missing, Module};
use older::Older;
use paths::Paths;

fn main() -> ExitCode {
    match folder(env::args().nth(1).as_deref()).and_then(|folder| record(&folder)) {
        Ok(missing) if missing.is_empty() => ExitCode::SUCCESS,
        Ok(missing) => {
            for Missing { path, why } in &missing {
                eprintln!("not recorded: {path}, which is {why}");
            }
            eprintln!("use each in tests/api/by_hand.rs, and name it in BY_HAND here");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the folder for the fixtures of a version that has none yet.
fn folder(version: Option<&str>) -> Result<PathBuf, String> {
    let is_number = |text: &str| text.parse::<u16>().is_ok();
    let numbers = version.and_then(|version| version.split_once('.'));
    let Some((major, minor)) =
        numbers.filter(|(major, minor)| is_number(major) && is_number(minor))
    else {
        return Err("usage: record MAJOR.MINOR, for example: record 0.4".into());
    };
    let folder = Path::new(FIXTURES).join(format!("v{major}_{minor}"));
    if folder.exists() {
        return Err(format!("{major}.{minor} is recorded already, in {}", folder.display()));
    }
    Ok(folder)
}

/// Writes the record; returns what it could not write and `BY_HAND` does not name.
fn record(folder: &Path) -> Result<Vec<Missing>, String> {
    let mut names = manifests::names()?;
    let has_row = |name: &str| name == EMPTY || CRATES.iter().any(|row| row.package == name);
    if let Some(name) = names.iter().find(|name| !name.contains('/') && !has_row(name)) {
        return Err(format!("{name} is released: add its row to crates.rs"));
    }
    let mut older = Older::default();
    for file in entries(Path::new(FIXTURES)).flat_map(|record| entries(&record)) {
        let text = read(&file)?;
        if file.ends_with(FEATURES) {
            names.retain(|name| !text.lines().any(|line| line == name));
        } else {
            older.add(&text);
        }
    }
    let crates = describe()?;
    let mut paths = Paths::default();
    for (row, docs) in &crates {
        if matches!(row.reach, Reach::Reexported) {
            paths.add_reexports(docs, crates.iter().map(|(_, docs)| docs));
        }
        paths.add(docs);
    }
    let mut missing = Vec::new();
    let mut modules = String::from("//! Written by `record`: do not edit.\n\n");
    for (row, docs) in &crates {
        let module = Module::of(docs, &paths, &row.name());
        missing.extend(module.missing.into_iter().filter(|it| !BY_HAND.contains(&&*it.path)));
        let file = folder.join(row.module()).with_extension("rs");
        write_code(&file, &module.code)?;
        if let Some(code) = older.remove_from(&read(&file)?) {
            write_code(&file, &code)?;
            modules.push_str(&format!("mod {};\n", row.module()));
        } else {
            fs::remove_file(&file).map_err(|error| format!("{}: {error}", file.display()))?;
        }
    }
    write(&folder.join(FEATURES), &names.into_iter().map(|name| name + "\n").collect::<String>())?;
    write_code(&folder.join("mod.rs"), &modules)?;
    Ok(missing)
}

/// Has rustdoc describe the crates. Its JSON is unstable, which a variable allows on the stable
/// toolchain. Cargo builds everything again where that variable changes, hence a target folder of
/// its own.
fn describe() -> Result<Vec<(&'static Crate, Docs)>, String> {
    let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let target = Path::new(REPOSITORY).join(target).join("record");
    let status = cargo()
        .env("RUSTC_BOOTSTRAP", "1")
        .env("RUSTDOCFLAGS", "-Z unstable-options --output-format json")
        .args(["doc", "--quiet", "--lib", "--no-deps", "--all-features", "--target-dir"])
        .arg(&target)
        .args(CRATES.iter().flat_map(|row| ["-p", row.package]))
        .status();
    if !status.as_ref().is_ok_and(|status| status.success()) {
        return Err(format!("rustdoc did not describe the crates: {status:?}"));
    }
    let docs = |row: &'static Crate| {
        let text = read(&target.join(format!("doc/{}.json", row.name())))?;
        Ok((row, Docs::parse(&row.path(), &text)?))
    };
    CRATES.iter().map(docs).collect()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn read(file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))
}

fn write_code(file: &Path, code: &str) -> Result<(), String> {
    write(file, code)?;
    match Command::new("rustfmt").args(["--edition", "2024"]).arg(file).status() {
        Ok(status) if status.success() => Ok(()),
        other => Err(format!("{} could not be formatted: {other:?}", file.display())),
    }
}

fn write(file: &Path, text: &str) -> Result<(), String> {
    let created = file.parent().map_or(Ok(()), fs::create_dir_all);
    let written = created.and_then(|()| fs::write(file, text));
    written.map_err(|error| format!("{}: {error}", file.display()))
}

/// What no generated module can use, and `tests/api/by_hand.rs` or an earlier record does.
const BY_HAND: &[&str] = &[
    "rumormill_discovery::submit",
    "rumormill_transport_api::submit",
    "rumormill_transport_conformance::suite",
    "an implementation of FromStr in rumormill_endpoint",
    // Rustdoc omits their types from hidden modules. The record of 0.1 has these functions.
    "rumormill_endpoint::Admission::admit",
    "rumormill_endpoint::Endpoint::send",
    "rumormill_endpoint::Endpoint::send_over_stream",
    "rumormill_endpoint::Revocations::sign",
    "rumormill_endpoint::Revocations::open",
    "rumormill_endpoint::Snapshot::class",
    "rumormill_endpoint::Ticket::sign",
    "rumormill_endpoint::Tickets::revoke",
];
/// The file of a record that names crates and features.
const FEATURES: &str = "features.txt";
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/fixtures");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_version_is_recorded() {
        assert!(folder(Some("99.10")).is_ok_and(|folder| folder.ends_with("fixtures/v99_10")));
        assert!(folder(Some("0.1")).is_err_and(|error| error.contains("recorded already")));
        for version in [None, Some("3"), Some("0.3.0"), Some("../a.b")] {
            assert!(folder(version).is_err_and(|error| error.starts_with("usage")), "{version:?}");
        }
    }
}
