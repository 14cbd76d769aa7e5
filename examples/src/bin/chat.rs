//! A chat in the terminal, over any transport.
//!
//! `cargo run -q -p rumormill-examples --bin chat -- alice tcp://127.0.0.1:0 udp://127.0.0.1:0`
//!
//! It prints its addresses. Others join by any of them, over transports of their own: `... --bin
//! chat -- bob quic://127.0.0.1:0 --join tcp://127.0.0.1:40571`. At the end of the input, or with
//! ctrl-c, the node leaves. With `--drop 15 --delay 20ms`, messages are lost and delayed.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{
    env,
    io::{self, BufRead},
    process::ExitCode,
    thread,
};

use rumormill::{Event, Node, NodeBuilder, NodeId, RumorEvent};
use rumormill_examples::{Outcome, builder, exit_code, parse_args};
use tokio::{
    signal::ctrl_c,
    sync::{broadcast::error::RecvError, mpsc},
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    exit_code(run(env::args().skip(1)).await)
}

async fn run(arguments: impl Iterator<Item = String>) -> Outcome<()> {
    let node = builder_from_args(arguments)?.start().await?;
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

fn builder_from_args(mut arguments: impl Iterator<Item = String>) -> Outcome<NodeBuilder> {
    let name = arguments.next().filter(|name| !name.starts_with("--")).ok_or(USAGE)?;
    let (mut seeds, mut rest) = (Vec::new(), Vec::new());
    while let Some(argument) = arguments.next() {
        match &*argument {
            "--join" => seeds.push(arguments.next().ok_or(USAGE)?),
            _ => rest.push(argument),
        }
    }
    let (addrs, faults) = parse_args(rest.into_iter())?;
    if addrs.is_empty() {
        return Err(USAGE.into());
    }
    let node = builder("chat", faults)?.name(name).join_all(seeds);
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

const USAGE: &str = "usage: chat NAME ADDR... [--join ADDR]... [--drop PERCENT] [--delay TIME]";
