//! Two endpoints with two routes between them. When the first one breaks, requests take the second.
//!
//! `cargo run -q -p rumormill-examples --bin failover`
//!
//! Bob listens over TCP and over WebSocket. Alice reaches his TCP address through a proxy, which the
//! program stops. `rumormill demo` shows the same for a cluster, with a transport that goes silent.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{error::Error, io, sync::Arc, time::Duration};

use rumormill::{
    Addr, NodeId,
    endpoint::{Admission, Config, Endpoint, Inbox, Inboxes},
    identity::SecretKey,
};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::Instant,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let (alice, _inboxes) = start()?;
    let (bob, inboxes) = start()?;
    let tcp = bob.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    let ws = bob.listen(&"ws://127.0.0.1:0".parse()?).await?;
    let bob_id = bob.node();
    tokio::spawn(reply_with_scheme(bob, inboxes.bulk));

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let proxied = format!("tcp://{}", listener.local_addr()?).parse()?;
    let proxy = tokio::spawn(forward(listener, tcp));
    // The addresses are in order of preference.
    alice.set_peer_addrs(bob_id, vec![proxied, ws])?;
    send_requests(&alice, bob_id).await?;

    proxy.abort();
    println!("the proxy has stopped");
    send_requests(&alice, bob_id).await
}

fn start() -> Result<(Endpoint, Inboxes), Box<dyn Error>> {
    // Both nodes are in this process. A real cluster lists its nodes, or gives them tickets.
    let config = Config::new("failover", Admission::Open);
    Ok(Endpoint::start(Arc::new(rumormill::registry()?), SecretKey::generate(), config)?)
}

async fn send_requests(from: &Endpoint, to: NodeId) -> Result<(), Box<dyn Error>> {
    for _ in 0..3 {
        let start = Instant::now();
        let scheme = from.request_idempotent(to, "which transport?", REQUEST_TIMEOUT).await?;
        println!("a reply over {} after {:.1?}", String::from_utf8_lossy(&scheme), start.elapsed());
    }
    Ok(())
}

/// Replies to each request with the scheme of the transport that has carried it.
async fn reply_with_scheme(endpoint: Endpoint, mut inbox: Inbox) {
    while let Some(request) = inbox.recv().await {
        if let Err(error) = endpoint.reply(&request, request.via.scheme().to_owned()) {
            eprintln!("no reply for {}: {error}", request.from);
        }
    }
}

/// Forwards connections to a TCP address. Dropping the future closes them, and the listener.
async fn forward(listener: TcpListener, to: Addr) -> io::Result<()> {
    let mut copies = JoinSet::new();
    loop {
        let (mut accepted, _) = listener.accept().await?;
        let mut dialed = TcpStream::connect(to.rest()).await?;
        accepted.set_nodelay(true)?;
        dialed.set_nodelay(true)?;
        copies.spawn(async move { copy_bidirectional(&mut accepted, &mut dialed).await });
    }
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
