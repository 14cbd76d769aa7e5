//! The subscription that the requests of a client share for their replies.

use std::{collections::HashMap, sync::Arc};

use rumormill_primitives::{sync::Mutex, task::boxed};
use tokio::{sync::oneshot, task::JoinSet};

use super::{
    Delivery, Subscription, SubscriptionEvent, config::SubscribeOptions, handle::ClientHandle,
};
use crate::SubscribeError;

/// Gives each reply to the request that waits for it. It subscribes with the first request, and again
/// if the broker has ended the subscription.
#[derive(Debug)]
pub(super) struct Replies {
    handle: Arc<ClientHandle>,
    reader: tokio::sync::Mutex<Option<Reader>>,
}

/// The task that reads the subscription. Dropping this ends it.
#[derive(Debug)]
struct Reader {
    task: JoinSet<()>,
    prefix: String,
    last: u64,
    waiting: Waiting,
}

/// The requests that wait, by the topics of their replies.
type Waiting = Arc<Mutex<HashMap<String, oneshot::Sender<Delivery>>>>;

/// The reply to one request. After this is dropped, the reply is ignored.
pub(super) struct ExpectedReply {
    topic: String,
    reply: oneshot::Receiver<Delivery>,
    waiting: Waiting,
}

impl Replies {
    pub(super) fn new(handle: Arc<ClientHandle>) -> Self {
        Self { handle, reader: tokio::sync::Mutex::default() }
    }

    /// Chooses the topic for the reply to another request. Cancel-safe.
    pub(super) async fn expect(&self) -> Result<ExpectedReply, SubscribeError> {
        let mut current = self.reader.lock().await;
        current.take_if(|reader| reader.task.try_join_next().is_some());
        let reader = match &mut *current {
            Some(reader) => reader,
            None => current.insert(Reader::start(&self.handle).await?),
        };
        reader.last += 1;
        let topic = format!("{}.{}", reader.prefix, reader.last);
        let (sender, reply) = oneshot::channel();
        reader.waiting.lock().insert(topic.clone(), sender);
        Ok(ExpectedReply { topic, reply, waiting: Arc::clone(&reader.waiting) })
    }
}

impl Reader {
    async fn start(handle: &Arc<ClientHandle>) -> Result<Self, SubscribeError> {
        let (prefix, subscription) = subscribe_to_replies(Arc::clone(handle)).await?;
        let mut task = JoinSet::new();
        let waiting = Waiting::default();
        task.spawn(boxed(read(subscription, Arc::clone(&waiting))));
        Ok(Self { task, prefix, last: 0, waiting })
    }
}

impl ExpectedReply {
    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    /// Waits for the reply. `None` if the subscription has ended.
    pub(super) async fn recv(&mut self) -> Option<Delivery> {
        (&mut self.reply).await.ok()
    }
}

impl Drop for ExpectedReply {
    fn drop(&mut self) {
        self.waiting.lock().remove(&self.topic);
    }
}

/// Subscribes to new topics for replies. Returns what their names begin with, before the last level.
pub(super) async fn subscribe_to_replies(
    handle: Arc<ClientHandle>,
) -> Result<(String, Subscription), SubscribeError> {
    let prefix = format!("_INBOX.{:016x}", rand::random::<u64>());
    let pattern = format!("{prefix}.*").parse().expect("invariant: this is a valid pattern");
    let subscribed = Subscription::open(handle, pattern, None, None, SubscribeOptions::default());
    Ok((prefix, subscribed.await?))
}

/// Hands out the replies. A request whose reply is in a gap times out.
async fn read(mut subscription: Subscription, waiting: Waiting) {
    while let Some(event) = subscription.next().await {
        let SubscriptionEvent::Message(reply) = event else { continue };
        let request = waiting.lock().remove(subscription.last_topic().as_str());
        // The request may have been dropped just now.
        request.map(|request| request.send(reply));
    }
    waiting.lock().clear();
}
