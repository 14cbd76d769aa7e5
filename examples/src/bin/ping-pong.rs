//! Two nodes that send each other requests, each over the transport at which the other listens.
//!
//! `cargo run -p rumormill-examples --bin ping-pong -- tcp://127.0.0.1:0 quic://127.0.0.1:0`
//!
//! Alice listens at the first address and Bob at the second. Their messages are encrypted,
//! whatever the transport. At the end each prints what became of its messages.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, process::ExitCode, sync::Arc, time::Duration};

use rumormill::{
    Addr,
    endpoint::{Admission, Class, CloseReport, Config, Endpoint, Inbox, Inboxes},
    identity::SecretKey,
    transport::with_causes,
};
use tokio::time::Instant;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("{}", with_causes(&*error));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), Box<dyn Error>> {
    let addrs: Vec<String> = env::args().skip(1).collect();
    let [first, second] = &addrs[..] else {
        return Err("give two addresses, such as tcp://127.0.0.1:0 quic://127.0.0.1:0".into());
    };
    let (alice, mut alice_inboxes) = start()?;
    let (bob, mut bob_inboxes) = start()?;
    let alice_addr = alice.listen(&first.parse()?).await?;
    let bob_addr = bob.listen(&second.parse()?).await?;
    println!("alice is {}, at {alice_addr}", alice.node());
    println!("bob   is {}, at {bob_addr}", bob.node());

    let rounds = async {
        println!("alice asks bob: {}", send_pings(&alice, &bob, bob_addr).await?);
        println!("bob asks alice: {}", send_pings(&bob, &alice, alice_addr).await?);
        Ok::<_, Box<dyn Error>>(())
    };
    tokio::select! {
        result = rounds => result?,
        () = reply_to_pings(&alice, &mut alice_inboxes.bulk) => (),
        () = reply_to_pings(&bob, &mut bob_inboxes.bulk) => (),
    }
    println!("alice: {}", format_stats(&alice.close(CLOSE_TIMEOUT).await));
    println!("bob:   {}", format_stats(&bob.close(CLOSE_TIMEOUT).await));
    Ok(())
}

/// Starts a new node of the cluster.
fn start() -> Result<(Endpoint, Inboxes), Box<dyn Error>> {
    let key = SecretKey::generate();
    let registry = rumormill::registry()?.with_credentials(key.credentials().into());
    // Both nodes are in this process. A real cluster lists its nodes, or gives them tickets.
    let config = Config::new("ping-pong", Admission::Open);
    Ok(Endpoint::start(Arc::new(registry), key, config)?)
}

/// Sends requests to `to` at `addr`, one after the other.
async fn send_pings(from: &Endpoint, to: &Endpoint, addr: Addr) -> Result<String, Box<dyn Error>> {
    // Removes the conns so far, or these requests would use the transport of the last ones. The
    // last reply has no ack yet, so it counts as uncertain.
    from.remove_peer(to.node());
    to.remove_peer(from.node());
    from.set_peer_addrs(to.node(), vec![addr.clone()])?;
    let mut times = Vec::new();
    for number in 1..=ROUNDS {
        let (ping, start) = (format!("ping {number}"), Instant::now());
        let pong = from.request_idempotent(to.node(), ping, REQUEST_TIMEOUT).await?;
        times.push(start.elapsed());
        if pong != format!("pong {number}") {
            return Err(format!("a strange answer: {pong:?}").into());
        }
    }
    // The first round trip includes the handshake.
    let (first, fastest) = (times[0], times.iter().min().unwrap_or(&times[0]));
    Ok(format!(
        "{ROUNDS} round trips over {addr}, the first {first:.1?}, the fastest {fastest:.1?}"
    ))
}

/// Replies to each ping.
async fn reply_to_pings(endpoint: &Endpoint, inbox: &mut Inbox) {
    while let Some(message) = inbox.recv().await {
        let reply = String::from_utf8_lossy(&message.bytes).replace("ping", "pong");
        if let Err(error) = endpoint.reply(&message, reply) {
            eprintln!("no answer for {}: {error}", message.from);
        }
    }
}

fn format_stats(report: &CloseReport) -> String {
    let (bulk, links) = (report.snapshot.class(Class::Bulk), report.snapshot.links);
    let dropped: u64 = bulk.dropped.iter().map(|(_, count)| count).sum();
    format!(
        "{} sent = {} carried + {} uncertain + {dropped} dropped; {} delivered; {} conns dialled, \
         {} accepted",
        bulk.sent, bulk.carried, bulk.uncertain, bulk.delivered, links.dialled, links.accepted
    )
}

/// The number of requests from each side.
const ROUNDS: u32 = 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
