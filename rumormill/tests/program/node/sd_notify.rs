//! A node that notifies its service manager by the protocol of `sd_notify`.

use std::{
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    process,
};

use rustix::process::Signal;

use super::{command, folder, listening};
use crate::program::process::DEADLINE;

/// The socket of a service manager.
struct NotifyListener(UnixDatagram);

impl NotifyListener {
    fn at(addr: &SocketAddr) -> Self {
        let socket = UnixDatagram::bind_addr(addr).expect("a socket");
        socket.set_read_timeout(Some(DEADLINE)).expect("a deadline");
        Self(socket)
    }

    /// Waits for the next notification that begins with `prefix`.
    fn next(&self, prefix: &str) -> String {
        loop {
            let mut text = [0; 4096];
            let len = self.0.recv(&mut text).unwrap_or_else(|error| panic!("{prefix}: {error}"));
            let text = String::from_utf8_lossy(&text[..len]).into_owned();
            if text.starts_with(prefix) {
                return text;
            }
        }
    }
}

#[test]
fn readiness_reloads_and_the_end_are_notified() {
    let folder = folder();
    let socket = folder.path().join("notify");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, "node.name = 'bob'").unwrap();
    let listener = NotifyListener::at(&SocketAddr::from_pathname(&socket).unwrap());
    let (_alice, addr) = listening("alice", "tcp://127.0.0.1:0");
    let bob = command().args(&["--config", file.to_str().unwrap(), "--join", &addr]);
    let bob = bob.env("NOTIFY_SOCKET", socket.to_str().unwrap()).start();
    assert_eq!(listener.next("READY"), "READY=1");
    assert!(listener.next("STATUS=other members: ").contains("1 alive"));
    bob.signal(Signal::HUP);
    let reloading = listener.next("RELOADING");
    let micros = reloading.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").expect("a moment");
    assert!(0 < micros.parse::<u64>().unwrap());
    assert_eq!(listener.next("READY"), "READY=1");
    bob.signal(Signal::TERM);
    assert!(listener.next("STOPPING").starts_with("STOPPING=1\n"));
    assert_eq!(bob.finish().code, Some(0));
}

#[test]
fn the_status_shows_a_refused_reload_until_one_succeeds() {
    let folder = folder();
    let socket = folder.path().join("notify");
    let file = folder.path().join("node.toml");
    std::fs::write(&file, "node.name = 'bob'").unwrap();
    let listener = NotifyListener::at(&SocketAddr::from_pathname(&socket).unwrap());
    let (alice, addr) = listening("alice", "tcp://127.0.0.1:0");
    let bob = command().args(&["--config", file.to_str().unwrap(), "--join", &addr]);
    let bob = bob.env("NOTIFY_SOCKET", socket.to_str().unwrap()).start();
    listener.next("STATUS=other members: 1 alive");

    std::fs::write(&file, "node.nmae = 'bob'").unwrap();
    bob.signal(Signal::HUP);
    let refused = "STATUS=the last reload was refused, see the log; ";
    listener.next(refused);
    assert_eq!(listener.next(""), "READY=1");
    alice.signal(Signal::TERM);
    assert!(listener.next("STATUS=").starts_with(refused));

    std::fs::write(&file, "node.name = 'bob'").unwrap();
    bob.signal(Signal::HUP);
    while listener.next("STATUS=").starts_with(refused) {}
}

#[test]
fn the_watchdog_is_notified_over_an_abstract_socket() {
    let name = format!("rumormill-test-{}", process::id());
    let listener = NotifyListener::at(&SocketAddr::from_abstract_name(&name).unwrap());
    let node = command().env("NOTIFY_SOCKET", &format!("@{name}")).env("WATCHDOG_USEC", "20000");
    let _node = node.start();
    for _ in 0..3 {
        assert_eq!(listener.next("WATCHDOG"), "WATCHDOG=1");
    }
}

#[test]
fn a_service_is_ready_before_its_node_has_joined() {
    let folder = folder();
    let socket = folder.path().join("notify");
    let listener = NotifyListener::at(&SocketAddr::from_pathname(&socket).unwrap());
    let missing = format!("unix://{}/nobody.sock", folder.path().display());
    let node = command().args(&["--join", &missing]).env("NOTIFY_SOCKET", socket.to_str().unwrap());
    let node = node.start();
    assert_eq!(listener.next(""), "READY=1");
    assert_eq!(listener.next(""), "STATUS=listening, and joining the cluster");
    node.signal(Signal::HUP);
    assert!(listener.next("").starts_with("RELOADING=1\n"));
    assert_eq!(listener.next(""), "READY=1");
    node.signal(Signal::TERM);
    assert!(listener.next("STOPPING").starts_with("STOPPING=1\n"));
    let node = node.finish();
    assert!(!node.stdout.contains(&"ready".into()), "{node:?}");
}

#[test]
fn readiness_is_sent_until_the_service_manager_takes_it() {
    let folder = folder();
    let socket = folder.path().join("notify");
    let addr = SocketAddr::from_pathname(&socket).unwrap();
    let start = || {
        let node = command().env("NOTIFY_SOCKET", socket.to_str().unwrap()).start();
        node.wait_for_stderr(|line| line.contains("the service manager does not accept"));
        node
    };
    // Its socket is missing at first.
    let _node = start();
    let listener = NotifyListener::at(&addr);
    assert_eq!(listener.next(""), "READY=1");
    // Its socket is full.
    let filler = UnixDatagram::unbound().unwrap();
    filler.set_nonblocking(true).unwrap();
    while filler.send_to_addr(b"X_FILLER=1", &addr).is_ok() {}
    let _node = start();
    assert_eq!(listener.next("READY"), "READY=1");
}

#[test]
fn an_unusable_notify_socket_is_ignored() {
    for name in ["/nowhere/notify", "vsock:2:1234", "@"] {
        let node = command().env("NOTIFY_SOCKET", name).start();
        node.wait_for_line("ready");
        node.signal(Signal::TERM);
        assert_eq!(node.finish().code, Some(0), "{name}");
    }
}
