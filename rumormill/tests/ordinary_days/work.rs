//! What programs do on an ordinary day.

use std::{error::Error, sync::Arc, time::Duration};

use rumormill::TopicEvent;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, split},
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    SECOND,
    hosts::{OWNERS, Service, request},
    pause,
};

/// So many calls, streams or messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    pub(super) kind: Kind,
    pub(super) from: usize,
    /// Owners and services choose their own receiver.
    pub(super) to: usize,
    pub(super) count: u32,
    pub(super) len: usize,
    /// One in `long_every` has this length instead.
    pub(super) long_len: usize,
    pub(super) long_every: u32,
    /// The time after which one in three calls is dropped, if any is.
    pub(super) give_up: Option<Duration>,
    /// The time within which all of them begin.
    pub(super) spread: Duration,
    /// How long a handler of calls or a subscriber takes for each.
    pub(super) handling: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Calls whose requests have the length.
    Requests,
    /// Calls whose replies have it.
    Replies,
    Owners,
    Service,
    /// Calls whose handler calls an owner.
    Nested,
    Sends,
    Streams,
    Topic,
}

type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

impl Kind {
    pub(super) const ALL: [Self; 8] = [
        Self::Requests,
        Self::Replies,
        Self::Owners,
        Self::Service,
        Self::Nested,
        Self::Sends,
        Self::Streams,
        Self::Topic,
    ];

    pub(super) fn is_call(self) -> bool {
        !matches!(self, Self::Sends | Self::Streams | Self::Topic)
    }

    /// The name of its protocol or topic.
    pub(super) fn name(self) -> &'static str {
        ["put/1", "get/1", "row/1", "job/1", "gateway/1", "inbox", "echo/1", "news"][self as usize]
    }
}

impl Work {
    /// Returns a little work, whose time shows how quick the nodes are.
    pub(super) fn probe(kind: Kind) -> Self {
        let zero = Duration::ZERO;
        Self {
            kind,
            from: 1,
            to: 0,
            count: 10,
            len: 3000,
            long_len: 3000,
            long_every: 1,
            give_up: None,
            spread: zero,
            handling: zero,
        }
    }

    /// Returns when all has arrived, or with what has failed.
    pub(super) async fn run(self, services: Arc<[Service]>) -> Result<(), String> {
        let work = async {
            match self.kind {
                Kind::Sends => self.send(&services[self.from], &services[self.to]).await,
                Kind::Topic => self.publish(&services[self.from], &services[self.to]).await,
                _ => self.call_all(&services).await,
            }
        };
        // Messages and streams have no timeout, and get a little more than that of calls.
        let outcome = timeout(self.spread + 11 * SECOND, work).await;
        outcome
            .unwrap_or_else(|late| Err(late.into()))
            .map_err(|error| format!("{self:?}: {error}"))
    }

    async fn call_all(self, services: &Arc<[Service]>) -> Outcome {
        let start = Instant::now();
        let mut calls = JoinSet::new();
        for number in 0..self.count {
            self.wait_for_turn(start, number).await;
            calls.spawn(self.call(services.clone(), number));
        }
        let errors: Vec<_> = calls.join_all().await.into_iter().filter_map(Result::err).collect();
        let Some(first) = errors.first() else { return Ok(()) };
        Err(format!("{} have failed, the first with: {first}", errors.len()).into())
    }

    async fn call(self, services: Arc<[Service]>, number: u32) -> Outcome {
        let Service { node, owners, .. } = &services[self.from];
        let to = services[self.to].node.id();
        let name = self.kind.name();
        let len = self.len_of(number);
        let (len, reply_len) = if self.kind == Kind::Replies { (8, len) } else { (len, 8) };
        let request = request(len, reply_len, self.handling);
        let call = match self.kind {
            Kind::Streams => return echo(node.open(to, name).await?, &request).await,
            Kind::Owners => owners.call_bytes(number.to_be_bytes(), name, request),
            Kind::Service => node.service(OWNERS.parse().unwrap()).call_bytes(name, request),
            _ => node.call_bytes(to, name, request),
        };
        let give_up = self.give_up.filter(|_| number % 3 == 1).unwrap_or(Duration::MAX);
        if let Ok(reply) = timeout(give_up, call).await {
            assert_eq!(reply?.len(), reply_len);
        }
        Ok(())
    }

    async fn send(self, from: &Service, to: &Service) -> Outcome {
        let start = Instant::now();
        let send = async {
            for number in 0..self.count {
                self.wait_for_turn(start, number).await;
                from.node.send(to.node.id(), self.message(number))?;
            }
            Outcome::Ok(())
        };
        let receive = async {
            let mut inbox = to.inbox.lock().await;
            for _ in 0..self.count {
                if ![self.len, self.long_len].contains(&inbox.recv().await.unwrap().bytes.len()) {
                    return Err("a message of earlier work has arrived".into());
                }
            }
            Ok(())
        };
        tokio::try_join!(biased; send, receive).map(drop)
    }

    async fn publish(self, from: &Service, to: &Service) -> Outcome {
        let start = Instant::now();
        let topic = from.node.topic(self.kind.name())?;
        let mut events = to.node.topic(self.kind.name())?.subscribe();
        let publish = async {
            for number in 0..self.count {
                self.wait_for_turn(start, number).await;
                topic.publish(self.message(number)).await?;
            }
            Outcome::Ok(())
        };
        let receive = async {
            for number in 0..self.count {
                match events.recv().await.unwrap() {
                    TopicEvent::Message(message) if message.value == self.message(number) => (),
                    TopicEvent::Message(_) => return Err(format!("{number} is wrong").into()),
                    TopicEvent::Gap(gap) => return Err(format!("{gap:?}").into()),
                }
                pause((self.handling * number).saturating_sub(start.elapsed())).await;
            }
            Ok(())
        };
        tokio::try_join!(biased; publish, receive).map(drop)
    }

    fn len_of(self, number: u32) -> usize {
        if number.is_multiple_of(self.long_every) { self.long_len } else { self.len }
    }

    fn message(self, number: u32) -> Vec<u8> {
        let mut message = vec![0; self.len_of(number)];
        message[..4].copy_from_slice(&number.to_be_bytes());
        message
    }

    async fn wait_for_turn(self, start: Instant, number: u32) {
        pause((self.spread * number / self.count).saturating_sub(start.elapsed())).await;
    }
}

async fn echo(stream: rumormill::Stream, bytes: &[u8]) -> Outcome {
    let (mut reader, mut writer) = split(stream);
    let write = async {
        writer.write_all(bytes).await?;
        writer.shutdown().await
    };
    let mut echoed = Vec::new();
    tokio::try_join!(biased; write, reader.read_to_end(&mut echoed))?;
    assert!(echoed == bytes, "the echo differs");
    Ok(())
}
