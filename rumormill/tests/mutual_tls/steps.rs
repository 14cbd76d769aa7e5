//! The steps of the manual, forward and back, while each node calls each other one.

use std::{
    fs,
    path::Path,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use rumormill::{Node, NodeBuilder, Protocol};
use rumormill_testkit::{Authority, in_namespaces, soon, until};
use tokio::runtime::{Builder, Runtime};

#[test]
fn no_call_fails_while_a_cluster_moves_to_mutual_tls_and_back() {
    roll(|[_, plain, certified, required, _]| vec![plain, certified, required]);
}

#[test]
fn no_call_fails_while_a_cluster_that_has_only_tls_moves() {
    roll(only_tls);
}

#[test]
fn no_call_fails_while_a_cluster_that_has_only_quic_moves() {
    roll(|page| only_tls(page).iter().map(|step| step.replace("tls://", "quic://")).collect());
}

/// The pods of the Helm chart have `tls` and `udp`.
#[test]
fn no_call_fails_while_a_cluster_moves_over_udp() {
    roll(|page| only_tls(page)[1..].iter().map(|step| step.replace("tcp://", "udp://")).collect());
}

fn only_tls([.., certified, required, with_tcp]: [String; 5]) -> Vec<String> {
    let section = &certified[certified.find("[tls]").unwrap()..];
    let first = required[..required.find("[tls]").unwrap()].to_owned();
    vec![first, with_tcp.clone(), with_tcp + section, required]
}

/// A node with a runtime of its own, whose end frees its ports as the end of a process does.
struct Process {
    node: Node,
    runtime: Runtime,
}

impl Process {
    fn start(number: usize, step: &str, folder: &Path) -> Self {
        let own = folder.join(number.to_string());
        let step = step
            .replace("0.0.0.0", &format!("10.0.0.{number}"))
            .replace("/etc/rumormill", own.to_str().unwrap())
            .replace("ca.crt", "ca.pem")
            .replace("tls.crt", "cert.pem")
            .replace("tls.key", "key.pem");
        fs::write(own.join("node.toml"), step).unwrap();
        let echo = Protocol::bytes("echo/1", (), async |(), _caller, request| Ok(request));
        let builder = NodeBuilder::from_file(own.join("node.toml")).serve(echo);
        let builder = builder.set("node.cluster", "moving").set("admission", "open");
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Self { node: runtime.block_on(builder.start()).unwrap(), runtime }
    }

    /// Waits until this node and the others are ready, and know each other.
    fn meet(&self, others: &[Node]) {
        let knows = |node: &Node, other: &Node| node.state().view().get(other.id()).is_some();
        let have_met = |other| knows(&self.node, other) && knows(other, &self.node);
        let is_done = || self.node.operator().is_ready() && others.iter().all(have_met);
        self.runtime.block_on(async { until(is_done).await });
    }
}

/// Restarts each node with each of the configurations that `steps` makes of those in the page, and then back.
fn roll(steps: impl FnOnce([String; 5]) -> Vec<String>) {
    in_namespaces("ip link set lo up\nip addr add 10.0.0.1/24 dev lo", || {
        let page = include_str!("../../../docs/operate/mutual-tls.md");
        let blocks = page.split("```toml").skip(1).filter_map(|rest| rest.split("```").next());
        let steps = steps(blocks.map(String::from).collect::<Vec<_>>().try_into().unwrap());
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::generate();
        let start_first = |number: usize| {
            let own = folder.path().join(number.to_string());
            fs::create_dir(&own).unwrap();
            authority.write(&own, &format!("db-{number}.orders.example.com"));
            Process::start(number, &steps[0], folder.path())
        };
        let mut processes: Vec<_> = (1..=NODES).map(start_first).collect();
        let load = Load::default();
        processes.iter().for_each(|process| load.add(process));
        let later = steps[1..].iter().chain(steps.iter().rev().skip(1));
        thread::scope(|scope| {
            let restarts = scope.spawn(|| {
                for (step, number) in later.flat_map(|step| (1..=NODES).map(move |it| (step, it))) {
                    let old = processes.remove(0);
                    load.nodes.lock().unwrap().retain(|node| node.id() != old.node.id());
                    old.runtime.block_on(async { soon(old.node.leave()).await });
                    drop(old);
                    let new = Process::start(number, step, folder.path());
                    load.add(&new);
                    processes.push(new);
                }
            });
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            while !restarts.is_finished() {
                load.call_all(&runtime);
            }
        });
        assert_eq!(*load.failures.lock().unwrap(), [""; 0]);
    });
}

#[derive(Default)]
struct Load {
    /// The nodes that call and are called. A node leaves the list before it leaves the cluster.
    nodes: Mutex<Vec<Node>>,
    rounds: AtomicUsize,
    failures: Mutex<Vec<String>>,
}

impl Load {
    /// Adds a node once it is ready, and waits until it has called and served.
    fn add(&self, process: &Process) {
        let others = self.nodes.lock().unwrap().clone();
        process.meet(&others);
        self.nodes.lock().unwrap().push(process.node.clone());
        let before = self.rounds.load(Relaxed);
        let is_done = || before == 0 || self.rounds.load(Relaxed) > before + 5;
        process.runtime.block_on(async { until(is_done).await });
    }

    fn call_all(&self, runtime: &Runtime) {
        let nodes = self.nodes.lock().unwrap();
        let pairs = nodes.iter().flat_map(|from| nodes.iter().map(move |to| (from, to)));
        for (from, to) in pairs.filter(|(from, to)| from.id() != to.id()) {
            let call = async { from.call_bytes(to.id(), "echo/1", [7; 5000]).await };
            if let Err(error) = runtime.block_on(call) {
                let failure = format!("{:?} to {:?}: {error:?}", from.addresses(), to.addresses());
                self.failures.lock().unwrap().push(failure);
            }
        }
        drop(nodes);
        self.rounds.fetch_add(1, Relaxed);
        // The lock is not fair, so the restarts need a gap.
        thread::sleep(Duration::from_millis(5));
    }
}

const NODES: usize = 3;
