//! The examples in Python and Node.js behind nginx, while their workers, their checks and their nodes restart.

use std::{fs, process::Command, time::Duration};

use rumormill::{Admission, Caller, Node, Placement, Protocol};
use rumormill_testkit::{rows, soon};
use rustix::process::Signal;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    task::{JoinSet, spawn_blocking},
    time::interval,
};

use super::{Agent, has_tool, python_example, wait_until};
use crate::program::{
    keys::Key,
    node::daemon::{Daemon, DaemonCommand},
    process::DEADLINE,
};

/// A node, an nginx before its admin API, and the workers of one example.
struct Host {
    workers: Vec<Daemon>,
    _nginx: Daemon,
    agent: Agent,
    command: [String; 2],
}

#[derive(Clone, Copy, Debug)]
enum Part {
    Check,
    Node,
    Workers,
}

#[tokio::test(flavor = "multi_thread")]
async fn no_call_fails_while_each_worker_and_each_node_restarts() {
    if !has_tool("nginx", "-v") || !has_tool("python3", "--version") || !has_tool("node", "-v") {
        return;
    }
    let node = start_prices().await;
    let seed = node.addresses()[0].to_string();
    let hosts = [("python3", "agent.py"), ("node", "../nodejs/agent.mjs")]
        .map(|(program, script)| Host::start(&seed, [program.into(), python_example(script)], &[]));
    let owners =
        node.owners(Placement::new("orders").partitions(64).among("role=quotes".parse().unwrap()));
    soon(owners.wait_for(|table| table.members().len() == 2)).await;

    // Three heartbeats take longer than nginx waits, and the streams of the workers are as quiet meanwhile.
    let mut quiet = UnixStream::connect(hosts[0].agent.path("nginx.sock")).await.unwrap();
    quiet.write_all(b"POST /serve?protocol=quiet/1 HTTP/1.0\r\n\r\n").await.unwrap();
    let mut response = String::new();
    while response.matches("heartbeat").count() < 3 {
        response.push(soon(quiet.read_u8()).await.unwrap().into());
    }

    let restarts = spawn_blocking(|| hosts.map(Host::restart_all));
    let service = node.service("role=quotes".parse().unwrap());
    let mut calls = JoinSet::new();
    let mut ticks = interval(Duration::from_millis(40));
    while !restarts.is_finished() {
        ticks.tick().await;
        let order = r#"{"item":"tea","count":3}"#;
        let key = calls.len().to_string();
        for call in [service.call_bytes("quote/1", order), owners.call_bytes(key, "quote/1", order)]
        {
            calls.spawn(call.metadata("cents", "250").timeout(DEADLINE).into_future());
        }
    }
    let _hosts = restarts.await.unwrap();
    for reply in calls.join_all().await {
        assert!(reply.unwrap().ends_with(b"750}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_idempotent_call_to_an_owner_fails_while_its_parts_crash_in_any_order() {
    use Part::{Check, Node, Workers};

    if !has_tool("nginx", "-v") || !has_tool("python3", "--version") || !has_tool("node", "-v") {
        return;
    }
    let orders = rows(
        [[Workers, Check, Node], [Node, Check, Workers]],
        [
            [Check, Node, Workers],
            [Check, Workers, Node],
            [Node, Workers, Check],
            [Workers, Node, Check],
        ],
    );
    tokio::join!(
        call_through_crashes("python3", "agent.py", &orders),
        call_through_crashes("node", "../nodejs/agent.mjs", &orders),
    );
}

/// The host is the only owner, so its calls cannot move.
async fn call_through_crashes(program: &str, script: &str, orders: &[[Part; 3]]) {
    let node = start_prices().await;
    let key = Key::generate();
    let identity = ["--set", &format!("node.identity={}", key.file)];
    let seed = node.addresses()[0].to_string();
    let mut host = Host::start(&seed, [program.into(), python_example(script)], &identity);
    let mut check = host.start_check();
    soon(node.state().wait_for(|view| view.ready().len() == 2)).await;
    let among = "role=quotes".parse().expect("a selector");
    let owners = node.owners(Placement::new("orders").partitions(1).among(among).settle(DEADLINE));
    let call = || {
        let call = owners.call_bytes("key", "quote/1", r#"{"item":"tea","count":3}"#);
        call.metadata("cents", "250").idempotent(true).timeout(2 * DEADLINE).into_future()
    };
    call().await.expect("a reply");
    for &order in orders {
        let crashes = spawn_blocking(move || host.crash_and_restart(check, order));
        let mut calls = JoinSet::new();
        let mut ticks = interval(Duration::from_millis(40));
        while !crashes.is_finished() {
            ticks.tick().await;
            calls.spawn(call());
        }
        (host, check) = crashes.await.expect("all parts start");
        for reply in calls.join_all().await {
            let is_right = reply.as_ref().is_ok_and(|reply| reply.ends_with(b"750}"));
            assert!(is_right, "{program}, {order:?}: {reply:?}");
        }
    }
}

async fn start_prices() -> Node {
    // The price is in the metadata, so each reply shows that they were passed on.
    let prices = Protocol::bytes("price/1", (), async |(), caller: Caller, _| {
        Ok(caller.metadata().get("cents").unwrap_or("0").to_owned().into())
    });
    let builder = Node::builder("agents", Admission::Open).listen("tcp://127.0.0.1:0");
    builder.tag("role", "prices").serve(prices).start().await.expect("a node")
}

impl Host {
    fn start(seed: &str, command: [String; 2], more: &[&str]) -> Self {
        let options = [
            "--join",
            seed,
            "--tag",
            "role=quotes",
            "--health-ttl",
            "10s",
            "--set",
            "leave.deadline=25s",
        ];
        let agent = Agent::start(&command[0], None, &[&options, more].concat());
        let mut host = Self { workers: Vec::new(), _nginx: start_nginx(&agent), agent, command };
        host.start_workers();
        host
    }

    fn start_workers(&mut self) {
        while self.workers.len() < 2 {
            let worker = self.start_worker();
            worker.wait_for_stderr(|line| line == "serving quote/1");
            self.workers.push(worker);
        }
    }

    fn start_worker(&self) -> Daemon {
        let mut command = Command::new(&self.command[0]);
        command.args([&self.command[1], &self.agent.path("nginx.sock")]);
        DaemonCommand::of(command).start()
    }

    fn start_check(&self) -> Daemon {
        let check = self.agent.command(&["check", "--", "true"]).start();
        check.wait_for_stderr(|line| line == "the service is healthy");
        check
    }

    /// Kills all parts, and then starts them in the same order.
    fn crash_and_restart(mut self, mut check: Daemon, order: [Part; 3]) -> (Self, Daemon) {
        for part in order {
            match part {
                Part::Check => check.signal(Signal::KILL),
                Part::Node => self.agent.process.signal(Signal::KILL),
                Part::Workers => self.workers.clear(),
            }
        }
        for part in order {
            match part {
                Part::Check => check = self.start_check(),
                Part::Node => self.agent = self.agent.start_again(),
                Part::Workers => {
                    self.workers.push(self.start_worker());
                    // It serves, or has failed to reach the node.
                    self.workers[0].wait_for_stderr(|_| true);
                }
            }
        }
        self.agent.wait_for_ready(2);
        (self, check)
    }

    /// Restarts one worker after the other, then both together, and then the node.
    fn restart_all(mut self) -> Self {
        for count in [1, 1, 2] {
            for worker in self.workers.drain(..count) {
                worker.signal(Signal::TERM);
                let output = worker.finish();
                assert_eq!(output.code, Some(0), "{output:?}");
            }
            self.start_workers();
        }
        self.agent = self.agent.restart(Signal::TERM);
        for worker in &self.workers {
            worker.wait_for_stderr(|line| line == "serving quote/1");
        }
        self.agent.wait_for_ready(3);
        self
    }
}

fn start_nginx(agent: &Agent) -> Daemon {
    let files = agent.path("");
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|name| format!("{name}_temp_path {files}{name};"))
        .concat();
    let configuration = format!(
        "daemon off; master_process off; pid {files}pid; error_log stderr emerg; events {{}}
         http {{
           access_log off; proxy_read_timeout 5s; {temporary}
           server {{ listen unix:{files}nginx.sock; location / {{ proxy_pass http://unix:{files}admin.sock; }} }}
         }}"
    );
    fs::write(agent.path("nginx.conf"), configuration).expect("a file");
    let mut command = Command::new("nginx");
    command.args(["-e", "stderr", "-c", &agent.path("nginx.conf")]);
    let nginx = DaemonCommand::of(command).start();
    wait_until(|| fs::exists(agent.path("pid")).expect("a folder"));
    nginx
}
