//! Secrets and passwords reach no child process, no other user and no log.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Command,
};

use rustix::process::Signal;

use crate::program::{node::daemon::DaemonCommand, process::run};

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("a mode");
}

#[test]
fn no_program_of_a_node_inherits_its_secret() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("script");
    let text = "echo \"$1 has $(env | grep -ci rmsecret1) secrets and $OTHER\" >&2; exit 1";
    fs::write(&script, text).unwrap();
    let secret = run(&["secret"]).stdout.concat();
    for (option, scheme) in [("--join", "stdio"), ("--discover", "exec")] {
        let addr = format!("{scheme}:///bin/sh?args={}%20{scheme}", script.display());
        let node = DaemonCommand::new().args(&["--cluster", "c", "--admin", "off", option, &addr]);
        let node = node.env("RUMORMILL_SECRET", &secret).env("COPY", &format!("a={secret}"));
        let node = node.env("OTHER", "others").start();
        let line = node.wait_for_stderr(|line| line.contains(&format!("{scheme} has ")));
        assert!(line.contains("has 0 secrets and others"), "{line}");
    }
}

#[test]
fn only_its_owner_can_read_a_file_with_a_printed_credential() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (state, socket, file) = (path("state"), path("admin.sock"), folder.path().join("printed"));
    let init = ["init", "c", "--state-dir", &state, "--listen", "tcp://127.0.0.1:0"];
    assert_eq!(run(&init).code, Some(0));
    let node = DaemonCommand::new().args(&["--state-dir", &state, "--admin", &socket]).start();
    node.wait_for_line("ready");
    let invite = ["invite", "--admin", &socket, "--json"];
    for args in [&["secret"], &invite[..3], &invite] {
        let output = File::create(&file).unwrap();
        set_mode(&file, 0o664);
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        let output = command.args(args).stdout(output).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{args:?}");
        assert!(metadata.len() > 0);
    }
}

#[test]
fn no_error_shows_a_password() {
    let mut addrs = Vec::new();
    for password in ["hunter2", "a%40hunter2", "a?hunter2", "a hunter2", "hunter2,b", "hunter2/b"] {
        addrs.push(format!("ws://127.0.0.1:1?proxy=http://bob:{password}@127.0.0.1:1"));
        addrs.push(format!("nats://bob:{password}@127.0.0.1:1"));
    }
    addrs.push("ws://127.0.0.1:1?proxy=http%3A%2F%2Fbob%3Ahunter2%40127.0.0.1".into());
    addrs.push("nats://hunter2@127.0.0.1:1".into());
    addrs.push("bob:hunter2@127.0.0.1:1".into());
    for addr in addrs {
        let uplink = format!("server.uplink={addr}");
        let proxy = format!("transports.ws.proxy={addr}");
        for args in [
            &["node", "--cluster", "c", "--open", "--admin", "off", "--join", &addr][..],
            &["node", "--listen", &addr],
            &["config", "check", "--broker", "--set", &uplink],
            &["config", "print", "--set", &proxy],
            &["ping", &addr],
            &["pub", "events", "hello", "--broker", &addr],
            &["secret", &addr],
        ] {
            let output = run(args);
            assert_ne!(output.code, Some(0), "{args:?}");
            assert!(!format!("{output:?}").contains("hunter2"), "{args:?}: {output:?}");
        }
    }
}

#[test]
fn no_error_shows_a_part_of_a_password_with_delimiters() {
    // Without a network, since some of these are valid addresses.
    rumormill_testkit::in_namespaces("ip link set lo up", || {
        let mut addrs = vec!["nats://bob:12/Xk3vT8@localhost".to_owned()];
        for password in ["Xk3vT8?mq7=9z9", "Xk3vT8&mq7=9z9", "12/Xk3vT8?mq7=9z9", "Xk3vT8/mq7"] {
            addrs.push(format!("nats://bob:{password}@127.0.0.1:7422"));
            addrs.push(format!("ws://bob:{password}@127.0.0.1:7422"));
            addrs.push(format!("ws://127.0.0.1:1?proxy=http://bob:{password}@127.0.0.1:3128"));
        }
        for addr in addrs {
            for args in [
                &["broker", "--admin", "off", "--nats", "--uplink", &addr][..],
                &["node", "--cluster", "c", "--open", "--admin", "off", "--listen", &addr],
                &["ping", &addr],
                &["pub", "events", "hello", "--broker", &addr],
            ] {
                let output = run(args);
                assert_ne!(output.code, Some(0), "{args:?}");
                for part in ["Xk3vT8", "mq7=", "/mq7", "'mq7", "=9z9"] {
                    assert!(!format!("{output:?}").contains(part), "{args:?}: {output:?}");
                }
            }
        }
    });
}

#[test]
fn no_status_shows_the_password_of_a_valid_configuration() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (file, socket) = (path("node.toml"), path("admin.sock"));
    let write = |user: &str| {
        let program = format!("false?args=http://{user}:hunter2@127.0.0.1:1");
        let text = format!(
            "admission = 'open'\nnode.cluster = 'c'\n\
             join = ['stdio://{program}']\ndiscover = ['exec://{program}']\n"
        );
        fs::write(&file, text).unwrap();
    };
    write("alice");
    let args = ["--config", &file, "--admin", &socket, "--log", "debug"];
    let node = DaemonCommand::new().args(&args).start();
    node.wait_for_stderr(|line| line.contains("WARN") && line.contains("stdio://"));
    write("bob");
    let mut shown = format!("{:?}", run(&["config", "print", &file]));
    for command in [&["reload"][..], &["status"], &["status", "--json"], &["status", "--metrics"]] {
        let output = run(&[command, &["--admin", &socket]].concat());
        assert_eq!(output.code, Some(0), "{output:?}");
        shown += &output.stdout.concat();
    }
    node.signal(Signal::TERM);
    shown += &format!("{:?}", node.finish());
    assert!(shown.contains("(hidden)@") && !shown.contains("hunter2"), "{shown}");
}
