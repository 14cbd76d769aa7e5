//! Three nodes that count words: typed calls, a query to all of them, and a stream.
//!
//! `cargo run -q -p rumormill-examples --bin calls`
#![expect(clippy::print_stdout, reason = "an example prints what happens")]

use std::{error::Error, time::Duration};

use rumormill::{Addr, Admission, Call, Caller, Node, Preset, Protocol, Stream};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

/// Asks how often a word is in the text of a node.
#[derive(Serialize, Deserialize)]
struct Count(String);

impl Call for Count {
    const NAME: &str = "words/count/1";
    type Reply = usize;
    type Error = String;
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let first = start("to be or not to be", &[]).await?;
    let second = start("let it be", &first.addresses()).await?;
    let third = start("all you need is love", &first.addresses()).await?;
    timeout(START_TIMEOUT, first.wait_for_members(|members| members.len() == 2)).await?;

    println!("second has 'be' {} times", first.call(second.id(), Count("be".into())).await?);
    if let Err(error) = first.call(second.id(), Count(String::new())).await {
        println!("{error}");
    }

    let mut counts = first.query([first.id(), second.id(), third.id()], Count("be".into()));
    let mut total = 0;
    while let Some((_node, count)) = counts.next().await {
        total += count?;
    }
    println!("all have it {total} times");

    let mut text = String::new();
    first.open(third.id(), "words/text/1").await?.read_to_string(&mut text).await?;
    println!("third has {text:?}");
    tokio::join!(first.leave(), second.leave(), third.leave());
    Ok(())
}

async fn start(text: &'static str, seeds: &[Addr]) -> Result<Node, Box<dyn Error>> {
    let node = Node::builder("words", Admission::Open)
        .preset(Preset::Local)
        .listen("tcp://127.0.0.1:0")
        .join_all(seeds)
        .serve(Protocol::calls(text, count))
        .serve(Protocol::streams("words/text/1", text, send_text));
    Ok(node.start().await?)
}

async fn count(text: &'static str, _caller: Caller, Count(word): Count) -> Result<usize, String> {
    if word.is_empty() {
        return Err("the word is empty".into());
    }
    Ok(text.split(' ').filter(|other| *other == word).count())
}

async fn send_text(text: &'static str, mut stream: Stream) {
    if let Err(error) = stream.write_all(text.as_bytes()).await.and(stream.shutdown().await) {
        println!("the text was not sent: {error}");
    }
}

const START_TIMEOUT: Duration = Duration::from_secs(30);
