//! A program of the README: two nodes, a call to a member that has a tag, and a message on a topic.
//!
//! `cargo run -q -p rumormill-examples --bin hello`
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use rumormill::{Call, Never, Node, Protocol, Secret, TopicEvent};

#[derive(serde::Serialize, serde::Deserialize)]
struct Greet(String);

impl Call for Greet {
    const NAME: &str = "greet/1";
    type Reply = String;
    type Error = Never;
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let secret = Secret::generate();
    let builder = || Node::builder("readme", secret.clone());
    let greet = Protocol::calls((), async |(), _caller, Greet(name)| Ok(format!("hello, {name}")));
    let alice =
        builder().listen("tcp://127.0.0.1:0").tag("role", "host").serve(greet).start().await?;
    let bob = builder().join_all(alice.addresses()).start().await?;
    bob.synced().await;

    // Find the live members that have a tag, and call each of them.
    for host in &bob.select(&"role=host".parse()?) {
        println!("{}", bob.call(host.id(), Greet("Bob".into())).await?);
    }

    // Publish a message to all members.
    let mut news = alice.topic("news")?.subscribe();
    bob.topic("news")?.publish("Bob is here").await?;
    if let Some(TopicEvent::Message(message)) = news.recv().await {
        println!("{:?}", message.value);
    }
    bob.leave().await;
    Ok(())
}
