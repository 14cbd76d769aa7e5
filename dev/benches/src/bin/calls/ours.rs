//! A node that serves, and one that calls it, both with the defaults.

use std::time::Duration;

use bytes::Bytes;
use rumormill::{Admission, Batch, Inbox, Message, Node, NodeId, Protocol, Secret, ServiceClient};
use rumormill_benches::{Outcome, echo::Echo};
use rumormill_transport_quic as _;
use tokio::time::{Instant, interval, timeout};

use crate::load::{sink, write_all};

#[derive(Clone)]
pub(crate) struct Client {
    node: Node,
    server: NodeId,
    service: ServiceClient,
}

pub(crate) async fn serve(listen: &str, secret: &Secret) -> Outcome<Node> {
    let (node, inbox) = Node::builder("bench", Admission::secret(secret.clone()))
        .listen(listen)
        .tag("role", "echo")
        .serve(Protocol::calls((), async |(), _, Echo(body)| Ok(body)))
        .serve(Protocol::streams(SINK, (), async |(), stream| drop(sink(stream).await)))
        .start_with_inbox()
        .await?;
    tokio::spawn(read_inbox(node.clone(), inbox));
    Ok(node)
}

/// Echoes requests. After the request [`BATCHES`], it takes batches until the next request.
async fn read_inbox(node: Node, mut inbox: Inbox) -> Outcome {
    let reply = |message: &Message| node.reply(message, message.bytes.clone());
    while let Some(message) = inbox.recv().await {
        if !message.is_request() {
            continue;
        }
        reply(&message)?;
        while message.bytes == BATCHES
            && let Some(mut batch) = inbox.recv_batch().await
        {
            if batch.iter().any(|message| message.is_request()) {
                batch.try_for_each(|message| reply(&message))?;
                break;
            }
        }
    }
    Ok(())
}

impl Client {
    pub(crate) async fn join(addr: &str, secret: &Secret) -> Outcome<Self> {
        let node =
            Node::builder("bench", Admission::secret(secret.clone())).join(addr).start().await?;
        let members = timeout(TIMEOUT, node.wait_for_members(|all| !all.is_empty())).await?;
        let service = node.service("role=echo".parse()?);
        Ok(Self { server: members[0].node, service, node })
    }

    pub(crate) async fn call(self, body: Bytes) -> Outcome<Bytes> {
        Ok(self.node.call(self.server, Echo(body)).await?)
    }

    pub(crate) async fn call_service(self, body: Bytes) -> Outcome<Bytes> {
        Ok(self.service.call(Echo(body)).await?)
    }

    pub(crate) async fn request(self, body: Bytes) -> Outcome<Bytes> {
        Ok(self.node.request(self.server, body, TIMEOUT).await?)
    }

    /// Returns the MB a second of a stream.
    pub(crate) async fn stream(self, time: Duration) -> Outcome<f64> {
        write_all(self.node.open(self.server, SINK).await?, time).await
    }

    /// Returns the same while the node also makes 20 empty calls a second.
    pub(crate) async fn stream_beside_calls(&self, time: Duration) -> Outcome<f64> {
        let mut stream = tokio::spawn(self.clone().stream(time));
        let mut ticks = interval(Duration::from_millis(50));
        loop {
            tokio::select! {
                biased;
                throughput = &mut stream => return throughput?,
                _ = ticks.tick() => self.clone().call(Bytes::new()).await?,
            };
        }
    }

    /// Returns the messages a second from `send` to `recv`.
    pub(crate) async fn send_singly(&self, len: usize, time: Duration) -> Outcome<f64> {
        let (sender, message) =
            (self.node.endpoint().sender(self.server)?, Bytes::from(vec![7; len]));
        let (start, mut count) = (Instant::now(), 0);
        while start.elapsed() < time {
            for _ in 0..64 {
                sender.send(message.clone()).await?;
            }
            count += 64;
        }
        self.rate(count, start).await
    }

    /// Returns the messages a second from `send_batch` to `recv_batch`.
    pub(crate) async fn send_batches(&self, len: usize, time: Duration) -> Outcome<f64> {
        self.node.request(self.server, BATCHES, TIMEOUT).await?;
        let (sender, message) = (self.node.endpoint().sender(self.server)?, vec![7; len]);
        let (start, mut count, mut batch) = (Instant::now(), 0, Batch::default());
        while start.elapsed() < time {
            while batch.bytes() < 64 << 10 {
                batch.push_slice(&message);
            }
            count += batch.len();
            sender.send_batch(&mut batch).await?;
        }
        self.rate(count, start).await
    }

    /// Ends a round with a request, which the server takes after all messages.
    async fn rate(&self, count: usize, start: Instant) -> Outcome<f64> {
        self.node.endpoint().sender(self.server)?.ready().await?;
        self.node.request(self.server, "", TIMEOUT).await?;
        Ok(count as f64 / start.elapsed().as_secs_f64())
    }
}

const BATCHES: &str = "batches";
const SINK: &str = "sink/1";
const TIMEOUT: Duration = Duration::from_secs(60);
