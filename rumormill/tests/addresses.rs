//! Nodes on machines whose addresses change, are missing or are the same, in network namespaces.
#![cfg(all(feature = "default", target_os = "linux"))]

use std::{
    env,
    path::Path,
    process::{Command, Output},
    thread,
    time::Duration,
};

use rumormill::{Admission, Node, NodeBuilder, Preset};
use rumormill_testkit::{in_namespaces, soon, until};
use tokio::time::{interval, timeout};

use crate::program::{
    node::daemon::{Daemon, DaemonCommand},
    process::DEADLINE,
};

#[test]
fn advertised_addresses_follow_the_interfaces() {
    in_namespaces(SET_UP, || {
        tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            let node = start(&["tcp://0.0.0.0:7946", "udp://0.0.0.0:7946"]).await;
            wait_for(&node, &["tcp://127.0.0.1:7946", "udp://127.0.0.1:7946"]).await;

            ip("link add eth0 type veth peer name far0");
            ip("link add eth1 type veth peer name far1");
            for interface in ["far0", "eth0", "far1", "eth1"] {
                ip(&format!("link set {interface} up"));
            }
            ip("addr add 10.77.0.7/24 dev eth0");
            wait_for(&node, &["tcp://10.77.0.7:7946", "udp://10.77.0.7:7946"]).await;

            ip("addr add 10.78.0.7/24 dev eth1");
            ip("route add default via 10.78.0.1");
            let both = ["10.78.0.7", "10.77.0.7"];
            wait_for(
                &node,
                &both.map(|ip| [format!("tcp://{ip}:7946"), format!("udp://{ip}:7946")]).concat(),
            )
            .await;

            ip("addr del 10.78.0.7/24 dev eth1");
            wait_for(&node, &["tcp://10.77.0.7:7946", "udp://10.77.0.7:7946"]).await;
            assert_eq!(node.addresses()[0].to_string(), "tcp://0.0.0.0:7946");
        });
    });
}

#[test]
fn a_broker_that_has_lost_its_family_is_not_announced_at_the_loopback() {
    in_namespaces(SET_UP, || {
        ip("link add eth0 up type veth peer name far0");
        ip("link set far0 up");
        ip("addr add 10.77.0.2/24 dev eth0");
        ip("addr add fd77::2/64 dev eth0 nodad");
        tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            let builder = Node::builder("c", Admission::Open)
                .listen("tcp://0.0.0.0:7946")
                .listen("tcp://[::]:7946")
                .set("broker.listen", "tcp://0.0.0.0:4000")
                .set("topics", r#"["events"]"#);
            let node = builder.start().await.expect("it starts");
            wait_for(&node, &["tcp://10.77.0.2:7946", "tcp://[fd77::2]:7946"]).await;
            until(|| node.brokers().iter().any(|(_, addr)| addr.rest() == "10.77.0.2:4000")).await;
            ip("addr del 10.77.0.2/24 dev eth0");
            until(|| node.brokers().iter().all(|(_, addr)| addr.rest() != "10.77.0.2:4000")).await;
            assert_eq!(node.brokers(), []);
        });
    });
}

#[test]
fn nodes_find_each_other_at_new_addresses() {
    in_namespaces(SET_UP, || {
        let folder = tempfile::tempdir().expect("a folder");
        connect_machines(3);
        let nodes = [1, 2, 3].map(|number| {
            let node = start_on(number, folder.path(), &[]);
            node.wait_for_line("ready");
            node
        });
        for (node, other) in [(&nodes[1], "\"n3\""), (&nodes[2], "\"n2\"")] {
            node.wait_for_stdout(|line| line.starts_with("joined ") && line.ends_with(other));
        }
        for number in [2, 3] {
            ip(&format!("-n m{number} addr del 10.77.0.1{number}/24 dev eth0"));
            ip(&format!("-n m{number} addr add 10.77.0.2{number}/24 dev eth0"));
        }
        for addr in ["10.77.0.22:7946", "10.77.0.23:7946"] {
            wait_for_output(folder.path(), 1, &["members"], addr);
        }
        wait_for_output(folder.path(), 2, &["request", "n3", "hello"], "");
    });
}

#[test]
fn member_with_the_address_of_another_is_reported() {
    in_namespaces(SET_UP, || {
        let folder = tempfile::tempdir().expect("a folder");
        connect_machines(2);
        for number in [1, 2] {
            ip(&format!("-n m{number} link add eth1 type veth peer name far"));
            ip(&format!("-n m{number} addr add 10.0.2.15/24 dev eth1"));
            ip(&format!("-n m{number} link set far up"));
            ip(&format!("-n m{number} link set eth1 up"));
        }
        let advertise = ["--advertise", "tcp://10.0.2.15:7946"];
        let nodes = [1, 2].map(|number| {
            let node = start_on(number, folder.path(), &advertise);
            node.wait_for_line("ready");
            node
        });
        for node in nodes {
            let warning = node.wait_for_stderr(|line| line.contains("this very node"));
            assert!(warning.contains("tcp://10.0.2.15:7946"), "{warning}");
        }
    });
}

#[test]
fn lost_listening_address_is_reported() {
    in_namespaces(SET_UP, || {
        let folder = tempfile::tempdir().expect("a folder");
        connect_machines(1);
        let addr = "tcp://10.77.0.11:7947";
        let node = start_on(1, folder.path(), &["--listen", addr]);
        node.wait_for_line(&format!("listening on {addr}"));
        ip("-n m1 addr del 10.77.0.11/24 dev eth0");
        let warning = node.wait_for_stderr(|line| line.contains("lost the address"));
        assert!(warning.contains(addr), "{warning}");
    });
}

#[test]
fn the_first_node_is_ready_if_its_source_lists_it_with_both_families() {
    in_namespaces(SET_UP, || {
        ip("link add eth0 up type veth peer name far0");
        ip("link set far0 up");
        ip("addr add 10.77.0.2/24 dev eth0");
        ip("addr add fd77::2/64 dev eth0 nodad");
        let peers = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&peers, "10.77.0.2 fd77::2").expect("it is written");
        tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            for listen in ["tcp://0.0.0.0:7946", "tcp://[::]:7947", "tcp://10.77.0.2:7948"] {
                let source = format!("file://{}", peers.path().display());
                let builder = Node::builder("c", Admission::Open).listen(listen).discover(source);
                let node = builder.start().await.expect("it starts");
                soon(node.ready()).await;
            }
        });
    });
}

#[test]
fn the_first_node_is_ready_if_its_own_name_resolves_to_the_loopback() {
    let hosts = "echo 127.0.1.1 n1.test >/run/hosts; mount --bind /run/hosts /etc/hosts";
    in_namespaces(&format!("{SET_UP}{hosts}"), || {
        ip("link add eth0 up type veth peer name far0");
        ip("link set far0 up");
        ip("addr add 10.77.0.2/24 dev eth0");
        std::fs::write("/run/peers", "n1.test").expect("it is written");
        tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            for host in ["0.0.0.0", "[::]", "10.77.0.2"] {
                let builder =
                    || Node::builder("c", Admission::Open).listen(format!("tcp://{host}:7946"));
                for builder in
                    [builder().join("tcp://n1.test:7946"), builder().discover("file:///run/peers")]
                {
                    let node = builder.start().await.expect("it starts");
                    timeout(DEADLINE, node.ready()).await.expect(host);
                    assert!(node.operator().sources().iter().all(|it| it.problem.is_none()));
                    node.leave().await;
                }
            }
        });
    });
}

#[test]
fn datagrams_leave_from_a_listener_that_reaches_the_peer() {
    in_namespaces(SET_UP, || {
        ip("addr add 10.77.0.1/24 dev lo");
        ip("addr add fd77::1/64 dev lo nodad");
        tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            for (unfit, fit, peer) in [
                ("0.0.0.0:1", "[::]:1", "[fd77::1]"),
                ("[::]:2", "0.0.0.0:2", "10.77.0.1"),
                ("127.0.0.1:3", "10.77.0.1:3", "10.77.0.1"),
            ] {
                let dialer = start(&[&format!("udp://{unfit}"), &format!("udp://{fit}")]).await;
                let listener = start(&[&format!("udp://{peer}:0")]).await;
                dialer.endpoint().connect(&listener.addresses()[0]).await.expect(fit);
                let route = || listener.endpoint().peer_status(dialer.id())?.route;
                until(|| route().is_some()).await;
                let port = dialer.addresses()[1].rest().rsplit(':').next().map(String::from);
                let expected = format!("udp://{peer}:{}", port.expect("a port"));
                assert_eq!(route().map(|addr| addr.to_string()), Some(expected));
            }
            // Without a listener of the peer's family, another socket has to do.
            let dialer = start(&["udp://0.0.0.0:0"]).await;
            let listener = start(&["udp://[fd77::1]:0"]).await;
            dialer.endpoint().connect(&listener.addresses()[0]).await.expect("a conn");
        });
    });
}

#[tokio::test]
async fn a_dial_by_tcp_to_a_listener_for_tls_names_the_cause() {
    let node = start(&["tls://127.0.0.1:0"]).await;
    let addr = format!("tcp://{}", node.addresses()[0].rest()).parse().expect("an address");
    let dialer = start(&["tcp://127.0.0.1:0"]).await;
    let error = dialer.endpoint().connect(&addr).await.expect_err("it speaks TLS").to_string();
    assert!(error.contains("it speaks TLS; dial it by tls://"), "{error}");
}

fn text(output: &Output) -> String {
    [&*output.stdout, &*output.stderr].map(String::from_utf8_lossy).concat()
}

fn ip(args: &str) {
    let output = Command::new("ip").args(args.split(' ')).output().expect("ip was there before");
    assert!(output.status.success(), "ip {args}: {}", text(&output));
}

/// Makes namespaces from `m1` on, whose `eth0` has 10.77.0.11 and so on, and connects them.
fn connect_machines(count: usize) {
    ip("link add switch type bridge");
    ip("link set switch up");
    for number in 1..=count {
        ip(&format!("netns add m{number}"));
        ip(&format!("link add port{number} type veth peer name eth0 netns m{number}"));
        ip(&format!("link set port{number} master switch up"));
        ip(&format!("-n m{number} addr add 10.77.0.1{number}/24 dev eth0"));
        for interface in ["lo", "eth0"] {
            ip(&format!("-n m{number} link set {interface} up"));
        }
    }
}

/// Starts a node on such a machine, which joins by that of the first one.
fn start_on(number: usize, folder: &Path, args: &[&str]) -> Daemon {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &format!("m{number}"), env!("CARGO_BIN_EXE_rumormill"), "node"]);
    command.args([
        "--cluster",
        "c",
        "--open",
        "--preset",
        "local",
        "--name",
        &format!("n{number}"),
    ]);
    command.args(["--listen", "tcp://0.0.0.0:7946", "--join", "tcp://10.77.0.11:7946"]);
    command.arg("--admin").arg(folder.join(format!("{number}.sock")));
    DaemonCommand::of(command).args(args).start()
}

/// Repeats a command to a node until it succeeds and prints this text.
fn wait_for_output(folder: &Path, number: usize, args: &[&str], expected: &str) {
    let run = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args(args).arg("--admin").arg(folder.join(format!("{number}.sock")));
        command.output().expect("the program starts")
    };
    let pause = Duration::from_millis(100);
    for _ in 0..DEADLINE.as_millis() / pause.as_millis() {
        let output = run();
        if output.status.success() && text(&output).contains(expected) {
            return;
        }
        thread::sleep(pause);
    }
    panic!("{args:?} never prints {expected:?}: {}", text(&run()));
}

async fn start(listen: &[&str]) -> Node {
    let builder = Node::builder("c", Admission::Open).preset(Preset::Local);
    listen.iter().fold(builder, NodeBuilder::listen).start().await.expect("a node")
}

/// Waits until the node advertises these addresses.
async fn wait_for(node: &Node, addresses: &[impl AsRef<str>]) {
    let expected: Vec<_> = addresses.iter().map(|addr| addr.as_ref().to_owned()).collect();
    let advertised =
        || node.operator().advertised().iter().map(ToString::to_string).collect::<Vec<_>>();
    let mut polls = interval(Duration::from_millis(50));
    let is_advertised = async {
        while advertised() != expected {
            polls.tick().await;
        }
    };
    let result = timeout(DEADLINE, is_advertised).await;
    assert!(result.is_ok(), "{:?} instead of {expected:?}", advertised());
}

const SET_UP: &str = r#"
mount -t tmpfs none /run
ip netns add test
ip netns del test
ip link set lo up
"#;
