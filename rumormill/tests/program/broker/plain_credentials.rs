//! The program warns of passwords and tokens that cross a network without TLS.

use std::{
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    thread,
};

use rumormill_testkit::in_namespaces;

use super::{Folder, access::with_accounts, stop};

const SET_UP: &str = "ip link set lo up\nip addr add 10.0.0.1/24 dev lo";

/// The hosts of a test, and the number of warnings for each.
const HOSTS: [(&str, usize); 2] = [("127.0.0.1", 0), ("10.0.0.1", 1)];

/// Reads until a line is `last`.
fn read_through(conn: &TcpStream, last: &str) {
    let mut lines = BufReader::new(conn).lines().map_while(Result::ok);
    assert!(lines.any(|line| line == last), "the conn has ended before {last}");
}

#[test]
fn a_listener_warns_once_of_a_password_from_another_machine() {
    in_namespaces(SET_UP, || {
        for (host, warnings) in HOSTS {
            let folder = Folder::new();
            let listen = with_accounts(&folder, "user alice hunter2").replace("127.0.0.1", host);
            let (broker, addr) = folder.broker(&["--topic", ">", "--listen", &listen]);
            for _ in 0..2 {
                let mut conn = TcpStream::connect(&addr["nats://".len()..]).expect("a listener");
                let login = b"CONNECT {\"user\":\"alice\",\"pass\":\"hunter2\"}\r\nPING\r\n";
                conn.write_all(login).expect("the conn is open");
                read_through(&conn, "PONG");
            }
            let log = stop(broker).stderr;
            assert_eq!(log.matches("without TLS").count(), warnings, "{log}");
            assert!(!log.contains("hunter2"), "{log}");
        }
    });
}

#[test]
fn an_uplink_warns_once_of_a_password_for_another_machine() {
    in_namespaces(SET_UP, || {
        for (host, warnings) in HOSTS {
            let folder = Folder::new();
            let hub = TcpListener::bind((host, 0)).expect("a port");
            let addr = hub.local_addr().expect("an address").to_string();
            let uplink =
                with_accounts(&folder, "user broker hunter2").replace("127.0.0.1:0", &addr);
            // It ends two conns after their logins.
            let hub = thread::spawn(move || {
                for conn in hub.incoming().take(2) {
                    let mut conn = conn.expect("a conn");
                    conn.write_all(b"INFO {\"leafnode_urls\":[]}\r\n").expect("the conn is open");
                    read_through(&conn, "PING");
                }
            });
            let args = ["--topic", ">", "--listen", "tcp://127.0.0.1:0", "--uplink", &uplink];
            let (broker, _) = folder.broker(&args);
            hub.join().expect("the broker logs in");
            let log = stop(broker).stderr;
            assert_eq!(log.matches("without TLS").count(), warnings, "{log}");
            assert!(!log.contains("hunter2"), "{log}");
        }
    });
}

#[test]
fn the_admin_api_warns_in_a_network_unless_its_token_can_only_read() {
    in_namespaces(SET_UP, || {
        for (host, warnings) in HOSTS {
            for (key, warnings) in [("token", warnings), ("read_token", 0)] {
                let folder = Folder::new();
                with_accounts(&folder, "0123456789abcdef0123");
                let tcp = format!("admin.tcp={host}:0");
                let token = format!("admin.{key}={}", folder.path("auth"));
                let (broker, _) = folder.broker(&["--topic", "a", "--set", &tcp, "--set", &token]);
                let log = stop(broker).stderr;
                assert_eq!(log.matches("not encrypted").count(), warnings, "{log}");
            }
        }
    });
}
