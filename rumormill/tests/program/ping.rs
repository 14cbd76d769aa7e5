//! `rumormill ping`.

use std::{
    io::Read,
    net::{TcpListener, TcpStream, UdpSocket},
    thread,
};

use crate::program::process::{Process, run};

#[test]
fn ping_prints_a_line_for_each_reply_and_a_summary() {
    let (_server, addrs) = Process::serve(&["tcp://127.0.0.1:0", "udp://127.0.0.1:0"]);
    for addr in &addrs {
        let ping = run(&["ping", addr, "-c", "3", "-i", "1ms", "-s", "1KiB"]);
        assert_eq!((ping.code, &*ping.stderr, ping.stdout.len()), (Some(0), "", 6), "{ping:?}");
        for number in 1..=3 {
            let expected = format!("1024 bytes from {addr}: seq={number} time=");
            assert!(ping.stdout[number - 1].starts_with(&expected), "{ping:?}");
        }
        assert_eq!(ping.stdout[3], format!("--- {addr} ---"));
        assert_eq!(ping.stdout[4], "3 sent, 3 received, 0.0% lost");
        assert!(ping.stdout[5].starts_with("round trip min/avg/p99/max = "), "{ping:?}");
    }
}

#[cfg(feature = "endpoint")]
#[test]
fn a_node_is_reported_instead_of_lost_messages() {
    let (_node, addrs) =
        Process::serve(&["--cluster", "c", "tcp://127.0.0.1:0", "udp://127.0.0.1:0"]);
    for addr in &addrs {
        let ping = run(&["ping", addr, "-i", "100ms", "-W", "2s"]);
        assert_eq!(ping.code, Some(0), "{ping:?}");
        assert_eq!(ping.stdout.last(), Some(&format!("a node answers at {addr}")));
    }
}

#[test]
fn lost_late_and_duplicate_replies_are_distinguished() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let addr = format!("udp://{}", socket.local_addr().unwrap());
    let ping = Process::start(&["ping", &addr, "-c", "3", "-i", "2s", "-W", "1900ms"]);
    let recv = || {
        let mut message = [0; 64];
        let (len, from) = socket.recv_from(&mut message).unwrap();
        (message[..len].to_vec(), from)
    };
    let (first, from) = recv();
    let (second, _) = recv();
    for reply in [&second, &second] {
        socket.send_to(reply, from).unwrap();
    }
    recv();
    for reply in [&first[..], b"what?"] {
        socket.send_to(reply, from).unwrap();
    }

    let ping = ping.finish();
    assert_eq!((ping.code, ping.stdout.len()), (Some(0), 8), "{ping:?}");
    assert_eq!(ping.stdout[0], "no reply to seq=1 within 1.9s");
    for (line, begin, end) in [
        (1, "seq=2 time=", " ms"),
        (2, "seq=2 time=", " ms (duplicate)"),
        (3, "seq=1 time=", " ms (late)"),
        (4, "no reply to seq=3", " 1.9s"),
        (6, "3 sent, 2 received, 1 duplicates, 33.3% lost", ""),
    ] {
        let line = &ping.stdout[line];
        assert!(line.contains(begin) && line.ends_with(end), "{line}");
    }
    assert_eq!(ping.stderr, format!("{addr} sent 5 bytes that are no reply\n"));
}

#[test]
fn pings_without_a_reply_exit_with_1() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let addr = format!("udp://{}", socket.local_addr().unwrap());
    let ping = run(&["ping", &addr, "-c", "2", "-i", "1ms", "-W", "50ms"]);
    assert_eq!((ping.code, &*ping.stderr), (Some(1), ""));
    assert_eq!(ping.stdout.last().unwrap(), "2 sent, 0 received, 100.0% lost");
}

#[cfg(unix)]
#[test]
fn sigint_prints_the_summary() {
    let (_server, addrs) = Process::serve(&["tcp://127.0.0.1:0"]);
    let ping = Process::start(&["ping", &addrs[0], "-i", "1ms"]);
    assert!(ping.line().contains(": seq=1 ") && ping.line().contains(": seq=2 "));
    ping.signal(rustix::process::Signal::INT);
    let ping = ping.finish();
    assert_eq!(ping.code, Some(0));
    assert!(ping.stdout.last().unwrap().starts_with("round trip min/avg/p99/max = "), "{ping:?}");
}

#[test]
fn an_unreachable_peer_is_one_line_with_its_cause() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    // The port of a client that dials: it is taken, so that no other test gets it, and does not
    // listen.
    let taken = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let taken_addr = taken.local_addr().unwrap();
    let ping = run(&["ping", &format!("tcp://{taken_addr}")]);
    assert_eq!((ping.code, ping.stdout.len()), (Some(1), 0));
    let expected = format!("error: no peer answers at tcp://{taken_addr}: ");
    assert!(ping.stderr.starts_with(&expected), "{ping:?}");
    assert_eq!(ping.stderr.lines().count(), 1, "{ping:?}");
}

#[test]
fn a_mem_address_of_another_process_is_unreachable() {
    let (_server, _) = Process::serve(&["mem://echo"]);
    let ping = run(&["ping", "mem://echo"]);
    assert_eq!((ping.code, ping.stdout.len()), (Some(1), 0));
    assert!(ping.stderr.starts_with("error: no peer answers at mem://echo: "), "{ping:?}");
}

#[test]
fn a_peer_that_hangs_up_ends_it_with_a_summary() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = format!("tcp://{}", listener.local_addr().unwrap());
    let peer = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        stream.read_exact(&mut [0; 4 + 64]).unwrap();
    });
    let ping = run(&["ping", &addr]);
    peer.join().unwrap();
    assert_eq!(ping.code, Some(1));
    assert!(ping.stderr.starts_with(&format!("{addr} ended: the conn ")), "{ping:?}");
    assert_eq!(ping.stdout.last().unwrap(), "1 sent, 0 received, 100.0% lost");
}
