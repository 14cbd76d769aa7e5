//! A chat in the terminal, over any transport.
//!
//! `cargo run -q -p rumormill-examples --bin chat -- alice tcp://127.0.0.1:0 udp://127.0.0.1:0`
//!
//! It prints its addresses. Others join by any of them, over transports of their own: `... --bin
//! chat -- bob quic://127.0.0.1:0 --join tcp://127.0.0.1:40571`. At the end of the input, or with
//! ctrl-c, the node leaves.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{
    env,
    error::Error,
    io::{self, BufRead},
    process::ExitCode,
    thread,
};

use rumormill::{
    Admission, Node, NodeBuilder, NodeId, Preset, RumorEvent, gossip::Event, transport::with_causes,
};
use tokio::{
    signal::ctrl_c,
    sync::{broadcast::error::RecvError, mpsc},
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("{}", with_causes(&*error));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), Box<dyn Error>> {
    let node = builder_from_args(env::args().skip(1))?.start().await?;
    let (mut events, mut rumors, mut lines) =
        (node.gossip().events(), node.rumors(), stdin_lines());
    for addr in node.addresses() {
        println!("* listening at {addr}");
    }
    loop {
        tokio::select! {
            line = lines.recv() => match line {
                Some(line) if line.is_empty() => (),
                Some(line) => drop(node.broadcast(line).await?),
                None => break,
            },
            rumor = rumors.recv() => match rumor {
                Some(rumor) => print_rumor(&node, &rumor),
                None => break,
            },
            event = events.recv() => match event {
                Ok(event) => print_event(&node, &event),
                Err(RecvError::Lagged(count)) => println!("* {count} things were missed"),
                Err(RecvError::Closed) => break,
            },
            _ = ctrl_c() => break,
        }
    }
    node.leave().await;
    Ok(())
}

fn builder_from_args(
    mut arguments: impl Iterator<Item = String>,
) -> Result<NodeBuilder, Box<dyn Error>> {
    let name = arguments.next().filter(|name| !name.starts_with("--")).ok_or(USAGE)?;
    let (mut seeds, mut addrs) = (Vec::new(), Vec::new());
    while let Some(argument) = arguments.next() {
        match &*argument {
            "--join" => seeds.push(arguments.next().ok_or(USAGE)?),
            option if option.starts_with("--") => return Err(USAGE.into()),
            _ => addrs.push(argument),
        }
    }
    if addrs.is_empty() {
        return Err(USAGE.into());
    }
    // Any node may join, which is fine on this machine. A cluster on a network needs a secret.
    let node =
        Node::builder("chat", Admission::Open).preset(Preset::Local).name(name).join_all(seeds);
    Ok(addrs.iter().fold(node, NodeBuilder::listen))
}

/// Returns the lines of the input. A thread of its own reads them, because tokio cannot cancel a
/// read from the terminal.
fn stdin_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(16);
    thread::spawn(move || {
        for line in io::stdin().lock().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                break;
            }
        }
    });
    lines
}

fn print_rumor(node: &Node, rumor: &RumorEvent) {
    match rumor {
        RumorEvent::Rumor(rumor) => {
            let text = String::from_utf8_lossy(&rumor.bytes);
            // Escaped, because the text may contain control sequences for the terminal.
            println!("{}: {}", name(node, rumor.origin), text.escape_debug());
        }
        RumorEvent::Gap(gap) => println!("* something of {} is lost", name(node, gap.origin)),
        RumorEvent::Missed(count) => println!("* {count} lines were missed"),
    }
}

fn print_event(node: &Node, event: &Event) {
    match event {
        Event::Joined(member) | Event::Returned(member) => {
            println!("* {} is here", name(node, *member))
        }
        Event::Left(member) => println!("* {} has left", name(node, *member)),
        Event::Failed { node: member, .. } => println!("* {} is gone", name(node, *member)),
        _ => (),
    }
}

fn name(node: &Node, of: NodeId) -> String {
    let members = node.gossip().members();
    let member = members.iter().find(|member| member.node == of);
    let name = member.map(|member| &*member.name).filter(|name| !name.is_empty());
    name.map_or_else(|| of.to_string(), |name| name.escape_debug().to_string())
}

const USAGE: &str = "usage: chat NAME ADDR... [--join ADDR]...";
