//! A NATS server inside a program, which answers the requests of NATS clients itself.
//!
//! `cargo run -p rumormill-examples --bin embedded-nats -- nats://127.0.0.1:4222`
//!
//! Any NATS client of this machine can connect, as in `nats request upper hello`. The program runs until Ctrl-C.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, sync::Arc, time::Duration};

use rumormill::{
    broker::{Broker, Client, ClientConfig, Config, SubscriptionEvent, TopicConfig},
    identity::SecretKey,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let addr = env::args().nth(1).unwrap_or_else(|| "nats://127.0.0.1:4222".into());
    let registry = Arc::new(rumormill::registry()?);
    // With this pattern, clients may use any subject.
    let topics = [(">".parse()?, TopicConfig::default())].into();
    let key = Some(SecretKey::generate());
    let broker =
        Broker::start(registry.clone(), key.clone(), Config { topics, ..Config::default() })?;

    let own = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    // With the key of the broker, this client is admitted even if the address names a file of accounts.
    let client =
        Client::connect(registry, [own], ClientConfig { key, ..ClientConfig::default() }).await?;
    let mut requests = client.subscribe_to("upper").group("service").await?;
    println!("NATS clients connect to {}", broker.listen(&addr.parse()?).await?);

    let respond = async {
        while let Some(event) = requests.next().await {
            let SubscriptionEvent::Message(request) = event else { continue };
            let Some(reply_to) = request.reply_to() else { continue };
            if let Err(error) =
                client.publish_to(reply_to, request.payload.to_ascii_uppercase()).await
            {
                println!("a reply was not published: {error}");
            }
        }
    };
    tokio::select! {
        () = respond => (),
        signal = tokio::signal::ctrl_c() => signal?,
    }
    broker.stop(CLOSE_TIMEOUT).await;
    Ok(())
}

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
