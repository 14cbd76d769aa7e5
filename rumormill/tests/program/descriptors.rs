//! Processes that run out of file descriptors.

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    os::unix::net::UnixStream,
    process::Command,
};

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::program::node::daemon::{Daemon, DaemonCommand};

/// Starts the program behind this command of a shell.
fn start_behind(shell: &str, args: &[&str]) -> Daemon {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{shell}; exec \"$0\" \"$@\"")]);
    command.arg(env!("CARGO_BIN_EXE_rumormill"));
    DaemonCommand::of(command).args(args).start()
}

#[test]
fn a_process_without_free_descriptors_reports_that_it_accepts_no_conns() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = "node --cluster c --open --preset local --set admin.socket=off --listen";
    for (at, command) in ["serve", node, "broker --admin off --topic t --listen"].iter().enumerate()
    {
        let socket = folder.path().join(format!("{at}.sock"));
        for addr in ["tcp://127.0.0.1:0".into(), format!("unix://{}", socket.display())] {
            let args: Vec<_> = command.split(' ').chain([&*addr]).collect();
            let server = start_behind("ulimit -n 64", &args);
            let addr = server.address();
            // Kept open until the server has reported.
            let (mut tcp, mut unix) = (Vec::new(), Vec::new());
            for _ in 0..80 {
                match addr.strip_prefix("tcp://") {
                    Some(addr) => {
                        let addr: SocketAddr = addr.parse().expect("an address");
                        tcp.push(TcpStream::connect(addr).expect("a conn in the backlog"));
                    }
                    None => unix.push(UnixStream::connect(&socket).expect("a conn in the backlog")),
                }
            }
            let line = server.wait_for_stderr(|line| line.contains("no file descriptor is free"));
            for part in ["WARN", &addr, "(os error 24)", "max_descriptors=64"] {
                assert!(line.contains(part), "{part} is not in {line}");
            }
        }
    }
}

#[test]
fn a_node_without_free_descriptors_reports_that_although_no_peer_connects() {
    let args = "node --cluster c --open --preset local --set admin.socket=off";
    let node = start_behind("echo $$", &args.split(' ').collect::<Vec<_>>());
    let pid = node.wait_for_stdout(|line| line.parse::<i32>().is_ok());
    node.wait_for_line("ready");
    let pid = Pid::from_raw(pid.parse().expect("a number"));
    let limit = Rlimit { current: Some(3), maximum: Some(3) };
    prlimit(pid, Resource::Nofile, limit).expect("a lower limit");
    let line = node.wait_for_stderr(|line| line.contains("no file descriptor is free"));
    assert!(line.contains("(os error 24)") && line.contains("max_descriptors=3"), "{line}");
}

#[test]
fn the_soft_limit_of_descriptors_is_raised_to_the_hard_one() {
    let server =
        start_behind("ulimit -S -n 64; ulimit -H -n 128; echo $$", &["serve", "tcp://127.0.0.1:0"]);
    let pid = server.wait_for_stdout(|line| line.parse::<u32>().is_ok());
    server.address();
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).expect("limits");
    let line = limits.lines().find(|line| line.starts_with("Max open files")).expect("a line");
    assert_eq!(line.split_whitespace().skip(3).take(2).collect::<Vec<_>>(), ["128", "128"]);
}

#[test]
fn passed_descriptors_that_are_not_used_are_closed() {
    let folder = tempfile::tempdir().expect("a folder");
    let passed = folder.path().join("passed");
    fs::write(&passed, "").expect("a file");
    let shell = format!(
        "exec 3<'{0}' 4<'{0}'; export LISTEN_FDS=2 LISTEN_PID=$$; echo $$",
        passed.display()
    );
    let node = "node --cluster c --open --preset local --set admin.socket=off --listen";
    for command in ["serve", node, "broker --admin off --topic t --listen"] {
        let args: Vec<_> = command.split(' ').chain(["tcp://127.0.0.1:0"]).collect();
        let server = start_behind(&shell, &args);
        let pid = server.wait_for_stdout(|line| line.parse::<u32>().is_ok());
        server.wait_for_stderr(|line| line.starts_with("socket 1 of LISTEN_FDS is not used: "));
        server.address();
        let open = fs::read_dir(format!("/proc/{pid}/fd")).expect("descriptors");
        // Some are closed meanwhile.
        let open: Vec<_> = open.flatten().flat_map(|it| fs::read_link(it.path())).collect();
        assert!(!open.is_empty() && !open.contains(&passed), "{command}: {open:?}");
    }
}
