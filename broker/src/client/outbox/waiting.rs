//! The messages of `publish_to` that wait for the client's buffer, in one FIFO for each topic.
//!
//! The outbox moves them into the buffer by itself. So they keep their order whichever task runs
//! first, a future that is not polled holds up no other, and each is woken only by its receipt.

use std::collections::{BTreeMap, BTreeSet};

use super::Outbox;
use crate::{
    PublishError,
    client::{
        publish_ack::{Outcomes, PublishAckFuture, PublishAckRange},
        topic_queue::topic_key,
    },
    wire::Block,
};

/// The messages that wait. Each belongs to a future, which withdraws it when it ends or is dropped.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    messages: BTreeMap<Ticket, Message>,
    /// The number and the topic of each topic's first message, oldest first.
    heads: BTreeSet<(u64, u64)>,
    next_number: u64,
}

/// The place of a message that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::client) struct Ticket {
    topic: u64,
    number: u64,
}

#[derive(Debug)]
struct Message {
    name: Box<str>,
    block: Block,
    acks: PublishAckRange,
}

impl Outbox {
    /// Accepts a message for any topic, or lets it wait and returns its ticket.
    pub(in crate::client) fn publish_named_or_wait(
        &mut self,
        name: &str,
        block: Block,
    ) -> Result<(PublishAckFuture, Option<Ticket>), PublishError> {
        self.check_named(name, &block)?;
        let topic = topic_key(name);
        let acks = PublishAckRange::default();
        let future = acks.future(0);
        if self.waiting.head(topic).is_none() && self.has_room_for_named(topic, &block) {
            self.push_named(name.into(), block, acks);
            return Ok((future, None));
        }
        let ticket = self.waiting.push(topic, Message { name: name.into(), block, acks });
        Ok((future, Some(ticket)))
    }

    /// Takes a message back. Returns false if it no longer waits.
    pub(in crate::client) fn withdraw(&mut self, ticket: Ticket) -> bool {
        self.waiting.remove(ticket).is_some()
    }

    /// Accepts the messages for which there is room, oldest first.
    pub(super) fn admit_waiting(&mut self) {
        let mut next = 0;
        while let Some(&(number, topic)) = self.waiting.heads.range((next, 0)..).next() {
            next = number + 1;
            let ticket = Ticket { topic, number };
            if self.has_room_for_named(topic, &self.waiting.messages[&ticket].block)
                && let Some(Message { name, block, acks }) = self.waiting.remove(ticket)
            {
                self.push_named(name, block, acks);
            }
        }
    }

    fn has_room_for_named(&self, topic: u64, block: &Block) -> bool {
        let is_blocked = |index: usize| self.queues[index].is_named_blocked(topic);
        self.fits(block.bytes().len())
            && !(self.is_half_full() && self.named_index.is_some_and(is_blocked))
    }
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Refuses all messages, since the client is closed.
    pub(super) fn close(&mut self, out: &mut Outcomes) {
        self.heads.clear();
        let messages = std::mem::take(&mut self.messages).into_values();
        out.extend(messages.map(|message| (message.acks, Err(PublishError::Closed))));
    }

    fn head(&self, topic: u64) -> Option<(u64, u64)> {
        let (first, _) = self.messages.range(Ticket { topic, number: 0 }..).next()?;
        (first.topic == topic).then_some((first.number, topic))
    }

    fn push(&mut self, topic: u64, message: Message) -> Ticket {
        let ticket = Ticket { topic, number: self.next_number };
        self.next_number += 1;
        self.messages.insert(ticket, message);
        self.heads.extend(self.head(topic));
        ticket
    }

    fn remove(&mut self, ticket: Ticket) -> Option<Message> {
        let message = self.messages.remove(&ticket)?;
        self.heads.remove(&(ticket.number, ticket.topic));
        self.heads.extend(self.head(ticket.topic));
        Some(message)
    }
}
