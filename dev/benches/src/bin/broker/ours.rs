//! A client of rumormill's broker.

use std::{sync::Arc, time::Duration};

use rumormill_benches::Outcome;
use rumormill_broker::{
    self as broker, AckPolicy, Client, ClientConfig, PublishBatch, PublishError, Subscription,
    SubscriptionBatch, SubscriptionEvent, TopicName,
};
use rumormill_registry::Registry;
use rumormill_transport_api::Addr;

use crate::{
    progress::{Consumer, put_head},
    servers::Calls,
    workload::Workload,
};

/// Publishes one message after the other, or a batch of them.
pub(crate) struct Publisher {
    client: Client,
    publisher: broker::Publisher,
    message: Box<[u8]>,
    batch: PublishBatch,
    calls: Calls,
}

impl Publisher {
    pub(crate) async fn connect(
        server: &Addr,
        topic: TopicName,
        workload: Workload,
        calls: Calls,
    ) -> Outcome<Self> {
        let client = connect(server).await?;
        let publisher = client.publisher(topic);
        let message = vec![b'.'; workload.size].into();
        Ok(Self { client, publisher, message, batch: PublishBatch::default(), calls })
    }

    /// Publishes `count` messages from number `first` on.
    pub(crate) async fn publish(&mut self, first: u64, count: u64, due: u64) -> Outcome {
        for seq in first..first + count {
            put_head(&mut self.message, seq, due);
            if self.calls == Calls::Batches {
                self.batch.push(&self.message);
                continue;
            }
            match self.publisher.publish(&self.message) {
                Err(PublishError::Full) => {
                    self.publisher.publish_when_room(&self.message).await?;
                }
                done => done?,
            }
        }
        if !self.batch.is_empty() {
            self.publisher.publish_batch_when_room(&mut self.batch).await?;
        }
        // The client's write loop runs on the same thread.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Waits until the broker has everything, and returns an error if a message was refused or not
    /// sent.
    pub(crate) async fn finish(self) -> Outcome {
        let stats = self.client.stats();
        let report = self.client.close(Duration::from_secs(10)).await;
        if report.unsent == 0 && report.uncertain == 0 && stats.refused.is_empty() {
            Ok(())
        } else {
            Err(format!("the client ends with {report:?}, {stats:?}").into())
        }
    }
}

/// A subscriber; it ends on drop.
pub(crate) struct Subscriber {
    client: Client,
    subscription: Subscription,
    calls: Calls,
}

impl Subscriber {
    pub(crate) async fn connect(server: &Addr, topic: TopicName, calls: Calls) -> Outcome<Self> {
        let client = connect(server).await?;
        let subscription = client.subscribe_to(topic).ack_policy(AckPolicy::Auto).await?;
        Ok(Self { client, subscription, calls })
    }

    /// Passes all messages to `consumer` until the subscription ends.
    pub(crate) async fn run(&mut self, consumer: &mut Consumer<'_>) -> Outcome {
        if self.calls == Calls::Batches {
            return self.run_batches(consumer).await;
        }
        while let Some(incoming) = self.subscription.next().await {
            match incoming {
                SubscriptionEvent::Message(delivery) => consumer.record(&delivery.payload),
                SubscriptionEvent::Gap(_) => consumer.add_error(),
            }
        }
        Ok(())
    }

    async fn run_batches(&mut self, consumer: &mut Consumer<'_>) -> Outcome {
        while let Some(batch) = self.subscription.next_batch().await {
            match batch {
                SubscriptionBatch::Messages(messages) => {
                    messages.iter().for_each(|message| consumer.record(&message));
                }
                _ => consumer.add_error(),
            }
        }
        Ok(())
    }

    /// Unsubscribes, which acknowledges all messages. A queue delivers unacknowledged ones again.
    pub(crate) async fn finish(self) {
        self.subscription.unsubscribe().await;
        // This client has published nothing, so its report is empty.
        let _ = self.client.close(Duration::from_secs(1)).await;
    }
}

pub(crate) async fn connect(server: &Addr) -> Outcome<Client> {
    connect_as(server, ClientConfig::default()).await
}

pub(crate) async fn connect_as(server: &Addr, config: ClientConfig) -> Outcome<Client> {
    let registry = Arc::new(Registry::linked()?);
    Ok(Client::connect(registry, [server.clone()], config).await?)
}
