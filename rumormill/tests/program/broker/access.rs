//! Which clients the program admits, and what it says to the others.

use std::{
    fs::File,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::OpenOptionsExt,
};

use rustix::process::Signal;

use super::{Folder, publish, stop};
use crate::program::{node::daemon::DaemonCommand, process::run};

/// Returns a listener for NATS clients with these accounts.
pub(super) fn with_accounts(folder: &Folder, text: &str) -> String {
    let path = folder.path("auth");
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path);
    file.expect("a file").write_all(text.as_bytes()).expect("room");
    format!("nats://127.0.0.1:0?auth={path}")
}

fn succeed(args: &[&str]) -> String {
    let output = run(args);
    assert_eq!(output.code, Some(0), "{args:?}: {output:?}");
    output.stdout.join("\n")
}

#[test]
fn accounts_hold_for_the_listeners_that_are_named_before_theirs() {
    let folder = Folder::new();
    let key = folder.path("key");
    let accounts = with_accounts(&folder, &format!("nkey {}", succeed(&["keygen", &key])));
    let others = ["--listen", "tcp://127.0.0.1:0", "--listen", "nats://127.0.0.1:0"];
    let (broker, tcp) =
        folder.broker(&[&others[..], &["--listen", &accounts, "--topic", ">"]].concat());
    let mut nats = TcpStream::connect(&broker.address()["nats://".len()..]).expect("a listener");
    nats.write_all(b"CONNECT {}\r\nSUB > 1\r\n").expect("the conn is open");
    let mut replies = String::new();
    nats.read_to_string(&mut replies).expect("the conn is closed");
    assert!(replies.ends_with("-ERR 'Authorization Violation'\r\n"), "{replies}");

    let refused = run(&["sub", "billing.>", "--broker", &tcp]);
    let has_remedies = ["--open", "--identity"].iter().all(|it| refused.stderr.contains(it));
    assert!(refused.code == Some(1) && has_remedies, "{refused:?}");
    assert_eq!(publish(&tcp, &["a", "x", "--ack", "--count", "100"]).code, Some(1));
    assert_eq!(publish(&tcp, &["a", "x", "--ack", "--identity", &key]).code, Some(0));
    let log = stop(broker).stderr;
    assert_eq!(log.matches("a client is refused").count(), 1, "{log}");
}

#[test]
fn open_admits_all_clients_to_topics_without_a_list_until_a_reload_removes_it() {
    let folder = Folder::new();
    let accounts = with_accounts(&folder, "token unused");
    let topics = "[[topics]]\nname = \"events\"\n[[topics]]\nname = \"closed\"\npublish = []";
    let file = folder.write("broker.toml", &format!("server.open = true\n{topics}"));
    let listen = ["--listen", "tcp://127.0.0.1:0", "--listen", &accounts];
    let (broker, tcp) = folder.broker(&[&listen[..], &["--config", &file]].concat());
    let code = |tcp, topic| publish(tcp, &[topic, "x", "--ack"]).code;
    assert_eq!([code(&tcp, "events"), code(&tcp, "closed")], [Some(0), Some(1)]);
    let sub = super::subscriber(&tcp, &["events"]);
    folder.write("broker.toml", topics);
    succeed(&["reload", "--admin", &folder.path("admin.sock")]);
    assert_eq!((sub.finish().code, code(&tcp, "events")), (Some(1), Some(1)));
    stop(broker);

    let (_broker, tcp) = folder.broker(&[&listen[..], &["--topic", "events", "--open"]].concat());
    assert_eq!(code(&tcp, "events"), Some(0));
}

#[test]
fn a_broker_beyond_the_loopback_logs_whom_it_admits() {
    for (host, subscribe, expected) in [
        ("127.0.0.1", "trusted", &[][..]),
        ("0.0.0.0", "trusted", &["or server.open = true (--open)"]),
        ("0.0.0.0", "anybody", &["remove \"anybody\""]),
    ] {
        let listen = format!("tcp://{host}:0");
        let set = format!("topics.events.subscribe={subscribe}");
        let folder = Folder::new();
        let (broker, _) = folder.broker(&["--listen", &listen, "--topic", "events", "--set", &set]);
        let log = stop(broker).stderr;
        assert_eq!(log.matches("WARN").count(), expected.len(), "{log}");
        assert!(expected.iter().all(|text| log.contains(text)), "{log}");
    }
}

#[test]
fn a_reload_logs_what_it_opens() {
    let folder = Folder::new();
    let write = |open: bool, topics: &[&str]| {
        let entry = |name| format!("[[topics]]\nname = '{name}'\npublish = ['anybody']\n");
        let topics: String = topics.iter().map(entry).collect();
        folder.write("broker.toml", &format!("server.open = {open}\n{topics}"))
    };
    let file = write(false, &["a"]);
    let (broker, _) = folder.broker(&["--listen", "tcp://0.0.0.0:0", "--config", &file]);
    for (open, topics) in
        [(false, &["a", "b"][..]), (false, &["b"]), (true, &["b"]), (true, &["c"])]
    {
        write(open, topics);
        succeed(&["reload", "--admin", &folder.path("admin.sock")]);
    }
    let log = stop(broker).stderr;
    let opened: Vec<_> = log.lines().filter(|line| line.contains("open to all")).collect();
    let [a, b, all] = opened[..] else { panic!("{log}") };
    assert!(a.contains("topic=a") && b.contains("topic=b") && all.contains("server.open"), "{log}");
}

#[test]
fn a_written_list_holds_in_an_open_broker_and_in_its_printed_configuration() {
    let folder = Folder::new();
    let key = folder.path("key");
    let id = succeed(&["keygen", &key]);
    let text = format!(
        "server.open = true\n[[topics]]\nname = 'news'\n\
         [[topics]]\nname = 'payroll'\npublish = ['trusted']\n\
         [[topics]]\nname = 'orders'\npublish = ['trusted', '{id}']"
    );
    let written = folder.write("written.toml", &text);
    let printed = folder.write("printed.toml", &succeed(&["config", "print", &written]));
    for file in [written, printed] {
        let listen = ["--listen", "tcp://127.0.0.1:0", "--listen", "ws://127.0.0.1:0"];
        let (broker, local) = folder.broker(&[&listen[..], &["--config", &file]].concat());
        let far = broker.address();
        for (topic, expected) in
            [("news", [0, 0, 0]), ("payroll", [0, 1, 1]), ("orders", [0, 0, 1])]
        {
            let codes = [
                publish(&local, &[topic, "x"]),
                publish(&far, &[topic, "x", "--identity", &key]),
                publish(&far, &[topic, "x"]),
            ];
            assert_eq!(codes.map(|output| output.code), expected.map(Some), "{topic} of {file}");
        }
        stop(broker);
    }
}

#[test]
fn the_default_as_version_0_13_printed_it_lifts_no_restriction_of_dead_letters() {
    let folder = Folder::new();
    let text = "[[topics]]\nname = 'jobs'\nrouting = 'queue'\nsubscribe = []\ndead_letter = 'failed'\n\
                [[topics]]\nname = 'failed'\nsubscribe = ['trusted']";
    let file = folder.write("broker.toml", text);
    for open in [&[][..], &["--open"]] {
        let args = [&["--listen", "tcp://127.0.0.1:0", "--config", &file], open].concat();
        let (_broker, tcp) = folder.broker(&args);
        assert!(run(&["sub", "failed", "--broker", &tcp]).stderr.contains("has no access"));
    }
}

#[test]
fn a_refusal_is_printed_once() {
    let folder = Folder::new();
    let (_broker, ws) = folder.broker(&["--listen", "ws://127.0.0.1:0", "--topic", "events"]);
    let many = publish(&ws, &["events", "x", "--count", "20", "--rate", "100"]);
    for refused in [publish(&ws, &["events", "x"]), many, run(&["sub", "events", "--broker", &ws])]
    {
        let counts = ["has no access", "--open"].map(|text| refused.stderr.matches(text).count());
        assert_eq!((refused.code, counts), (Some(1), [1, 1]), "{refused:?}");
    }
}

/// The broker has accounts, so that the clients of this machine count as those of others.
#[test]
fn a_member_takes_jobs_until_the_cluster_removes_it() {
    for scheme in ["tcp", "quic"] {
        let folder = Folder::new();
        let [dir_1, dir_2, admin_1, admin_2] =
            ["1", "2", "1.sock", "2.sock"].map(|name| folder.path(name));
        let listen = ["--listen", "127.0.0.1:0"];
        succeed(&["init", "shop", "--name", "n1", "--state-dir", &dir_1]);
        let accounts = with_accounts(&folder, "token unused");
        let broker = format!("broker.listen={scheme}://127.0.0.1:0,{accounts}");
        let host = DaemonCommand::new()
            .args(&["--state-dir", &dir_1, "--admin", &admin_1, "--set", &broker])
            .args(&["--set", "topics=jobs:queue"])
            .args(&listen)
            .start();
        host.wait_for_line("ready");
        let line = host.wait_for_stderr(|line| line.starts_with("its broker listens on"));
        let addr = line.rsplit(' ').next().expect("an address");
        let invitation = succeed(&["invite", "--admin", &admin_1]);
        let member = DaemonCommand::new()
            .args(&["--state-dir", &dir_2, "--admin", &admin_2, "--name", "n2"])
            .args(&["--join", &invitation])
            .args(&listen)
            .start();
        member.wait_for_line("ready");

        let worker = DaemonCommand::command("sub")
            .args(&["jobs", "--ack-on-write", "--admin", &admin_2])
            .start();
        succeed(&["pub", "jobs", "first", "--ack", "--admin", &admin_1]);
        worker.wait_for_line("first");
        // A client with the file of the key does not depend on its node.
        let key = format!("{dir_2}/node.key");
        let with_key = ["sub", "jobs", "--broker", addr, "--identity", &key];
        let sub =
            DaemonCommand::command("sub").args(&with_key[1..]).args(&["--ack-on-write"]).start();
        sub.wait_for_stderr(|line| line.starts_with("subscribed to "));
        worker.signal(Signal::TERM);
        worker.finish();
        succeed(&["remove", "n2", "--admin", &admin_1]);
        let ended = sub.finish();
        assert!(ended.code == Some(1) && ended.stderr.contains("access"), "{ended:?}");

        succeed(&["pub", "jobs", "second", "--ack", "--admin", &admin_1]);
        for args in [&with_key[..], &with_key[..4]] {
            let refused = run(args);
            assert!(refused.code == Some(1) && refused.stdout.is_empty(), "{refused:?}");
        }
        assert_eq!(succeed(&["sub", "jobs", "--count", "1", "--admin", &admin_1]), "second");
    }
}
