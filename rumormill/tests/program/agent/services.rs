//! The examples in Python and Node.js behind nginx, while their workers and their nodes restart.

use std::{fs, process::Command, time::Duration};

use rumormill::{Admission, Caller, Node, Placement, Protocol};
use rumormill_testkit::soon;
use rustix::process::Signal;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    task::{JoinSet, spawn_blocking},
    time::interval,
};

use super::{Agent, has_tool, python_example, wait_until};
use crate::program::{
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

#[tokio::test(flavor = "multi_thread")]
async fn no_call_fails_while_each_worker_and_each_node_restarts() {
    if !has_tool("nginx", "-v") || !has_tool("python3", "--version") || !has_tool("node", "-v") {
        return;
    }
    // The price is in the metadata, so each reply shows that they were passed on.
    let prices = Protocol::bytes("price/1", (), async |(), caller: Caller, _| {
        Ok(caller.metadata().get("cents").unwrap_or("0").to_owned().into())
    });
    let builder = Node::builder("agents", Admission::Open).listen("tcp://127.0.0.1:0");
    let node = builder.tag("role", "prices").serve(prices).start().await.unwrap();
    let seed = node.addresses()[0].to_string();
    let hosts = [("python3", "agent.py"), ("node", "../nodejs/agent.mjs")]
        .map(|(program, script)| Host::start(&seed, [program.into(), python_example(script)]));
    let owners =
        node.owners(Placement::new("orders").partitions(64).among("role=quotes".parse().unwrap()));
    soon(owners.wait_for(|table| table.members().len() == 2)).await;

    // Three heartbeats take longer than nginx waits, and the streams of the workers are as quiet meanwhile.
    let mut quiet = UnixStream::connect(hosts[0].agent.path("nginx.sock")).await.unwrap();
    quiet.write_all(b"POST /serve?protocol=quiet/1 HTTP/1.0\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n   ") {
        response.push(soon(quiet.read_u8()).await.unwrap());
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

impl Host {
    fn start(seed: &str, command: [String; 2]) -> Self {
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
        let agent = Agent::start(&command[0], None, &options);
        let mut host = Self { workers: Vec::new(), _nginx: start_nginx(&agent), agent, command };
        host.start_workers();
        host
    }

    fn start_workers(&mut self) {
        while self.workers.len() < 2 {
            let mut command = Command::new(&self.command[0]);
            command.args([&self.command[1], &self.agent.path("nginx.sock")]);
            let worker = DaemonCommand::of(command).start();
            worker.wait_for_stderr(|line| line == "serving quote/1");
            self.workers.push(worker);
        }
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
