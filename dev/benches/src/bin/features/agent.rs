//! The HTTP interface of the program, beside the same calls in Rust.

use std::{
    fs::OpenOptions,
    io::Write,
    net::{SocketAddr, TcpListener},
    os::unix::fs::OpenOptionsExt,
    process::{Command, Stdio},
};

use bytes::Bytes;
use futures_util::future::try_join_all;
use rumormill::Node;
use rumormill_benches::{Outcome, process::Process, temp_dir::TempDir};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};

use crate::{Bench, JOIN_TIMEOUT, LARGE, LOOPBACK};

/// A connection to the admin API that is kept alive.
struct Http(BufReader<TcpStream>);

impl Bench {
    pub(crate) async fn time_agent(&self, program: &str, caller: &Node, server: &Node) -> Outcome {
        let dir = TempDir::create()?;
        let (_process, addr) = self.start_agent(program, &dir, server)?;
        let joined = caller.wait_for_members(|members| members.len() == 2);
        timeout(JOIN_TIMEOUT, joined).await.map_err(|_| "the program has not joined")?;
        let mut members = caller.gossip().members().into_iter().map(|member| member.node);
        let agent = members.find(|node| *node != server.id()).ok_or("the program has left")?;

        let mut calls = Http::connect(addr).await?;
        calls.begin("/serve?protocol=sink/1", &[]).await?;
        let worker = tokio::spawn(reply_to_calls(calls, Http::connect(addr).await?));
        let japanese = Bytes::from("こんにちは、日本".repeat(LARGE / 24));
        let binary = (0..LARGE).map(|at| at as u8).collect();
        for (kind, request) in [("Japanese text", japanese), ("binary data", binary)] {
            let call = async |to| Ok(caller.call_bytes(to, "sink/1", &request).await.map(drop)?);
            let names = [&*format!("`/serve` with 1 MB of {kind}"), "a handler in Rust"];
            self.compare(names, async || call(agent).await, async || call(server.id()).await)
                .await?;
        }
        worker.abort();

        let path = format!("/call?to={}&protocol=echo/1", server.id());
        let mut clients = try_join_all((0..CLIENTS).map(|_| Http::connect(addr))).await?;
        let over_http = async || {
            let calls = clients.iter_mut().map(|client| client.post(&path, SMALL));
            try_join_all(calls).await.map(drop)
        };
        let in_rust = async || {
            let call = |_| caller.call_bytes(server.id(), "echo/1", SMALL).into_future();
            Ok(try_join_all((0..CLIENTS).map(call)).await.map(drop)?)
        };
        let names = ["`/call` over TCP, one of each of 64 clients", "64 callers in Rust"];
        self.compare(names, over_http, in_rust).await
    }

    /// Starts `rumormill node`, and returns the address of its admin API.
    fn start_agent(
        &self,
        program: &str,
        dir: &TempDir,
        seed: &Node,
    ) -> Outcome<(Process, SocketAddr)> {
        let token = dir.path().join("token");
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&token)?;
        file.write_all(TOKEN.as_bytes())?;
        let addr = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let mut command = Command::new(program);
        command.env_clear().env("HOME", dir.path()).env("XDG_RUNTIME_DIR", dir.path());
        command.env("RUMORMILL_SECRET", self.secret.reveal()).stderr(Stdio::null());
        command.args(["node", "--cluster", "bench", "--listen", LOOPBACK]);
        command.args(["--join", &seed.addresses()[0].to_string()]);
        command.args(["--set", &format!("admin.tcp={addr}")]);
        command.args(["--set", &format!("admin.service_token={}", token.display())]);
        Ok((Process::of(&mut command)?, addr))
    }
}

impl Http {
    /// Connects, and shows the token.
    async fn connect(addr: SocketAddr) -> Outcome<Self> {
        let stream = TcpStream::connect(addr).await?;
        stream.set_nodelay(true)?;
        let mut http = Self(BufReader::with_capacity(64 << 10, stream));
        // The node soon closes a connection that has shown no token.
        http.post("/tags", b"{}").await?;
        Ok(http)
    }

    /// Sends a request, and reads the head of its response. Returns the length of the body, if the head has it.
    async fn begin(&mut self, path: &str, body: &[u8]) -> Outcome<usize> {
        let len = body.len();
        let headers =
            format!("Host: node\r\nAuthorization: Bearer {TOKEN}\r\nContent-Length: {len}");
        let request = format!("POST {path} HTTP/1.1\r\n{headers}\r\n\r\n");
        self.0.write_all(&[request.as_bytes(), body].concat()).await?;
        let mut head = String::new();
        while self.0.read_line(&mut head).await? > "\r\n".len() {}
        if !head.starts_with("HTTP/1.1 200") {
            return Err(format!("{path} has failed: {head}").into());
        }
        Ok(head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "))
            .unwrap_or("0")
            .parse()?)
    }

    async fn post(&mut self, path: &str, body: &[u8]) -> Outcome {
        let len = self.begin(path, body).await?;
        self.0.read_exact(&mut vec![0; len]).await?;
        Ok(())
    }
}

/// Replies to each call of `/serve`. It reads the whole line but decodes only the id, so that the node is timed.
async fn reply_to_calls(mut calls: Http, mut replies: Http) -> Outcome {
    let mut line = Vec::new();
    while calls.0.read_until(b'\n', &mut line).await? > 0 {
        let start = String::from_utf8_lossy(&line[..line.len().min(256)]);
        if let Some((id, _)) =
            start.split_once("\"id\":").and_then(|(_, rest)| rest.split_once(','))
        {
            replies.post(&format!("/reply?id={id}"), &[]).await?;
        }
        line.clear();
    }
    Ok(())
}

const TOKEN: &str = "the-token-of-a-benchmark";
const CLIENTS: usize = 64;
const SMALL: &[u8] = &[7; 100];
