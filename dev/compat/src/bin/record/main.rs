//! Records the public API of the crates for users, so that later versions can be checked against it.
//!
//! `cargo run -p rumormill-compat --bin record -- 0.3` writes `tests/api/fixtures/v0_3/`. Do that
//! when a version is released, and never to make the check pass.

mod module;

mod calls;
mod data;
mod traits;

mod function;
mod imports;
mod types;

mod crates;
mod docs;
mod paths;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

use crates::{CRATES, Crate, Reach};
use docs::Docs;
use module::{Missing, Module};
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
        return Err("usage: record MAJOR.MINOR, for example: record 0.3".into());
    };
    let folder = Path::new(FIXTURES).join(format!("v{major}_{minor}"));
    if folder.exists() {
        return Err(format!("{major}.{minor} is recorded already, in {}", folder.display()));
    }
    Ok(folder)
}

/// Writes a module for each crate; returns what it could not write and `BY_HAND` does not name.
fn record(folder: &Path) -> Result<Vec<Missing>, String> {
    let crates = CRATES.iter().map(|row| Ok((row, docs_of(row)?)));
    let crates = crates.collect::<Result<Vec<_>, String>>()?;
    let mut paths = Paths::default();
    for (row, docs) in &crates {
        match row.reach {
            Reach::Direct | Reach::Under(_) => paths.add(docs),
            Reach::Reexported => paths.add_reexports(docs, crates.iter().map(|(_, docs)| docs)),
        }
    }
    let mut missing = Vec::new();
    let mut modules = String::from("//! Written by `record`: do not edit.\n\n");
    for (row, docs) in &crates {
        let module = match row.reach {
            Reach::Direct | Reach::Under(_) => Module::of(docs, &paths),
            Reach::Reexported => Module::of_reexports(docs, &paths),
        };
        write(&folder.join(row.module()).with_extension("rs"), &module.code)?;
        modules.push_str(&format!("mod {};\n", row.module()));
        missing.extend(module.missing.into_iter().filter(|it| !BY_HAND.contains(&&*it.path)));
    }
    let root = folder.join("mod.rs");
    write(&root, &modules)?;
    match Command::new("rustfmt").args(["--edition", "2024"]).arg(root).status() {
        Ok(status) if status.success() => Ok(missing),
        other => Err(format!("what was written could not be formatted: {other:?}")),
    }
}

fn write(file: &Path, text: &str) -> Result<(), String> {
    let created = file.parent().map_or(Ok(()), fs::create_dir_all);
    let written = created.and_then(|()| fs::write(file, text));
    written.map_err(|error| format!("{}: {error}", file.display()))
}

/// Has rustdoc describe a crate. Its JSON is unstable, which a variable allows on the stable
/// toolchain. Cargo builds everything again where that variable changes, hence a target folder of
/// its own.
fn docs_of(row: &Crate) -> Result<Docs, String> {
    let (root, Crate { package, features, .. }) = (Path::new(REPOSITORY), row);
    let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let target = root.join(target).join("record");
    let status = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .current_dir(root)
        .env("RUSTC_BOOTSTRAP", "1")
        .args(["rustdoc", "--quiet", "--lib", "-p", package, "--features", features])
        .arg("--target-dir")
        .arg(&target)
        .args(["--", "-Z", "unstable-options", "--output-format", "json"])
        .status();
    if !status.as_ref().is_ok_and(|status| status.success()) {
        return Err(format!("rustdoc did not describe {package}: {status:?}"));
    }
    let name = package.replace('-', "_");
    let text = fs::read_to_string(target.join(format!("doc/{name}.json")));
    let text = text.map_err(|error| format!("the docs of {name}: {error}"))?;
    Docs::parse(&row.path(), &text)
}

/// What no generated module can use, and `tests/api/by_hand.rs` does.
const BY_HAND: &[&str] =
    &["rumormill_transport_api::submit", "rumormill_transport_conformance::suite"];
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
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
