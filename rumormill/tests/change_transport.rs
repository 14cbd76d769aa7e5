//! The steps of `docs/operate/change-transport.md`, and nodes that dial the wrong transport.
#![cfg(feature = "default")]

use rumormill::{Admission, Node};
use rumormill_testkit::until;
use tokio::task::JoinSet;

#[tokio::test]
async fn a_node_that_dials_the_wrong_transport_says_so() {
    let mut cases = JoinSet::new();
    for listened in SCHEMES {
        let builder = Node::builder("wrong", Admission::Open);
        let node = builder.listen(format!("{listened}://127.0.0.1:0")).start().await.unwrap();
        // TCP and UDP have separate ports, and the other one may be that of another test.
        let is_over_udp = |scheme: &str| matches!(scheme, "quic" | "udp");
        for dialled in SCHEMES {
            if dialled != listened && is_over_udp(dialled) == is_over_udp(listened) {
                cases.spawn(assert_names_transport(node.clone(), dialled));
            }
        }
    }
    cases.join_all().await;
}

async fn assert_names_transport(listener: Node, dialled: &str) {
    let listened = &listener.addresses()[0];
    let builder = Node::builder("wrong", Admission::Open);
    let node = builder.join(format!("{dialled}://{}", listened.rest())).start().await;
    let node = node.expect("it starts");
    until(|| !node.operator().join_attempts().is_empty()).await;
    let reason = node.operator().join_attempts().remove(0).outcome.expect_err("it cannot join");
    let is_named = reason.contains("transport") || reason.contains("it speaks TLS");
    assert!(is_named, "{dialled} to {listened}: {reason}");
}

#[cfg(target_os = "linux")]
mod page {
    use std::{fs, path::Path};

    use rumormill::{NodeBuilder, NodeId, gossip::MemberInfo};
    use rumormill_testkit::{in_namespaces, soon};
    use tokio::runtime::Runtime;

    use super::*;

    #[test]
    fn a_cluster_stays_one_during_the_steps() {
        with_steps(roll);
    }

    #[test]
    fn a_cluster_that_discovers_bare_hosts_stays_one_during_the_steps() {
        with_steps(|steps, folder| roll(steps.map(|step| with_source(&step, folder)), folder));
    }

    #[test]
    fn a_seed_is_said_to_accept_tcp_only_once_it_does() {
        with_steps(|_, folder| {
            let over_udp = "listen = ['udp://0.0.0.0:7946']\njoin = ['udp://10.0.0.1:7946']";
            let paused_seed = std::net::TcpListener::bind("10.0.0.1:7946").unwrap();
            let process = Process::start(2, over_udp, folder);
            let attempts = || process.node.operator().join_attempts();
            process.wait_for_reason("transport udp");
            let first = attempts().remove(0);
            let is_repeated = || {
                attempts().iter().any(|last| last.address == first.address && last.at > first.at)
            };
            process.runtime.block_on(async { until(is_repeated).await });
            assert!(!format!("{:?}", attempts()).contains("tcp"), "{:?}", attempts());

            drop(paused_seed);
            let _seed = Process::start(1, "listen = ['tcp://0.0.0.0:7946']", folder);
            process.wait_for_reason(
                "accepts tcp; UDP may be blocked, or it may not listen with the transport udp",
            );
        });
    }

    #[test]
    fn a_split_is_explained_and_heals_by_the_first_step() {
        with_steps(|steps, folder| {
            let [old, both, new] = steps.map(|step| with_source(&step, folder));
            let first = Process::start(1, &old, folder);
            let second = Process::start(2, &new, folder);
            first.wait_for_reason("transport tcp");
            second.wait_for_reason("transport quic");
            second.stop();
            wait_for_all(&[first, Process::start(2, &both, folder)]);
        });
    }

    /// A node with a runtime of its own, whose end frees its ports as the end of a process does.
    struct Process {
        node: Node,
        runtime: Runtime,
    }

    impl Process {
        fn start(number: usize, step: &str, folder: &Path) -> Self {
            let file = folder.join("node.toml");
            fs::write(&file, step.replace("0.0.0.0", &host(number))).expect("a file");
            let builder = NodeBuilder::from_file(file).set("node.cluster", "moving");
            let runtime = Runtime::new().expect("a runtime");
            let started = runtime.block_on(builder.set("admission", "open").start());
            Self { node: started.expect("it starts"), runtime }
        }

        fn stop(self) {
            self.runtime.block_on(async { soon(self.node.leave()).await });
        }

        fn wait_for_member(&self, id: NodeId) {
            let is_live = |member: &MemberInfo| member.node == id && member.status().is_live();
            let found = self.node.wait_for_members(|members| members.iter().any(is_live));
            self.runtime.block_on(async { soon(found).await });
        }

        fn wait_for_reason(&self, end: &str) {
            let is_explained = || {
                let mut attempts = self.node.operator().join_attempts().into_iter();
                attempts.any(|attempt| attempt.outcome.is_err_and(|reason| reason.ends_with(end)))
            };
            self.runtime.block_on(async { until(is_explained).await });
        }
    }

    /// Runs a test in a network of its own, with the configurations of the page and a folder.
    fn with_steps(test: impl FnOnce([String; 3], &Path)) {
        in_namespaces("ip link set lo up\nip addr add 10.0.0.1/24 dev lo", || {
            let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
            let page = fs::read_to_string(root.join("docs/operate/change-transport.md"));
            let page = page.expect("the page");
            let blocks = page.split("```toml").skip(1).filter_map(|rest| rest.split("```").next());
            let steps: Vec<_> = blocks.map(String::from).collect();
            let folder = tempfile::tempdir().expect("a folder");
            test(steps.try_into().expect("three configurations"), folder.path());
        });
    }

    /// Starts the nodes with the first configuration, and restarts each with each of the others.
    fn roll([first, later @ ..]: [String; 3], folder: &Path) {
        let mut processes: Vec<_> =
            (1..=NODES).map(|number| Process::start(number, &first, folder)).collect();
        wait_for_all(&processes);
        for step in &later {
            for number in 1..=NODES {
                processes.remove(0).stop();
                processes.push(Process::start(number, step, folder));
                wait_for_all(&processes);
            }
        }
    }

    /// Replaces `join` by a file that lists the hosts.
    fn with_source(step: &str, folder: &Path) -> String {
        let file = folder.join("hosts");
        let hosts: Vec<_> = (1..=NODES).map(host).collect();
        fs::write(&file, hosts.join("\n")).expect("the file is written");
        let (listen, _) = step.split_once("join = ").expect("the step has addresses to join");
        format!("{listen}discover = ['file://{}']", file.display())
    }

    /// Waits until each node has all others as live members.
    fn wait_for_all(processes: &[Process]) {
        for process in processes {
            let ids = processes.iter().map(|other| other.node.id());
            ids.filter(|id| *id != process.node.id()).for_each(|id| process.wait_for_member(id));
        }
    }

    fn host(number: usize) -> String {
        format!("10.0.0.{number}")
    }

    const NODES: usize = 3;
}

const SCHEMES: [&str; 6] = ["quic", "tcp", "tls", "udp", "ws", "wss"];
