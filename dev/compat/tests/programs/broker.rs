//! A broker, and clients that publish, subscribe and settle.

use std::sync::Arc;

use rumormill::{
    Addr,
    broker::{
        Broker, Client, ClientConfig, Config, Delivery, Incoming, Remainder, Routing, Settle,
        Submitted, SubscribeOptions, Subscription, Topic,
    },
    config::broker::{Config as HubConfig, Server},
    hub::Hub,
};
use tokio::time::timeout;

use crate::programs::{DEADLINE, Outcome};

#[tokio::test]
async fn a_job_that_is_not_done_is_redelivered() -> Outcome {
    let jobs = Topic { routing: Routing::Queue, ..Topic::default() };
    let config = Config { topics: [("jobs".parse()?, jobs)].into(), ..Config::default() };
    let broker = Broker::start(Arc::new(rumormill::registry()?), None, config)?;
    let client = connect(broker.listen(&"tcp://127.0.0.1:0".parse()?).await?).await?;

    let publisher = client.publisher("jobs".parse()?);
    publisher.publish("first")?;
    let submitted: Submitted = publisher.submit("second")?;
    assert_eq!(timeout(DEADLINE, submitted).await??.seq, 2);

    let options = SubscribeOptions { settle: Settle::Manual, ..SubscribeOptions::default() };
    let mut subscription = client.subscribe("jobs".parse()?, options).await?;
    let first = next(&mut subscription).await?;
    subscription.give_back(&first);
    let mut payloads = Vec::new();
    while payloads.len() < 2 {
        let job = next(&mut subscription).await?;
        subscription.done(&job);
        payloads.push((job.payload, job.redelivered));
    }
    payloads.sort();
    assert_eq!(payloads, [("first".into(), 1), ("second".into(), 0)]);
    subscription.unsubscribe().await;

    publisher.publish_acknowledged("left over").await?;
    let report = client.close(DEADLINE).await;
    assert_eq!((report.unsent, report.uncertain), (0, 0));
    let left: Vec<Remainder> = broker.stop(DEADLINE).await.left;
    assert_eq!((left.len(), left[0].left.messages), (1, 1));
    Ok(())
}

#[tokio::test]
async fn a_broker_starts_from_a_configuration() -> Outcome {
    let server = Server { listen: vec!["tcp://127.0.0.1:0".parse()?], ..Server::default() };
    let mut config = HubConfig { server, ..HubConfig::default() };
    config.broker.topics.insert("news".parse()?, Topic::default());
    let hub = Hub::start(config).await?;
    let client = connect(hub.addresses()[0].clone()).await?;
    let mut news = client.subscribe("news".parse()?, SubscribeOptions::default()).await?;
    client.publisher("news".parse()?).publish("hello")?;
    assert_eq!(next(&mut news).await?.payload, "hello");
    assert_eq!(client.close(DEADLINE).await.uncertain, 0);
    assert!(hub.stop().await.left.is_empty());
    Ok(())
}

async fn connect(addr: Addr) -> Outcome<Client> {
    Ok(Client::connect(Arc::new(rumormill::registry()?), [addr], ClientConfig::default()).await?)
}

async fn next(subscription: &mut Subscription) -> Outcome<Delivery> {
    match timeout(DEADLINE, subscription.next()).await? {
        Some(Incoming::Message(delivery)) => Ok(delivery),
        Some(Incoming::Gap(gap)) => Err(format!("a gap: {gap:?}").into()),
        None => Err("the subscription has ended".into()),
    }
}
