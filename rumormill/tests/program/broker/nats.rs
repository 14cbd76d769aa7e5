//! The listener for NATS clients in the program, and how the brokers of a cluster are found.

use std::{
    fs::File,
    io::{BufRead, BufReader, Lines, Write},
    net::TcpStream,
    os::unix::fs::OpenOptionsExt,
    process::Command,
    time::Duration,
};

use rustix::process::Signal;
use serde_json::Value;

use super::Folder;
use crate::program::{
    node::daemon::{Daemon, DaemonCommand},
    process::run,
};

/// Connects, and subscribes to `events`.
fn subscribe(addr: &str) -> Lines<BufReader<TcpStream>> {
    send(addr, "CONNECT {\"verbose\":false,\"protocol\":1}\r\nSUB events 1\r\nPING\r\n")
}

fn send(addr: &str, ops: &str) -> Lines<BufReader<TcpStream>> {
    let mut stream = TcpStream::connect(addr).expect("a listener");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket");
    stream.write_all(ops.as_bytes()).expect("the conn is open");
    BufReader::new(stream).lines()
}

fn wait_for(lines: &mut Lines<BufReader<TcpStream>>, is_it: impl Fn(&str) -> bool) {
    assert!(lines.any(|line| is_it(&line.expect("a line in time"))), "the conn is closed");
}

fn has_urls(line: &str, wanted: &[&str]) -> bool {
    let info: Value = serde_json::from_str(line.trim_start_matches("INFO ")).unwrap_or_default();
    let urls = info["connect_urls"].as_array().cloned().unwrap_or_default();
    urls.len() == wanted.len() && wanted.iter().all(|url| urls.contains(&(*url).into()))
}

fn node(args: &[&str]) -> Daemon {
    let node = DaemonCommand::new()
        .args(&["--cluster", "c", "--open", "--preset", "local", "--listen", "tcp://127.0.0.1:0"])
        .args(args)
        .start();
    node.wait_for_line("ready");
    node
}

/// Starts a node with a broker. Returns it with the host and port for NATS clients.
fn host(args: &[&str]) -> (Daemon, String) {
    let listen = "broker.listen=tcp://127.0.0.1:0,nats://127.0.0.1:0";
    let node =
        node(&[args, &["--admin", "off", "--set", listen, "--set", "topics=events"]].concat());
    let line = node.wait_for_stderr(|line| line.starts_with("its broker listens on nats://"));
    let addr = line.rsplit('/').next().expect("an address").into();
    (node, addr)
}

#[test]
fn clients_find_the_broker_that_lives() {
    let folder = Folder::new();
    let admin = folder.path("admin.sock");
    let plain = node(&["--admin", &admin]);
    let publish = || run(&["pub", "events", "hello", "--ack", "--admin", &admin]);
    let none = publish();
    assert!(
        none.code == Some(1) && none.stderr.contains("knows no member with a broker"),
        "{}",
        none.stderr
    );

    let seed = plain.address();
    let (first, _) = host(&["--join", &seed]);
    let (_second, second_addr) = host(&["--join", &seed]);
    plain.wait_for_stdout(|line| line.starts_with("joined"));
    plain.wait_for_stdout(|line| line.starts_with("joined"));
    // Without an uplink, the other broker does not share its messages.
    wait_for(&mut subscribe(&second_addr), |line| has_urls(line, &[&second_addr]));
    let mut client = subscribe(&second_addr);
    wait_for(&mut client, |line| line == "PONG");

    first.kill();
    let published = publish();
    assert_eq!(published.code, Some(0), "{}", published.stderr);
    wait_for(&mut client, |line| line == "hello");
}

/// Starts `rumormill broker --nats`. Returns it with the host and port for NATS clients.
fn broker(folder: &Folder, options: &str, args: &[&str]) -> (Daemon, String) {
    let nats = format!("127.0.0.1:0{options}");
    let (broker, addr) = folder.broker(&[&["--nats", &nats], args].concat());
    (broker, addr.trim_start_matches("nats://").into())
}

#[test]
fn the_signals_of_nats_server_kill_no_broker() {
    let folder = Folder::new();
    let (broker, addr) = broker(&folder, "", &[]);
    let mut client = subscribe(&addr);
    wait_for(&mut client, |line| line == "PONG");
    broker.signal(Signal::USR1);
    broker.wait_for_stderr(|line| line.contains("SIGUSR1 has no effect"));
    broker.signal(Signal::USR2);
    wait_for(&mut client, |line| line.contains("\"ldm\":true"));
    drop(client);
    assert_eq!(broker.finish().code, Some(0));
}

#[test]
fn a_limit_that_is_reached_is_logged_with_its_key() {
    let folder = Folder::new();
    let limits = ["--set", "server.max_connections=1", "--set", "server.max_subscriptions=1"];
    let (broker, addr) = broker(&folder, "", &limits);
    let mut client = send(&addr, "SUB a 1\r\nSUB b 2\r\n");
    wait_for(&mut client, |line| line.contains("maximum subscriptions"));
    broker.wait_for_stderr(|line| line.contains("raise server.max_subscriptions"));
    wait_for(&mut send(&addr, ""), |line| line.contains("maximum connections"));
    broker.wait_for_stderr(|line| line.contains("raise server.max_connections"));
}

#[test]
fn the_level_trace_logs_subscriptions() {
    let folder = Folder::new();
    let (broker, addr) = broker(&folder, "", &["--set", "log.level=trace"]);
    let _client = send(&addr, "SUB a 1\r\nSUB b.* g 2\r\nUNSUB 1\r\nUNSUB 2 7\r\n");
    for op in ["[SUB a 1]", "[SUB b.* g 2]", "[UNSUB 1]", "[UNSUB 2 7]"] {
        broker.wait_for_stderr(|line| line.contains(op));
    }
}

#[test]
fn permissions_for_groups_hold_from_the_start_and_are_reloaded() {
    let folder = Folder::new();
    let accounts = folder.path("accounts");
    let file = File::options().write(true).create_new(true).mode(0o600).open(&accounts);
    file.and_then(|mut file| file.write_all(b"anonymous guest")).expect("a file");
    let write = |group: &str| {
        let access = format!("subscribe = []\nsubscribe_in_group = ['name:guest {group}']");
        folder.write("broker.toml", &format!("[[topics]]\nname = 'a'\n{access}"))
    };
    let listen = format!("nats://127.0.0.1:0?auth={accounts}");
    let (broker, addr) = folder.broker(&["--config", &write("old"), "--listen", &listen]);
    let ops = "CONNECT {}\r\nSUB a old 1\r\nSUB a new 2\r\nPUB a 0\r\n\r\n";
    let join = || send(addr.trim_start_matches("nats://"), ops);
    let mut client = join();
    wait_for(&mut client, |line| line.contains("using queue \"new\""));
    wait_for(&mut client, |line| line == "MSG a 1 0");
    write("new");
    broker.signal(Signal::HUP);
    broker.wait_for_stderr(|line| line.starts_with("reloaded: topics.a.subscribe_in_group"));
    wait_for(&mut client, |line| line.contains("using queue \"old\""));
    wait_for(&mut join(), |line| line == "MSG a 2 0");
}

#[test]
fn health_checks_hide_no_refusal() {
    let folder = Folder::new();
    let accounts = folder.path("accounts");
    let file = File::options().write(true).create_new(true).mode(0o600).open(&accounts);
    file.and_then(|mut file| file.write_all(b"token right")).expect("a file");
    let (broker, addr) = broker(&folder, &format!("?auth={accounts}"), &[]);
    for ops in ["GET / HTTP/1.0\r\n\r\n", "PING\r\n", "CONNECT {\"auth_token\":\"wrong\"}\r\n"] {
        drop(send(&addr, ""));
        wait_for(&mut send(&addr, ops), |line| line.contains("Authorization Violation"));
    }
    broker.wait_for_stderr(|line| line.contains("is not in the file of the option auth"));
}

#[test]
fn a_wrong_place_for_such_an_address_is_named() {
    let addr = "nats://127.0.0.1:4222";
    let node = ["node", "--cluster", "c", "--open", "--admin", "off"];
    let broker = ["broker", "--topic", ">", "--admin", "off", "--listen"];
    for (args, wanted) in [
        ([&node[..], &["--listen", addr]].concat(), "write it into broker.listen"),
        ([&node[..], &["--join", addr]].concat(), "write it into broker.listen"),
        ([&broker[..], &[addr, "--set", "transports.nats.auth=a"]].concat(), "into the address"),
        (vec!["pub", "a", "x", "--broker", addr], "is for NATS clients"),
        (vec!["ping", addr], "only a broker listens at nats://"),
        (vec!["serve", addr], "only a broker listens at nats://"),
        (
            [&broker[..], &[addr, "--listen", "tcp://127.0.0.1:4222"]].concat(),
            "choose another port",
        ),
        ([&broker[..], &["nats://127.0.0.1:0?auth=/no/such/file"]].concat(), "/no/such/file"),
    ] {
        let output = run(&args);
        assert!(
            output.code == Some(2) && output.stderr.contains(wanted),
            "{args:?}: {}",
            output.stderr
        );
    }
    let why = run(&["transports", "--why", "nats"]);
    assert!(
        why.code == Some(1) && why.stdout.concat().contains("only a broker"),
        "{:?}",
        why.stdout
    );
}

#[test]
fn a_wrong_port_of_the_uplink_is_logged_once_and_shown() {
    let (folder, other) = (Folder::new(), Folder::new());
    let (_other, of_clients) = broker(&other, "", &[]);
    let (leaf, _) = broker(&folder, "", &["--uplink", &format!("nats://{of_clients}")]);
    let (admin, cure) = (folder.path("admin.sock"), "this is a port for NATS clients");
    let status =
        |args: &[&str]| run(&[&["status", "--admin", &admin], args].concat()).stdout.join("\n");
    let has_retried = || {
        let process: Value = serde_json::from_str(&status(&["--json"])).expect("JSON");
        process["uplink"]["failures"].as_u64().expect("a count") >= 3
    };
    assert!((0..10_000).any(|_| has_retried()));
    assert!(status(&[]).contains("uplink     not attached"), "{}", status(&[]));
    let metrics = status(&["--metrics"]);
    assert!(
        metrics.contains("uplink_configured 1") && metrics.contains("uplink_attached 0"),
        "{metrics}"
    );
    let log = super::stop(leaf).stderr;
    assert_eq!(log.matches(cure).count(), 1, "{log}");

    let refused =
        run(&["broker", "--nats", "127.0.0.1:0", "--uplink", "nats://a:hunter2@127.0.0.1:1"]);
    assert!(refused.code == Some(2) && refused.stderr.contains("?auth=FILE"), "{refused:?}");
    assert!(!refused.stderr.contains("hunter2"), "{refused:?}");
}

#[test]
fn clients_are_told_of_the_brokers_at_the_same_hub() {
    let runs = |program: &&str| Command::new(program).arg("-v").output().is_ok();
    let Some(program) = ["nats-server", "/usr/sbin/nats-server"].into_iter().find(runs) else {
        return rumormill_testkit::skip("there is no nats-server");
    };
    let (folder, mut command) = (Folder::new(), Command::new(program));
    let config = "listen: \"127.0.0.1:-1\"\nleafnodes { listen: \"127.0.0.1:-1\" }\n";
    command.args(["-c", &folder.write("hub.conf", config)]);
    let hub = DaemonCommand::of(command).start();
    let line = hub.wait_for_stderr(|line| line.contains("Listening for leafnode connections"));
    let uplink = format!("broker.uplink=nats://{}", line.rsplit(' ').next().expect("an address"));

    let (first, first_addr) = host(&["--set", &uplink]);
    let seed = first.address();
    let _alone = host(&["--join", &seed]);
    let (_second, second_addr) = host(&["--join", &seed, "--set", &uplink]);
    wait_for(&mut subscribe(&second_addr), |line| has_urls(line, &[&first_addr, &second_addr]));
    first.kill();
    wait_for(&mut subscribe(&second_addr), |line| has_urls(line, &[&second_addr]));
}
