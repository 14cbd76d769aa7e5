//! A broker whose frames a test decides.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use rumormill_broker::{
    Client, ClientConfig, Delivery, Routing, Subscription, SubscriptionEvent, TopicName,
    wire::{Block, BrokerFrame, ClientFrame, Deliver, NONCE, Publish, Subscribed, Welcome},
};
use rumormill_registry::Registry;
use rumormill_testkit::soon;
use rumormill_transport_api::{
    Addr, AnyListener, AnyReader, AnyWriter, Batch, Context, Listener, Reader, Writer,
};
use rumormill_transport_mem::{FACTORY, Network};

/// The listener of a scripted broker.
pub(crate) struct ScriptedBroker {
    pub(crate) registry: Arc<Registry>,
    pub(crate) addr: Addr,
    listener: AnyListener,
}

/// The broker's end of a conn.
pub(crate) struct ScriptedConn {
    reader: AnyReader,
    writer: AnyWriter,
    received: VecDeque<Bytes>,
}

impl ScriptedBroker {
    pub(crate) async fn new() -> Self {
        let registry = Registry::of([FACTORY]).expect("one transport");
        let mut context = Context::default();
        context.extensions.insert(Network::new(1));
        registry.configure("mem", context).expect("not built yet");
        let addr: Addr = "mem://broker".parse().expect("an address");
        let listener = registry.listen(&addr).await.expect("a free name");
        Self { registry: Arc::new(registry), addr, listener }
    }

    pub(crate) async fn accept(&mut self) -> ScriptedConn {
        let conn = soon(self.listener.accept()).await.expect("a conn");
        ScriptedConn { reader: conn.reader, writer: conn.writer, received: VecDeque::new() }
    }

    /// Connects a client. Returns it with the broker's end of its conn, after the handshake.
    pub(crate) async fn client(&mut self, config: ClientConfig) -> (Client, ScriptedConn) {
        let registry = Arc::clone(&self.registry);
        let connecting = Client::connect(registry, [self.addr.clone()], config);
        let (client, peer) = tokio::join!(soon(connecting), self.welcomed());
        (client.expect("it is welcome"), peer)
    }

    pub(crate) async fn welcomed(&mut self) -> ScriptedConn {
        let mut peer = self.accept().await;
        let hello = peer.recv().await;
        assert!(matches!(ClientFrame::decode(&hello), Ok(ClientFrame::Hello(_))), "{hello:?}");
        peer.send(&BrokerFrame::Welcome(welcome())).await;
        peer
    }
}

pub(crate) fn welcome() -> Welcome {
    Welcome {
        nonce: [7; NONCE],
        max_frame: 10 << 20,
        publish_window: 1 << 20,
        idle_ms: 30_000,
        broker: None,
    }
}

impl ScriptedConn {
    /// Returns the next frame that is not a Ping. Replies to Pings.
    pub(crate) async fn recv(&mut self) -> Bytes {
        loop {
            let frame = self.recv_any().await;
            match ClientFrame::decode(&frame) {
                Ok(ClientFrame::Ping { token }) => self.send(&BrokerFrame::Pong { token }).await,
                _ => return frame,
            }
        }
    }

    pub(crate) async fn recv_any(&mut self) -> Bytes {
        let mut frames = Vec::new();
        while self.received.is_empty() {
            soon(self.reader.recv(&mut frames)).await.expect("a frame");
            self.received.extend(frames.drain(..));
        }
        self.received.pop_front().expect("one was heard")
    }

    /// Returns all frames until the client closes the conn, without Pings. Replies to Pings.
    pub(crate) async fn recv_to_end(&mut self) -> Vec<Bytes> {
        let (mut frames, mut all) = (Vec::new(), Vec::new());
        loop {
            let received = soon(self.reader.recv(&mut frames)).await;
            self.received.extend(frames.drain(..));
            while let Some(frame) = self.received.pop_front() {
                match ClientFrame::decode(&frame) {
                    Ok(ClientFrame::Ping { token }) => {
                        self.try_send_all(&[BrokerFrame::Pong { token }.encode()]).await;
                    }
                    _ => all.push(frame),
                }
            }
            if received.is_err() {
                return all;
            }
        }
    }

    pub(crate) async fn send(&mut self, frame: &BrokerFrame<'_>) {
        self.send_all(&[frame.encode()]).await;
    }

    pub(crate) async fn send_all(&mut self, frames: &[Bytes]) {
        assert!(self.try_send_all(frames).await, "the client reads");
    }

    /// Returns whether the frames were sent.
    pub(crate) async fn try_send_all(&mut self, frames: &[Bytes]) -> bool {
        let mut batch = Batch::from_iter(frames.iter().cloned());
        soon(self.writer.send(&mut batch)).await.is_ok()
    }

    /// Receives a Publish. Returns its receipt and its messages.
    pub(crate) async fn recv_publish(&mut self) -> (Option<u64>, Vec<Bytes>) {
        let frame = self.recv().await;
        match ClientFrame::decode(&frame) {
            Ok(ClientFrame::Publish(Publish { receipt, block, .. })) => {
                (receipt, block.iter().collect())
            }
            other => panic!("no Publish: {other:?}"),
        }
    }

    pub(crate) async fn send_receipt(&mut self, receipt: u64, first: u64) {
        self.send(&BrokerFrame::Receipt { receipt, first, count: 1, subscribers: 1 }).await;
    }

    /// Receives a Subscribe, and replies with a Subscribed.
    pub(crate) async fn accept_subscribe(
        &mut self,
        routing: Routing,
        epoch: u64,
        next: u64,
    ) -> Bytes {
        let frame = self.recv().await;
        let Ok(ClientFrame::Subscribe(subscribe)) = ClientFrame::decode(&frame) else {
            panic!("no Subscribe: {frame:?}")
        };
        let topic = subscribe.topic;
        self.send(&BrokerFrame::Subscribed(Subscribed {
            topic,
            epoch,
            next,
            routing,
            max_message: 1024,
        }))
        .await;
        frame
    }

    pub(crate) async fn deliver(&mut self, first: u64, messages: &[&str]) {
        self.send_all(&[delivery(first, 0, messages)]).await;
    }

    /// Cuts the conn.
    pub(crate) fn cut(self) {}
}

pub(crate) fn delivery(first: u64, redelivered: u8, messages: &[&str]) -> Bytes {
    let mut bytes = Vec::new();
    for message in messages {
        bytes.extend_from_slice(Block::of(message.as_bytes()).bytes());
    }
    let block = Block::parse(bytes.into()).expect("a block");
    BrokerFrame::Deliver(Deliver { topic: "t", first, redelivered, block }).encode()
}

pub(crate) fn topic() -> TopicName {
    "t".parse().expect("a name")
}

pub(crate) async fn message(subscription: &mut Subscription) -> Delivery {
    match soon(subscription.next()).await {
        Some(SubscriptionEvent::Message(delivery)) => delivery,
        other => panic!("no message: {other:?}"),
    }
}
