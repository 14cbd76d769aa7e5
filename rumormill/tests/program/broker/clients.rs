//! `pub` and `sub` towards a broker that says nothing, and lines of all lengths.

use std::{
    fs::File,
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::{Folder, publish, stop, subscriber};
use crate::program::{
    node::daemon::DaemonCommand,
    process::{DEADLINE, run},
};

/// Starts `rumormill pub`, which reads lines of standard input.
fn line_publisher(args: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.arg("pub").args(args).stdin(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("the program starts")
}

#[test]
fn a_signal_ends_clients_that_wait_for_a_conn() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let addr = &*format!("tcp://{}", listener.local_addr().expect("an address"));
    for (args, stderr) in [
        (&["sub", "a"][..], "error: interrupted; nothing was received"),
        (&["pub", "a", "x"], "error: interrupted; nothing was published"),
        (&["bench", "--topic", "a"], "error: interrupted before anything was measured"),
    ] {
        for signal in [Signal::INT, Signal::TERM] {
            let client = DaemonCommand::command(args[0]).args(&args[1..]);
            let client = client.args(&["--broker", addr, "--wait", "1h"]).start();
            let (mut conn, _) = listener.accept().expect("a conn");
            conn.set_read_timeout(Some(DEADLINE)).expect("a timeout");
            conn.read_exact(&mut [0]).expect("the client says hello");
            client.signal(signal);
            let ended = client.finish();
            assert_eq!((ended.code, &*ended.stderr), (Some(1), stderr), "{args:?}");
        }
    }
}

#[test]
fn a_node_is_no_broker() {
    let node = ["--cluster", "c", "--open", "--preset", "local", "--admin", "off"];
    let node = DaemonCommand::new().args(&node).args(&["--listen", "tcp://127.0.0.1:0"]).start();
    let addr = node.address();
    let refused = publish(&addr, &["a", "x"]);
    let expected = format!("{addr}: what answers there may be no broker: ");
    assert!(refused.code == Some(1) && refused.stderr.contains(&expected), "{refused:?}");
}

#[test]
fn the_port_for_nats_clients_is_named_as_such() {
    let folder = Folder::new();
    let (_broker, nats) = folder.broker(&["--listen", "nats://127.0.0.1:0", "--topic", "a"]);
    let addr = nats.replace("nats://", "tcp://");
    let refused = publish(&addr, &["a", "x"]);
    assert!(refused.stderr.contains(&format!("{addr}: this port is for NATS")), "{refused:?}");
    let ping = run(&["ping", &addr, "-c", "1"]);
    assert!(ping.stderr.contains("the peer speaks another protocol"), "{ping:?}");
}

#[test]
fn a_topic_is_subscribed_once() {
    let refused = run(&["sub", "events", "other", "events"]);
    let expected = "error: events is named twice; name each topic once\n";
    assert_eq!((refused.code, &*refused.stderr), (Some(2), expected));
}

#[test]
fn patterns_are_refused_where_one_topic_is_needed() {
    let pattern = "this is a pattern, and a message goes to one topic";
    for (args, expected) in [
        (&["pub", "a.*", "x"][..], pattern),
        (&["pub", "a", "x", "--reply-to", "a.>"], pattern),
        (&["sub", "a", "b.>", "--start", "last"], "error: b.> is a pattern, which begins with new"),
        (&["sub", "a", "--start", "soon"], "write 'last', the number of a message, or a time"),
    ] {
        let refused = run(args);
        assert!(refused.code == Some(2) && refused.stderr.contains(expected), "{refused:?}");
    }
}

#[test]
fn a_queue_has_no_groups() {
    let folder = Folder::new();
    let topics = ["--listen", "tcp://127.0.0.1:0", "--topic", "tasks:queue"];
    let (broker, addr) = folder.broker(&topics);
    let refused = run(&["sub", "tasks", "--group", "g", "--broker", &addr]);
    let expected = "error: the broker has no fanout topic tasks; ";
    assert!(refused.code == Some(1) && refused.stderr.starts_with(expected), "{refused:?}");
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn a_file_that_no_topic_takes_is_refused_by_its_size() {
    let folder = Folder::new();
    let path = folder.write("long", "");
    let file = File::options().write(true).open(&path).expect("a file");
    file.set_len((1 << 30) + 1).expect("a sparse file");
    let refused = run(&["pub", "a", "--file", &path]);
    let reason = "it has 1073741825 bytes, and no topic takes more than 1GiB";
    let expected = format!("error: reading {path} failed: {reason}\n");
    assert_eq!((refused.code, refused.stderr), (Some(1), expected));
}

#[test]
fn a_long_file_may_have_headers() {
    let folder = Folder::new();
    let path = folder.write("long", "");
    let file = File::options().write(true).open(&path).expect("a file");
    file.set_len(17 << 20).expect("a sparse file");
    let topic = ["--topic", "a", "--set", "topics.a.max_message_size=18MiB"];
    let listen = ["--listen", "tcp://127.0.0.1:0"];
    let (broker, addr) = folder.broker(&[&listen[..], &topic[..]].concat());
    let published = publish(&addr, &["a", "--file", &path, "--header", "Trace: 7"]);
    assert_eq!(published.code, Some(0), "{published:?}");
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn pub_fails_if_a_full_queue_has_not_taken_its_lines() {
    let folder = Folder::new();
    let queue = ["--topic", "jobs:queue", "--set", "topics.jobs.buffer_size=1"];
    let (broker, addr) = folder.broker(&[&["--listen", "tcp://127.0.0.1:0"][..], &queue].concat());
    let mut publisher = line_publisher(&["jobs", "--broker", &addr, "--deadline", "1s"]);
    let mut stdin = publisher.stdin.take().expect("standard input is a pipe");
    stdin.write_all(b"one\ntwo\n").expect("it reads");
    broker.wait_for_stderr(|line| line.contains("a queue is full"));
    drop(stdin);
    let ended = publisher.wait_with_output().expect("it has ended");
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.code() == Some(1) && stderr.contains("perhaps lost"), "{ended:?}");
}

#[test]
fn pub_waits_as_long_as_a_full_queue_takes_its_lines() {
    let folder = Folder::new();
    let queue = ["--topic", "jobs:queue", "--set", "topics.jobs.buffer_size=1"];
    let (_broker, addr) = folder.broker(&[&["--listen", "tcp://127.0.0.1:0"][..], &queue].concat());
    let mut publisher = line_publisher(&["jobs", "--broker", &addr]);
    let mut stdin = publisher.stdin.take().expect("standard input is a pipe");
    stdin.write_all("job\n".repeat(13).as_bytes()).expect("it reads");
    drop(stdin);
    // The jobs take longer than the command waits for one receipt.
    for _ in 0..13 {
        thread::sleep(Duration::from_secs(1));
        assert_eq!(run(&["sub", "jobs", "--count", "1", "--broker", &addr]).stdout, ["job"]);
    }
    let ended = publisher.wait_with_output().expect("it has ended");
    assert!(ended.status.success(), "{ended:?}");
}

#[test]
fn signals_end_clients_of_a_broker_that_hangs() {
    let folder = Folder::new();
    let (broker, addr) = folder.broker(&["--listen", "tcp://127.0.0.1:0", "--topic", "a"]);
    let sub = subscriber(&addr, &["a"]);
    let mut publisher = line_publisher(&["a", "--broker", &addr, "--ack", "--deadline", "1h"]);
    let mut stdin = publisher.stdin.take().expect("standard input is a pipe");
    stdin.write_all(b"one\n").expect("it reads");
    sub.wait_for_line("one");
    broker.signal(Signal::STOP);
    stdin.write_all(b"two\n").expect("it reads");
    sub.signal(Signal::INT);
    assert_eq!(sub.finish().code, Some(0));
    // The first signal ends the reading, and the next one the wait for the broker.
    let pause = Duration::from_millis(10);
    let has_ended = (0..DEADLINE.as_millis() / pause.as_millis()).any(|_| {
        kill_process(Pid::from_child(&publisher), Signal::INT).expect("it was not waited for");
        thread::sleep(pause);
        publisher.try_wait().expect("it can be waited for").is_some()
    });
    publisher.kill().unwrap_or_default();
    assert!(has_ended, "it waits for the broker");
    let ended = publisher.wait_with_output().expect("it has ended");
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(stderr.contains("ending within 3600s; a second signal ends it at once\n"), "{stderr}");
    broker.signal(Signal::CONT);
    assert_eq!(stop(broker).code, Some(0));
}

/// Over QUIC, the end of the broker may arrive before the acknowledgement of the client's own.
#[test]
fn publishers_end_without_losing_the_broker() {
    let folder = Folder::new();
    let (broker, addr) = folder.broker(&["--listen", "quic://127.0.0.1:0", "--topic", "a"]);
    for _ in 0..20 {
        let published = publish(&addr, &["a", "message"]);
        assert!(published.code == Some(0) && !published.stderr.contains("lost"), "{published:?}");
    }
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn a_line_that_is_too_long_does_not_hold_up_the_next_one() {
    let folder = Folder::new();
    let topic = |name, size| format!("[[topics]]\nname = '{name}'\nmax_message_size = '{size}'\n");
    // The longest topic sets the limit for a conn.
    let topics = topic("a", "4MiB") + &topic("b", "8MiB");
    let text = format!("server.listen = ['tcp://127.0.0.1:0']\n{topics}");
    let (broker, addr) = folder.broker(&["--config", &folder.write("broker.toml", &text)]);
    let sub = subscriber(&addr, &["a", "--count", "3"]);
    let mut publisher = line_publisher(&["a", "--broker", &addr]);
    let mut stdin = publisher.stdin.take().expect("standard input is a pipe");
    // The second line is for the topic, the others are too long for it, for a conn, and for `pub`.
    for len in [1, 3 << 20, 5 << 20, 12 << 20, 20 << 20, 2] {
        stdin.write_all(&[&*vec![b'x'; len], b"\n"].concat()).expect("it reads");
    }
    drop(stdin);
    let published = publisher.wait_with_output().expect("it ends");
    let stderr = String::from_utf8_lossy(&published.stderr);
    assert_eq!(published.status.code(), Some(1), "{stderr}");
    let limits = [
        "error: line 4 was not published: message of 12582912 bytes exceeds the limit of ",
        "a: 1 message refused: a message is longer than the topic or the transport allows \
         (one has 5242880 bytes, and the limit of the topic is 4194304 bytes)\n",
    ];
    assert!(limits.iter().all(|limit| stderr.contains(limit)), "{stderr}");
    assert!(stderr.contains("error: messages too long: 2\n"), "{stderr}");
    assert!(stderr.contains("error: messages refused: 1\n"), "{stderr}");
    let lens: Vec<_> = sub.finish().stdout.iter().map(String::len).collect();
    assert_eq!(lens, [1, 3 << 20, 2]);
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn a_subscriber_that_has_enough_says_nothing_of_the_broker() {
    let folder = Folder::new();
    let (broker, addr) = folder.broker(&["--listen", "quic://127.0.0.1:0", "--topic", "a"]);
    for _ in 0..5 {
        let sub = subscriber(&addr, &["a", "-n", "1"]);
        let published = publish(&addr, &["a", "x"]);
        assert_eq!(published.code, Some(0), "{published:?}");
        assert!(!published.stderr.contains("lost"), "{published:?}");
        let sub = sub.finish();
        assert_eq!((sub.code, &*sub.stdout), (Some(0), &["x".into()][..]), "{sub:?}");
        assert!(!sub.stderr.contains("lost"), "{sub:?}");
    }
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn messages_may_be_as_long_as_their_topic_allows() {
    let folder = Folder::new();
    let size = "topics[0].max_message_size=12MiB";
    let args = ["--listen", "tcp://127.0.0.1:0", "--topic", "a", "--set", size];
    let (broker, addr) = folder.broker(&args);
    let file = folder.write("message", &"x".repeat(12 << 20));
    let sub = subscriber(&addr, &["a", "-n", "1"]);
    let published = publish(&addr, &["a", "--file", &file, "--ack"]);
    assert_eq!(published.code, Some(0), "{published:?}");
    assert_eq!(sub.finish().stdout[0].len(), 12 << 20);
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn a_full_broker_tells_clients_so() {
    let folder = Folder::new();
    let limit = ["--set", "server.max_connections=1"];
    let (broker, addr) =
        folder.broker(&[&["--listen", "tcp://127.0.0.1:0", "--topic", "a"], &limit[..]].concat());
    let sub = subscriber(&addr, &["a"]);
    let port = addr.trim_start_matches("tcp://");
    let _silent: Vec<_> = (0..300).map(|_| TcpStream::connect(port).expect("a conn")).collect();
    let refused = publish(&addr, &["a", "x"]);
    assert_eq!(refused.code, Some(1));
    let reason = "the broker refused: the broker has too many conns (at most 1)";
    assert!(refused.stderr.contains(reason), "{refused:?}");
    drop(sub);
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn a_subscriber_starts_with_the_last_message() {
    let folder = Folder::new();
    let topic = "[[topics]]\nname = 'a'\nkeep_messages = 2\n";
    let text = format!("server.listen = ['tcp://127.0.0.1:0']\n{topic}");
    let (broker, addr) = folder.broker(&["--config", &folder.write("broker.toml", &text)]);
    for message in ["x", "y", "z"] {
        assert_eq!(publish(&addr, &["a", message]).code, Some(0));
    }
    for (start, count, expected) in [("last", "1", &["z"][..]), ("2", "2", &["y", "z"])] {
        let sub = run(&["sub", "a", "--start", start, "-n", count, "--broker", &addr]);
        assert_eq!(sub.stdout, expected);
    }
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn patterns_groups_and_requests_reach_other_clients() {
    let folder = Folder::new();
    let (broker, addr) = folder.broker(&["--listen", "tcp://127.0.0.1:0", "--topic", ">"]);
    let all = subscriber(&addr, &["a.*", "-n", "2", "--json"]);
    let group = subscriber(&addr, &["a.>", "--group", "g", "-n", "2"]);
    assert_eq!(publish(&addr, &["a.b", "x", "--header", "Trace: 7"]).code, Some(0));
    let silent = publish(&addr, &["a.c", "y", "--request", "10ms"]);
    assert!(silent.code == Some(1) && silent.stderr.contains("no reply came"), "{silent:?}");
    let all = all.finish().stdout;
    assert!(all.first().is_some_and(|line| line.contains(r#"["Trace","7"]"#)), "{all:?}");
    assert!(all.last().is_some_and(|line| line.contains(r#""reply_to":"_INBOX."#)), "{all:?}");
    assert_eq!(group.finish().stdout, ["a.b: x", "a.c: y"]);
    let unheard = publish(&addr, &["b", "x", "--request", "1h"]);
    assert!(unheard.stderr.contains("no client is subscribed to the topic"), "{unheard:?}");
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn reply_serves_the_requests_of_topics_and_queues() {
    let folder = Folder::new();
    let topics = ["--topic", ">", "--topic", "jobs:queue"];
    let (broker, addr) = folder.broker(&[&["--listen", "tcp://127.0.0.1:0"], &topics[..]].concat());
    for (args, expected) in [(&["time", "noon"][..], "noon"), (&["jobs"], "now?")] {
        let reply = DaemonCommand::command("reply").args(args);
        let reply = reply.args(&["-n", "1", "--broker", &addr]).start();
        reply.wait_for_stderr(|line| line.starts_with("subscribed to "));
        assert_eq!(publish(&addr, &[args[0], "no request", "--ack"]).code, Some(0));
        assert_eq!(publish(&addr, &[args[0], "now?", "--request", "60s"]).stdout, [expected]);
        let reply = reply.finish();
        assert_eq!(reply.code, Some(0), "{reply:?}");
        assert_eq!(reply.stdout, ["no request", "now?"]);
    }
    // It has only been written to a pipe.
    assert_eq!(subscriber(&addr, &["jobs", "--count", "1"]).finish().stdout, ["no request"]);
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn sub_takes_no_job_of_several_queues_beyond_its_count() {
    let folder = Folder::new();
    let topics = ["--topic", "high:queue", "--topic", "mid:queue", "--topic", "low:queue"];
    let (broker, addr) = folder.broker(&[&["--listen", "tcp://127.0.0.1:0"], &topics[..]].concat());
    for queue in ["high", "mid", "low"] {
        assert_eq!(publish(&addr, &[queue, "job", "--count", "10", "--ack"]).code, Some(0));
    }
    for _ in 0..30 {
        let sub = run(&["sub", "high", "mid", "low", "--count", "1", "--json", "--broker", &addr]);
        let [line] = &sub.stdout[..] else { panic!("{sub:?}") };
        assert!(line.contains(r#""redelivered":0"#), "{line}");
    }
    assert_eq!(stop(broker).code, Some(0));
}
