//! A service of three nodes: each publishes what it sells as metadata, replies to requests, and
//! receives what the others broadcast.
//!
//! `cargo run -q -p rumormill-examples --bin service`
//!
//! All three run in this process, so that the example needs no other. Each could as well run on a
//! machine of its own, with the same list of addresses to join as the others.
#![expect(clippy::print_stdout, reason = "an example prints what happens")]

use std::{error::Error, time::Duration};

use rumormill::{Addr, Admission, Inbox, Node, Preset, RumorEvent, gossip::MemberInfo};
use tokio::time::timeout;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// How long a reply or a broadcast may take.
const DEADLINE: Duration = Duration::from_secs(2);
/// How long the nodes may take to find each other.
const START_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let (mut shops, mut seeds) = (Vec::new(), Vec::new());
    for goods in ["apples", "bread", "cheese"] {
        let shop = start(goods, &seeds).await?;
        seeds = shop.addresses();
        shops.push(shop);
    }
    let [apples, bread, cheese] = &shops[..] else { unreachable!("there are three") };
    let know_all = |members: &Vec<MemberInfo>| {
        members.iter().filter(|member| member.metadata.is_some()).count() == 2
    };
    for shop in &shops {
        timeout(START_TIMEOUT, shop.wait_for_members(know_all)).await?;
    }

    // Metadata tell which member to ask.
    for member in apples.gossip().live_members() {
        let goods = member.metadata.unwrap_or_default();
        let price = apples.request(member.node, "a price", DEADLINE).await?;
        println!("{} sells {goods:?} at {price:?}", member.name);
    }

    let mut rumors = cheese.rumors();
    apples.broadcast("apples at half price").await?;
    match timeout(DEADLINE, rumors.recv()).await? {
        Some(RumorEvent::Rumor(rumor)) => println!("cheese hears {:?}", rumor.bytes),
        other => return Err(format!("expected a rumor, not {other:?}").into()),
    }

    // The others learn at once that it has left, and do not report it failed.
    bread.leave().await;
    let one_left = |members: &Vec<MemberInfo>| {
        members.iter().filter(|member| member.standing.is_live()).count() == 1
    };
    timeout(DEADLINE, apples.wait_for_members(one_left)).await?;
    println!("bread has left");
    tokio::join!(apples.leave(), cheese.leave());
    Ok(())
}

/// Starts a node that replies to requests until it leaves.
async fn start(goods: &'static str, seeds: &[Addr]) -> Result<Node> {
    let (node, inbox) = Node::builder("market", Admission::Open)
        .name(goods)
        .preset(Preset::Local)
        .listen("tcp://127.0.0.1:0")
        .listen("udp://127.0.0.1:0")
        .join_all(seeds)
        .start_with_inbox()
        .await?;
    node.set_metadata(goods).await?;
    tokio::spawn(reply_to_all(node.clone(), inbox));
    Ok(node)
}

async fn reply_to_all(node: Node, mut inbox: Inbox) {
    while let Some(request) = inbox.recv().await {
        println!("{} is asked for {:?}", node.name(), request.bytes);
        if let Err(error) = node.reply(&request, "2 coins") {
            println!("{} cannot reply: {error}", node.name());
        }
    }
}
