//! Three processes of the example form a cluster over each transport. One is killed, and returns with a new key.

use std::{collections::BTreeSet, process::Stdio};

use rumormill::Secret;
use rumormill_testkit::soon;
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

#[tokio::test]
async fn a_killed_member_returns_over_tcp() {
    kill_and_restart(|_| "tcp://127.0.0.1:0".into()).await;
}

#[tokio::test]
async fn a_killed_member_returns_over_udp() {
    kill_and_restart(|_| "udp://127.0.0.1:0".into()).await;
}

#[tokio::test]
async fn a_killed_member_returns_over_quic() {
    kill_and_restart(|_| "quic://127.0.0.1:0".into()).await;
}

#[tokio::test]
async fn a_killed_member_returns_over_tls() {
    kill_and_restart(|_| "tls://127.0.0.1:0".into()).await;
}

#[tokio::test]
async fn a_killed_member_returns_over_udp_beside_tcp() {
    kill_and_restart(|_| "udp://127.0.0.1:0,tcp://127.0.0.1:0".into()).await;
}

#[cfg(unix)]
#[tokio::test]
async fn a_killed_member_returns_over_unix() {
    let folder = tempfile::tempdir().expect("a folder can be created");
    kill_and_restart(|name| format!("unix://{}/{name}", folder.path().display())).await;
}

async fn kill_and_restart(listen: impl Fn(&str) -> String) {
    let secret = Secret::generate();
    let mut first = Member::start(&secret, &[&listen("first")]).await;
    let mut second = Member::start(&secret, &[&listen("second"), &first.addr]).await;
    first.sees([&second]).await;
    let mut third = Member::start(&secret, &[&listen("third"), &first.addr]).await;
    first.sees([&second, &third]).await;
    second.sees([&first, &third]).await;

    third.process.kill().await.expect("the process runs");
    first.sees([&second]).await;
    second.sees([&first]).await;

    let mut third = Member::start(&secret, &[&third.addr, &second.addr]).await;
    first.sees([&second, &third]).await;
    second.sees([&first, &third]).await;
    third.sees([&first, &second]).await;
}

/// A process of the example, which is killed when this is dropped.
struct Member {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
    addr: String,
}

impl Member {
    async fn start(secret: &Secret, args: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_foca-member"));
        command.args(args).env("RUMORMILL_SECRET", secret.reveal());
        let mut process =
            command.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it starts");
        let mut lines = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        let line = next_line(&mut lines).await;
        let addr = line.strip_prefix("listening at ").expect("it prints its address").to_owned();
        Self { process, lines, addr }
    }

    /// Waits until the process prints exactly these members.
    async fn sees<const N: usize>(&mut self, others: [&Self; N]) {
        let expected = format!(
            "members: {:?}",
            BTreeSet::from(others.map(|other| other.addr.split(',').next().unwrap_or_default()))
        );
        soon(async { while next_line(&mut self.lines).await != expected {} }).await;
    }
}

async fn next_line(lines: &mut Lines<BufReader<ChildStdout>>) -> String {
    soon(lines.next_line()).await.expect("it prints text").expect("the process runs")
}
