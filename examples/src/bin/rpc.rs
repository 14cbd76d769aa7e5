//! A node that replies to requests with a sum, and clients over several transports.
//!
//! `cargo run -q -p rumormill-examples --bin rpc`
//!
//! The server listens at the addresses of the command line, or at default ones. Each client knows
//! one of them. A lost request is sent again. That does no harm, because a sum can be computed twice.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, time::Duration};

use rumormill::{Addr, Admission, Inbox, Node, NodeBuilder, Preset};
use tokio::time::Instant;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut addrs: Vec<String> = env::args().skip(1).collect();
    if addrs.is_empty() {
        addrs = ADDRS.map(String::from).into();
    }
    let server = addrs.iter().fold(builder(), |server, addr| server.listen(addr));
    let (server, requests) = server.start_with_inbox().await?;
    tokio::select! {
        result = serve(&server, requests) => result?,
        result = request_over_all(&server) => result?,
    }
    server.leave().await;
    Ok(())
}

/// Any node may join, which is fine on this machine. A cluster on a network needs a secret.
fn builder() -> NodeBuilder {
    Node::builder("rpc", Admission::Open).preset(Preset::Local)
}

/// Replies to requests until the node ends.
async fn serve(server: &Node, mut requests: Inbox) -> Result<(), Box<dyn Error>> {
    while let Some(request) = requests.recv().await {
        let reply = match sum(&String::from_utf8_lossy(&request.bytes)) {
            Some(sum) => sum.to_string(),
            None => "numbers, please: 1 2 3".into(),
        };
        server.reply(&request, reply)?;
    }
    Ok(())
}

fn sum(text: &str) -> Option<i64> {
    text.split_whitespace().try_fold(0_i64, |sum, number| sum.checked_add(number.parse().ok()?))
}

/// Sends requests to each address, from a node that knows only that one.
async fn request_over_all(server: &Node) -> Result<(), Box<dyn Error>> {
    for addr in server.addresses() {
        let client = builder().start().await?;
        request_sums(&client, server, &addr).await?;
        client.leave().await;
    }
    Ok(())
}

async fn request_sums(client: &Node, server: &Node, addr: &Addr) -> Result<(), Box<dyn Error>> {
    client.endpoint().set_peer_addrs(server.id(), vec![addr.clone()])?;
    for request in ["1 2 3", "40 2", "one and one"] {
        let start_time = Instant::now();
        let reply =
            client.endpoint().request_idempotent(server.id(), request, REQUEST_TIMEOUT).await?;
        let elapsed = start_time.elapsed();
        println!("{addr}: {request} -> {} ({elapsed:.0?})", String::from_utf8_lossy(&reply));
    }
    Ok(())
}

const ADDRS: [&str; 3] = ["tcp://127.0.0.1:0", "udp://127.0.0.1:0", "quic://127.0.0.1:0"];
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
