//! A node in ten lines: it joins by the addresses on its command line and broadcasts a rumor.
//!
//! `cargo run -p rumormill-examples --bin embedded`
//!
//! It prints its addresses. Start a second one in another terminal with one of them: `... --bin
//! embedded -- tcp://127.0.0.1:40571`. Each prints the first rumor that it receives and ends, or
//! fails after a minute.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, time::Duration};

use rumormill::{Admission, Node, Preset, RumorEvent};
use tokio::time::timeout;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    // Any node may join, which is fine on this machine. A cluster on a network should list its
    // nodes, or give them tickets.
    let node = Node::builder("embedded", Admission::Open)
        .preset(Preset::Local)
        .listen("tcp://127.0.0.1:0")
        .listen("udp://127.0.0.1:0")
        .join_all(env::args().skip(1))
        .start()
        .await?;
    let mut rumors = node.rumors();
    println!("listening at {:?}", node.addresses());

    let members = timeout(MINUTE, node.wait_for_members(|members| !members.is_empty())).await?;
    println!("{} is here", members[0].node);
    node.broadcast("hello, all").await?;
    if let Some(RumorEvent::Rumor(rumor)) = timeout(MINUTE, rumors.recv()).await? {
        println!("it says {:?}", rumor.bytes);
    }
    node.leave().await;
    Ok(())
}

const MINUTE: Duration = Duration::from_secs(60);
