//! Which clients a broker admits to topics without an access list.
#![cfg(all(unix, feature = "default"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod accounts;
#[cfg(feature = "testing")]
mod members;
mod strangers;

use std::{fs::File, io::Write, os::unix::fs::OpenOptionsExt, sync::Arc};

use rumormill::{
    Addr,
    broker::{
        AckPolicy, Broker, Client, ClientConfig, ClientError, Config, PublishError, SubscribeError,
        Subscription, SubscriptionEvent, TopicConfig,
    },
    identity::SecretKey,
};
use rumormill_broker::wire::RefusedWhy;
use rumormill_testkit::soon;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

fn start<const N: usize>(topics: [(&str, TopicConfig); N]) -> Broker {
    let topics = topics.map(|(name, topic)| (name.parse().unwrap(), topic)).into();
    let credentials = SecretKey::generate().credentials().into();
    let registry = rumormill::registry().unwrap().with_credentials(credentials);
    Broker::start(registry.into(), None, Config { topics, ..Config::default() }).unwrap()
}

async fn listen(broker: &Broker, addr: &str) -> Addr {
    broker.listen(&addr.parse().unwrap()).await.unwrap()
}

async fn connect(addr: &Addr, key: Option<&SecretKey>) -> Client {
    let config = ClientConfig { key: key.cloned(), ..ClientConfig::default() };
    let registry = Arc::new(rumormill::registry().unwrap());
    soon(Client::connect(registry, [addr.clone()], config)).await.unwrap()
}

async fn may_publish(client: &Client, topic: &str) -> bool {
    match client.publish_to(topic, "x").await {
        Ok(_) => true,
        Err(ClientError::Publish(PublishError::Refused(RefusedWhy::NotAllowed))) => false,
        Err(error) => panic!("{topic}: {error}"),
    }
}

async fn may_subscribe(client: &Client, topic: &str) -> bool {
    match client.subscribe_to(topic).ack_policy(AckPolicy::Auto).await {
        Ok(_) => true,
        Err(ClientError::Subscribe(SubscribeError::Refused(RefusedWhy::NotAllowed))) => false,
        Err(error) => panic!("{topic}: {error}"),
    }
}

async fn next_payload(subscription: &mut Subscription) -> String {
    match soon(subscription.next()).await {
        Some(SubscriptionEvent::Message(it)) => String::from_utf8_lossy(&it.payload).into(),
        other => panic!("{other:?}, since {:?}", subscription.ended()),
    }
}

/// Replaces a file of accounts in one step. Returns the option that names it.
fn write_accounts(folder: &TempDir, name: &str, text: &str) -> String {
    let (path, beside) = (folder.path().join(name), folder.path().join("beside"));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&beside).unwrap();
    file.write_all(text.as_bytes()).unwrap();
    std::fs::rename(beside, &path).unwrap();
    format!("auth={}", path.display())
}

/// Subscribes to `events` as a NATS client with these fields in its `CONNECT`. With `headers`, it uses
/// WebSocket. Returns all that it gets up to the `PONG`, or until it is disconnected.
async fn nats_subscribe(addr: &Addr, headers: Option<&str>, login: &str) -> String {
    let mut stream = TcpStream::connect(addr.rest()).await.unwrap();
    let ops = format!("CONNECT {{\"verbose\":false{login}}}\r\nSUB events 1\r\nPING\r\n");
    if let Some(headers) = headers {
        let request = format!(
            "GET / HTTP/1.1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n{headers}\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let masked_len = 0x80 | u8::try_from(ops.len()).unwrap();
        stream.write_all(&[0x82, masked_len, 0, 0, 0, 0]).await.unwrap();
    }
    stream.write_all(ops.as_bytes()).await.unwrap();
    let mut all = Vec::new();
    while !all.ends_with(b"PONG\r\n") && soon(stream.read_buf(&mut all)).await.unwrap() > 0 {}
    String::from_utf8_lossy(&all).into()
}

fn is_admitted(replies: &str) -> bool {
    replies.ends_with("PONG\r\n") && !replies.contains("-ERR")
}
