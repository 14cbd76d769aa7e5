//! The program of the last release and that of this commit, as cargo builds them.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::{self, Command, Stdio},
    sync::LazyLock,
};

use serde_json::Value;

/// The paths of the programs.
#[derive(Debug)]
pub(crate) struct Programs {
    last: PathBuf,
    current: PathBuf,
}

/// Which program a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// That of the last release.
    Last,
    /// That of this commit.
    Current,
}

/// What cargo has built.
struct Build {
    program: PathBuf,
    /// The files of all crates, the program among them.
    used: BTreeSet<String>,
    /// Those of them that this build has written.
    written: BTreeSet<String>,
}

impl Programs {
    /// Returns the programs that all tests share. They are built first if they have changed.
    ///
    /// Returns `None` if this is no clone with the history of the last release, except in CI.
    ///
    /// # Panics
    /// If a program cannot be built.
    pub(crate) fn get() -> Option<&'static Self> {
        static PROGRAMS: LazyLock<Option<Programs>> = LazyLock::new(Programs::build);
        PROGRAMS.as_ref()
    }

    fn build() -> Option<Self> {
        if !has_release() {
            let missing = format!("the history lacks commit {RELEASE}; run git fetch --unshallow");
            assert!(env::var_os("CI").is_none_or(|ci| ci != "true"), "{missing}");
            eprintln!("skipped: {missing}");
            return None;
        }
        let current = build(cargo(Path::new(REPOSITORY)), "rumormill");
        Some(Self { last: release(&current), current: current.program })
    }

    pub(crate) fn path(&self, version: Version) -> &Path {
        match version {
            Version::Last => &self.last,
            Version::Current => &self.current,
        }
    }
}

impl Version {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Last => Self::Current,
            Self::Current => Self::Last,
        }
    }
}

fn has_release() -> bool {
    let mut git = git(&["cat-file", "-e", &format!("{RELEASE}^{{commit}}")]);
    git.stderr(Stdio::null()).status().is_ok_and(|status| status.success())
}

/// Returns the program of the last release, which is built only if no earlier run has done it.
fn release(current: &Build) -> PathBuf {
    let name = format!("rumormill-{}", &RELEASE[..7]);
    let program = Path::new(env!("CARGO_TARGET_TMPDIR")).join(&name);
    if !program.exists() {
        let source = program.with_extension(process::id().to_string());
        check_out(&source);
        rename_program(&source.join("rumormill/Cargo.toml"), &name);
        // Cargo names files by a crate's version and its path in the workspace, which both commits
        // may share. A wrapper is part of these names, for the workspace's crates alone.
        let mut cargo = cargo(&source);
        cargo.env("RUSTC_WORKSPACE_WRAPPER", "env");
        let built = build(cargo, &name);
        fs::remove_dir_all(&source).expect("the build's folder is writable");
        let replaced: Vec<_> = built.written.intersection(&current.used).collect();
        assert!(replaced.is_empty(), "the last release has replaced {replaced:?}");
        fs::rename(built.program, &program).expect("the build's folder is writable");
    }
    program
}

/// Writes the files of the last release to `folder`.
fn check_out(folder: &Path) {
    fs::create_dir_all(folder).expect("the build's folder is writable");
    let index = folder.join("index");
    let prefix = format!("--prefix={}/", folder.display());
    for arguments in [&["read-tree", RELEASE][..], &["checkout-index", "--all", &prefix]] {
        run(git(arguments).env("GIT_INDEX_FILE", &index));
    }
}

/// Renames the program in its manifest, so that it does not replace that of this commit.
fn rename_program(manifest: &Path, name: &str) {
    let text = fs::read_to_string(manifest).expect("the manifest was written");
    let renamed = text
        .replace("default-run = \"rumormill\"", "")
        .replace("[[bin]]\nname = \"rumormill\"", &format!("[[bin]]\nname = \"{name}\""));
    assert!(renamed.contains(name), "{text}");
    fs::write(manifest, renamed).expect("the build's folder is writable");
}

/// Builds a program of a workspace.
///
/// It is built beside the workspace of this commit, which has compiled most of the dependencies
/// already: with the features that `cargo test --workspace` selects, as `--examples` does, too.
fn build(mut cargo: Command, program: &str) -> Build {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent();
    let target = target.expect("invariant: the folder for temporary files is in the build's");
    cargo.args(["build", "--locked", "--workspace", "--examples", "--bin", program]);
    cargo.arg("--message-format=json-render-diagnostics").arg("--target-dir").arg(target);
    let messages = run(&mut cargo);
    let (mut used, mut written) = (BTreeSet::new(), BTreeSet::new());
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line).expect("cargo prints JSON");
        for file in message["filenames"].as_array().into_iter().flatten().filter_map(Value::as_str)
        {
            used.insert(file.to_owned());
            if message["fresh"] != true {
                written.insert(file.to_owned());
            }
        }
    }
    assert!(!used.is_empty(), "cargo has named no file: {messages}");
    Build { program: target.join("debug").join(program), used, written }
}

fn cargo(source: &Path) -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    // Those that cargo has set for this test would make it run the build scripts of dependencies again.
    let is_set = |name: &str| name.starts_with("CARGO_MANIFEST_") || name.starts_with("CARGO_PKG_");
    for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if is_set(&name) {
            cargo.env_remove(name);
        }
    }
    cargo.current_dir(source);
    cargo
}

fn git(arguments: &[&str]) -> Command {
    let mut git = Command::new("git");
    git.args(arguments).current_dir(REPOSITORY);
    git
}

/// Runs a command that has to succeed, and returns its output.
fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().expect("cargo and git run");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// The commit of the last release.
const RELEASE: &str = "6dc19ff7be73af7a0a6d36f965b92f84750538b8";
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
