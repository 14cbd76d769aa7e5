//! Invalid configurations: the node reports each error, and creates no files.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};

use super::{daemon::DaemonCommand, folder, listening};
use crate::program::config::{Case, Folder, INVALID};

#[test]
fn each_invalid_configuration_is_refused_and_leaves_no_files() {
    let folder = Folder::new();
    let cases: Vec<_> = INVALID.split("---\n").map(Case::of).collect();
    let files: Vec<_> = (0..cases.len())
        .map(|index| folder.write(&format!("{index}.toml"), folder.fill_in(&cases[index].text)))
        .collect();
    let before = all_paths(Path::new(&folder.path("")));
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while let Some(case) = cases.get(next.fetch_add(1, Relaxed)) {
                    let index = cases.iter().position(|it| std::ptr::eq(it, case)).unwrap();
                    check(case, &files[index], &folder);
                }
            });
        }
    });
    assert_eq!(all_paths(Path::new(&folder.path(""))), before);
}

fn check(case: &Case, file: &str, folder: &Folder) {
    let mut node = DaemonCommand::new().args(&["--config", file]);
    // The folder of the default admin socket.
    node = node.env("XDG_RUNTIME_DIR", &folder.path(""));
    for (name, text) in &case.environment {
        node = node.env(name, text);
    }
    for flag in &case.flags {
        node = node.args(&["--set", flag]);
    }
    let output = node.start().finish();
    assert_eq!((output.code, output.stdout.len()), (Some(2), 0), "{}: {output:?}", case.text);
    let errors = output.stderr.replace(file, "node.toml").replace(&folder.path(""), "FOLDER");
    let errors: Vec<_> = errors.lines().map(String::from).collect();
    let expected: Vec<_> = case.expected.iter().map(|line| format!("error: {line}")).collect();
    assert_eq!(errors, expected, "{}", case.text);
}

/// Returns the paths of all files and folders in a folder.
fn all_paths(folder: &Path) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for entry in fs::read_dir(folder).expect("a folder").map_while(Result::ok) {
        names.insert(entry.path().display().to_string());
        if entry.path().is_dir() {
            names.extend(all_paths(&entry.path()));
        }
    }
    names
}

#[test]
fn invalid_options_are_reported_by_name() {
    let check = |args: &[&str], expected: &str| {
        let output =
            DaemonCommand::new().args(args).env("XDG_RUNTIME_DIR", "/nowhere").start().finish();
        assert_eq!((output.code, output.stdout.len()), (Some(2), 0), "{args:?}: {output:?}");
        assert!(output.stderr.starts_with(expected), "{args:?}: {output:?}");
    };
    check(&[], "error: node.cluster is not set; give the cluster a name that no other has\n");
    check(&["--cluster", "c"], "error: admission is not set; choose which nodes may join: ");
    check(&["--cluster", "", "--open"], "error: --cluster: node.cluster is \"\"; write text of ");
    let open = |args: &[&'static str], expected: &str| {
        check(&[&["--cluster", "c", "--open"], args].concat(), expected);
    };
    open(&["--preset", "moon"], "error: --preset: node.preset is \"moon\"; write one of ");
    open(&["--listen", "quik://x"], "error: --listen: listen is \"quik://x\": no transport 'quik'");
    open(&["--listen", "here"], "error: invalid value 'here' for '--listen <ADDR>': ");
    open(&["--identity", "/nowhere/x"], "error: --identity: node.identity is \"/nowhere/x\": ");
    open(
        &["--admin-tcp", "127.0.0.1:1"],
        "error: --admin-tcp: admin.tcp is \"127.0.0.1:1\", where ",
    );
    open(&["--advertise", "tcp://192.0.2.1:1"], "error: --advertise: advertise is a list, but ");
    open(&["--name", "a", "--set", "node.name=b"], "error: --name: node.name is set twice; ");
    open(&["--log-format", "xml"], "error: --log-format: log.format is \"xml\"; write one of ");
    open(&["--allow", "node1qqq"], "error: invalid value 'node1qqq' for '--allow <NODEID>': ");
    open(&["--config", "/nowhere"], "error: /nowhere: cannot be read: No such file or directory");
    open(&["--set", "gossip.paket=1"], "error: --set: gossip.paket is not known; did you mean ");
    open(&["--join", "mem://x,y", "--log", "loud"], "error: invalid value 'loud' for '--log ");
}

#[test]
fn a_failed_listen_leaves_no_socket_file() {
    let (_alice, taken) = listening("alice", "tcp://127.0.0.1:0");
    let folder = folder();
    let socket = format!("unix://{}/node.sock", folder.path().display());
    let admin = folder.path().join("admin.sock");
    let check = |addr: &str, code, expected: &str| {
        let args = ["--listen", &socket, "--listen", addr];
        let node = command().args(&args).args(&["--admin", admin.to_str().unwrap()]);
        let output = node.start().finish();
        assert_eq!((output.code, output.stdout.len()), (Some(code), 0), "{output:?}");
        assert!(output.stderr.starts_with(expected), "{output:?}");
        assert!(!output.stderr.contains(": listening at "), "the address comes once: {output:?}");
        assert_eq!(all_paths(folder.path()), BTreeSet::new());
    };
    check(&taken, 1, &format!("error: cannot listen at {taken}: "));
    check(
        "tls://localhost",
        2,
        "error: --listen: listen is \"tls://localhost\", which has no port",
    );
}

fn command() -> DaemonCommand {
    DaemonCommand::new().args(&["--cluster", "c", "--open", "--preset", "local"])
}
