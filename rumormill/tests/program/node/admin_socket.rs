//! The default admin socket of a node, and one that systemd opens.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    process::Command,
    time::Duration,
};

use rustix::process::Signal;
use serde_json::Value;
use tokio::time::Instant;

use super::{daemon::DaemonCommand, folder};

/// Runs a command that has to find its node by itself. Returns its exit code and its output.
fn run_in(runtime: &str, args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.args(args).env("XDG_RUNTIME_DIR", runtime);
    let output = command.env_remove("RUMORMILL_CONFIG").env_remove("RUMORMILL_ADMIN").output();
    let output = output.expect("the program runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn a_second_node_runs_without_the_default_admin_socket() {
    let folder = folder();
    let runtime = folder.path().to_str().unwrap();
    let start = |name: &str| {
        let args = ["--cluster", "c", "--open", "--preset", "local", "--name", name];
        // The node closes this address, and opens it again when it starts without admin.
        let listen = format!("unix://{runtime}/{name}.sock");
        let node = DaemonCommand::new().args(&args).args(&["--listen", &listen]);
        let node = node.env("XDG_RUNTIME_DIR", runtime).start();
        node.wait_for_line("ready");
        node
    };
    let first = start("first");
    let second = start("second");
    second.wait_for_stderr(|line| line.starts_with("this node has no administration: "));
    let (code, members) = run_in(runtime, &["members", "--json"]);
    assert_eq!(code, Some(0), "{members}");
    let members: Value = serde_json::from_str(&members).unwrap();
    assert_eq!(members[0]["name"], "first");
    for node in [first, second] {
        node.signal(Signal::TERM);
        assert_eq!(node.finish().code, Some(0));
    }
    assert!(!folder.path().join("rumormill/admin.sock").exists());
    // The directory of the socket stays, and the next node can use it.
    let third = start("third");
    let (code, text) = run_in(runtime, &["leave"]);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(third.finish().code, Some(0));
}

#[test]
fn a_node_that_starts_from_a_printed_configuration_has_the_default_admin_socket() {
    let folder = folder();
    let (runtime, file) = (folder.path().to_str().unwrap(), folder.path().join("node.toml"));
    let print = ["config", "print", "--set", "node.cluster=c", "--set", "admission=open"];
    let (code, printed) = run_in(runtime, &print);
    assert_eq!(code, Some(0), "{printed}");
    fs::write(&file, printed).unwrap();
    let args = ["--config", file.to_str().unwrap()];
    let node = DaemonCommand::new().args(&args).env("XDG_RUNTIME_DIR", runtime).start();
    node.wait_for_line("ready");
    let (code, text) = run_in(runtime, &["members"]);
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn the_reload_command_prints_the_result() {
    let folder = folder();
    let (runtime, file) = (folder.path().to_str().unwrap(), folder.path().join("node.toml"));
    let write = |more: &str| {
        let text = "admission = 'open'\nnode.cluster = 'c'\nnode.preset = 'local'\n";
        fs::write(&file, format!("{text}{more}")).unwrap();
    };
    write("");
    let args = ["--config", file.to_str().unwrap()];
    let node = DaemonCommand::new().args(&args).env("XDG_RUNTIME_DIR", runtime).start();
    node.wait_for_line("ready");
    let unchanged = run_in(runtime, &["reload", "--dry-run"]);
    assert_eq!(unchanged, (Some(0), "this was a dry run; no key would change\n".into()));
    let changed = Instant::now();
    write("node.name = 'new'\n");
    let (code, text) = run_in(runtime, &["reload", "--dry-run"]);
    assert_eq!(code, Some(0), "{text}");
    // The node reloads a changed file by itself, but not before a second has passed.
    assert!(text.contains("node.name") || changed.elapsed() >= Duration::from_secs(1), "{text}");
    let (code, text) = run_in(runtime, &["reload"]);
    assert!(code == Some(0), "{text}");
    node.wait_for_stderr(|line| line == "reloaded: node.name: \"\" -> \"new\"");
    write("gossip.packet = 1\n");
    let (code, text) = run_in(runtime, &["reload"]);
    assert!(
        code == Some(1) && text.contains("gossip.packet is 1, which is out of range"),
        "{text}"
    );
    write("node.name = 'new'\nadmin.socket = '/nowhere/else'\n");
    let (code, text) = run_in(runtime, &["members", "--config", "/nowhere"]);
    assert!(code == Some(2) && text.starts_with("error: /nowhere: cannot be read"), "{text}");
    let (code, text) = run_in(runtime, &["reload", "--dry-run"]);
    assert!(code == Some(1) && text.contains("admin.socket can change only with"), "{text}");
}

#[test]
fn a_reload_that_waits_on_an_activated_socket_succeeds() {
    let activate = "/usr/bin/systemd-socket-activate";
    if !std::path::Path::new(activate).exists() {
        return rumormill_testkit::skip(format!("there is no {activate}"));
    }
    let node = ["node", "--cluster", "c", "--open"];
    // The request races with the start.
    for service in [&node[..], &["broker", "--topic", "t"]].repeat(10) {
        let folder = folder();
        let (runtime, socket) = (folder.path().to_str().unwrap(), folder.path().join("given.sock"));
        let socket = socket.to_str().unwrap();
        let mut activated = Command::new(activate);
        activated.args(["-l", socket, env!("CARGO_BIN_EXE_rumormill")]).args(service);
        let process = DaemonCommand::of(activated).args(&["--listen", "tcp://127.0.0.1:0"]).start();
        process.wait_for_stderr(|line| line.starts_with("Listening on "));
        fs::set_permissions(socket, Permissions::from_mode(0o600)).expect("a mode");
        let (code, text) = run_in(runtime, &["reload", "--admin", socket]);
        assert_eq!(code, Some(0), "{service:?}: {text}");
    }
}

#[test]
fn a_socket_opened_by_systemd_is_used_for_admin() {
    let activate = "/usr/bin/systemd-socket-activate";
    if !std::path::Path::new(activate).exists() {
        rumormill_testkit::skip(format!("there is no {activate}"));
        return;
    }
    let folder = folder();
    let (runtime, socket) = (folder.path().to_str().unwrap(), folder.path().join("given.sock"));
    let socket = socket.to_str().unwrap();
    let start = |mode, admin: &[&str]| {
        let mut activated = Command::new(activate);
        activated.args(["-l", socket, env!("CARGO_BIN_EXE_rumormill"), "node"]);
        let node =
            DaemonCommand::of(activated).args(&["--cluster", "c", "--open", "--name", "given"]);
        let node = node.args(admin).env("XDG_RUNTIME_DIR", runtime).start();
        node.wait_for_stderr(|line| line.starts_with("Listening on "));
        fs::set_permissions(socket, Permissions::from_mode(mode)).expect("a mode");
        node
    };
    let node = start(0o600, &[]);
    // The first client has systemd start the node.
    let (code, members) = run_in(runtime, &["members", "--json", "--admin", socket]);
    assert!(code == Some(0) && members.contains("\"given\""), "{members}");
    node.signal(Signal::TERM);
    assert_eq!(node.finish().code, Some(0));
    assert!(!folder.path().join("rumormill").exists());
    fs::remove_file(socket).unwrap();

    for (mode, admin, why) in [
        (0o660, [].as_slice(), "is open to others"),
        (0o600, &["--admin", "off"], "sets another one or none"),
    ] {
        let node = start(mode, admin);
        drop(std::os::unix::net::UnixStream::connect(socket).unwrap());
        node.wait_for_stderr(|line| line.contains("is not used: ") && line.contains(why));
        drop(node);
        fs::remove_file(socket).unwrap();
    }
}

#[test]
fn a_command_acts_only_on_the_node_of_its_file() {
    let folder = folder();
    let runtime = folder.path().to_str().unwrap();
    let [first, second] = ["first", "second"].map(|name| format!("{runtime}/{name}.toml"));
    let start = |file: &str| {
        fs::write(file, "admission = 'open'\nnode.cluster = 'c'\nnode.name = 'a'\n").unwrap();
        // What overrides the file does not make the node another one.
        let node = DaemonCommand::new().args(&["--config", file, "--cluster", "other"]);
        let node = node.env("RUMORMILL__NODE__NAME", "b").env("XDG_RUNTIME_DIR", runtime).start();
        node.wait_for_line("ready");
        node
    };
    let (node, _other) = (start(&first), start(&second));
    let socket = format!("{runtime}/rumormill/admin.sock");
    for command in [&["leave"][..], &["drain"], &["events"], &["leave", "--admin", &socket]] {
        let (code, text) = run_in(runtime, &[command, &["--config", &second]].concat());
        let expected = format!("is not that of {second}: it has started from {first}");
        assert!(code == Some(1) && text.contains(&expected), "{text}");
    }
    let link = format!("{runtime}/link.toml");
    std::os::unix::fs::symlink(&first, &link).unwrap();
    let (code, text) = run_in(runtime, &["leave", "--config", &link]);
    assert_eq!((code, node.finish().code), (Some(0), Some(0)), "{text}");
}
