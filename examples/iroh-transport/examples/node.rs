//! A node whose address is its key: `node RELAY_URL [SEED...]`. It admits every node.
//!
//! It prints its address, and then a line for each command on its standard input:
//!
//! - `call NODE` calls the member with this id.
//! - `wait COUNT` waits until exactly so many other members are live.

use std::{env, error::Error, time::Duration};

use rumormill::{Admission, Node, Protocol, transport::with_causes};
use tokio::{
    io::{AsyncBufReadExt, BufReader, stdin},
    time::timeout,
};
use transport_iroh as _;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let relay = args.next().ok_or("usage: node RELAY_URL [SEED...]")?;
    let node = Node::builder("example", Admission::Open)
        .set("transports.iroh.relay", relay)
        .listen("iroh://0.0.0.0:0")
        .join_all(args)
        .serve(Protocol::bytes("ping/1", (), async |(), _caller, _request| Ok("pong".into())))
        .start()
        .await?;
    for addr in node.addresses() {
        println!("{addr}");
    }
    let mut commands = BufReader::new(stdin()).lines();
    while let Some(command) = commands.next_line().await? {
        match run(&node, &command).await {
            Ok(output) => println!("{output}"),
            Err(error) => println!("error: {}", with_causes(&*error)),
        }
    }
    node.leave().await;
    Ok(())
}

async fn run(node: &Node, command: &str) -> Result<String, Box<dyn Error>> {
    match command.split_once(' ') {
        Some(("call", to)) => {
            let reply = node.call_bytes(to.parse()?, "ping/1", "ping").await?;
            Ok(reply.escape_ascii().to_string())
        }
        Some(("wait", count)) => {
            let count: usize = count.parse()?;
            let waiting = node.wait_for_members(|members| {
                members.iter().filter(|member| member.status().is_live()).count() == count
            });
            timeout(WAIT_TIMEOUT, waiting).await?;
            Ok(format!("{count} live"))
        }
        _ => Err("write `call NODE` or `wait COUNT`".into()),
    }
}

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
