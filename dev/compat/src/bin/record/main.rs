//! Records the public API of the crates for users, so that later versions can be checked against it.
//!
//! `cargo run -p rumormill-compat --bin record` writes `tests/api/fixtures/` anew. Do that when a
//! version is released, and never to make the check pass.

mod module;

mod calls;
mod data;
mod traits;

mod function;
mod imports;
mod types;

mod docs;
mod paths;

use std::{
    env, fs, io,
    path::Path,
    process::{Command, ExitCode},
};

use docs::Docs;
use module::{Missing, Module};
use paths::Paths;

fn main() -> ExitCode {
    match record() {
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

/// Writes a module for each crate; returns what it could not write and `BY_HAND` does not name.
fn record() -> Result<Vec<Missing>, String> {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut paths = Paths::default();
    let mut crates = Vec::new();
    for (package, features) in CRATES {
        let docs = docs_of(root, package, features)?;
        paths.add(&docs);
        crates.push(docs);
    }
    let mut missing = Vec::new();
    for docs in &crates {
        let module = Module::of(docs, &paths);
        let file = root.join(format!("dev/compat/tests/api/fixtures/{}.rs", file_name(&docs.name)));
        fs::write(&file, module.code).map_err(|error| format!("{}: {error}", file.display()))?;
        missing.extend(module.missing.into_iter().filter(|it| !BY_HAND.contains(&&*it.path)));
    }
    match cargo(root).args(["fmt", "-p", env!("CARGO_PKG_NAME")]).status() {
        Ok(status) if status.success() => Ok(missing),
        other => Err(format!("what was written could not be formatted: {other:?}")),
    }
}

/// Has rustdoc describe a crate. Its JSON is unstable, which a variable allows on the stable
/// toolchain. Cargo builds everything again where that variable changes, hence a target folder of
/// its own.
fn docs_of(root: &Path, package: &str, features: &str) -> Result<Docs, String> {
    let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let target = root.join(target).join("record");
    let status = cargo(root)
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
    Docs::parse(&name, &text.map_err(|error: io::Error| format!("the docs of {name}: {error}"))?)
}

fn cargo(root: &Path) -> Command {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(root);
    cargo
}

/// `transport_api` for `rumormill_transport_api`, and `facade` for the crate above them all.
fn file_name(name: &str) -> &str {
    name.strip_prefix("rumormill_").unwrap_or("facade")
}

/// The crates for users, with the features that those of the facade turn on.
const CRATES: &[(&str, &str)] = &[
    ("rumormill", ""),
    ("rumormill-broker", ""),
    ("rumormill-endpoint", ""),
    ("rumormill-gossip", ""),
    ("rumormill-identity", "tls"),
    ("rumormill-registry", ""),
    ("rumormill-transport-api", ""),
    ("rumormill-transport-conformance", ""),
    ("rumormill-transport-faulty", ""),
    ("rumormill-transport-mem", ""),
    ("rumormill-transport-quic", ""),
    ("rumormill-transport-tcp", "tls"),
    ("rumormill-transport-udp", ""),
    ("rumormill-transport-unix", ""),
];

/// What no generated module can use, and `tests/api/by_hand.rs` does.
const BY_HAND: &[&str] = &["rumormill_transport_conformance::suite"];
