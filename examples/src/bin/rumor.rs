//! The whole framework: transports by name, pooled and retried sends, and signed rumors that others forward.
//!
//! `cargo run -p rumormill-examples --bin rumor -- tcp://127.0.0.1:0 udp://127.0.0.1:0 quic://127.0.0.1:0`
//!
//! A node listens at each address. The origin sends only to the first, and each node forwards to the next.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, time::Duration};

use rumormill::{
    Addr, NodeId, Secret,
    endpoint::{AddressedInbox, Endpoint},
    identity::{SecretKey, SignedMessage},
};
use tokio::{task::JoinSet, time::timeout};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let secret = Secret::generate();
    let builder = || Endpoint::builder("rumor", secret.clone());
    let (origin, _inbox) = builder().start().await?;

    let mut nodes = JoinSet::new();
    let mut next = None;
    for addr in env::args().skip(1).rev() {
        // The scheme of the address selects the transport.
        let (node, inbox) = builder().listen(addr).start().await?;
        let successor = next.replace(node.addresses().remove(0));
        nodes.spawn(forward(node, inbox, origin.node(), successor));
    }
    let first = next.ok_or("give addresses, such as tcp://127.0.0.1:0 udp://127.0.0.1:0")?;

    // The first send dials, and retries with jitter if that fails. Later ones share its connection.
    origin.send_to(&first, SecretKey::generate().sign_message(CONTEXT, b"a forgery"))?;
    for rumor in RUMORS {
        origin.send_to(&first, origin.sign_message(CONTEXT, rumor.as_bytes()))?;
    }
    let links = origin.close(TIMEOUT).await.snapshot.links;
    while let Some(ended) = nodes.join_next().await {
        ended??;
    }
    println!("the origin needed {} connection and {} retries", links.dialled, links.retries);
    Ok(())
}

/// Verifies the rumors of `origin`, and passes them on unchanged.
async fn forward(
    node: Endpoint,
    mut inbox: AddressedInbox,
    origin: NodeId,
    next: Option<Addr>,
) -> Result<()> {
    let addr = node.addresses().remove(0);
    let mut verified = 0;
    while verified < RUMORS.len() {
        let message = timeout(TIMEOUT, inbox.recv()).await?.ok_or("the endpoint is closed")?;
        // `message.from` proves only the last hop. The signature proves the origin.
        match SignedMessage::verify(CONTEXT, &message.bytes) {
            Ok(rumor) if rumor.signer == origin => {
                println!("{addr} verified {:?}", String::from_utf8_lossy(rumor.bytes));
                verified += 1;
                if let Some(next) = &next {
                    node.send_to(next, message.bytes)?;
                }
            }
            _ => println!("{addr} dropped a rumor that the origin has not signed"),
        }
    }
    // This sends what is still queued.
    node.close(TIMEOUT).await;
    Ok(())
}

/// A signature is valid only under the name of its protocol.
const CONTEXT: &str = "rumor/1";
const RUMORS: [&str; 2] = ["the mill turns", "the flour is ready"];
const TIMEOUT: Duration = Duration::from_secs(30);
