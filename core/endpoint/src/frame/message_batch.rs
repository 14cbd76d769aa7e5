//! Received messages that share one buffer.

use std::{ops::Range, sync::Arc};

use bytes::{Buf, Bytes};
use rumormill_transport_api::{Addr, NodeId};

use crate::frame::{Class, Kind, MESSAGE_HEAD, PayloadHead};

/// A received message, and the node that has verifiably sent it.
#[derive(Clone, Debug)]
pub struct Message {
    /// The node that has sent it.
    pub from: NodeId,
    /// The remote address of the conn over which it arrived.
    pub via: Arc<Addr>,
    /// The contents. They may share memory with other messages: copy them to keep them for long.
    pub bytes: Bytes,
    /// The id for the reply, if the message is a request.
    pub(crate) request_id: Option<u64>,
}

impl Message {
    /// Creates a message as if it had arrived, for tests.
    #[doc(hidden)]
    pub fn new(from: NodeId, via: Arc<Addr>, bytes: Bytes, request_id: Option<u64>) -> Self {
        Self { from, via, bytes, request_id }
    }

    /// Whether the sender waits for a reply.
    pub fn is_request(&self) -> bool {
        self.request_id.is_some()
    }
}

/// Messages that one node has sent together, in order.
///
/// They are slices of one buffer, and [`iter`](Self::iter) neither copies nor counts them. As an
/// iterator, the batch yields each as a [`Message`] of its own, which keeps the buffer alive.
///
/// ```
/// # async fn example(mut inbox: rumormill_endpoint::Inbox) {
/// while let Some(batch) = inbox.recv_batch().await {
///     let bytes: usize = batch.iter().map(|message| message.bytes.len()).sum();
///     println!("{} messages with {bytes} bytes from {}", batch.len(), batch.from());
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct MessageBatch {
    from: NodeId,
    via: Arc<Addr>,
    class: Class,
    /// Valid payloads, among them those of the messages.
    payloads: Bytes,
    len: usize,
    bytes: usize,
}

/// A message in a [`MessageBatch`].
#[derive(Clone, Copy, Debug)]
pub struct MessageRef<'a> {
    /// The contents.
    pub bytes: &'a [u8],
    /// The id for the reply, if the message is a request.
    pub(crate) request_id: Option<u64>,
}

impl MessageRef<'_> {
    /// Whether the sender waits for a reply.
    pub fn is_request(&self) -> bool {
        self.request_id.is_some()
    }
}

impl MessageBatch {
    /// Creates a batch of the messages of `class` among `payloads`. `size` is their number, and the
    /// length of their contents.
    pub(crate) fn new(
        from: NodeId,
        via: Arc<Addr>,
        class: Class,
        payloads: Bytes,
        len: usize,
        bytes: usize,
    ) -> Self {
        Self { from, via, class, payloads, len, bytes }
    }

    /// The node that has verifiably sent the messages.
    pub fn from(&self) -> NodeId {
        self.from
    }

    /// The remote address of the conn over which they arrived.
    pub fn via(&self) -> &Arc<Addr> {
        &self.via
    }

    /// Returns the number of messages.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no messages.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the total length of the messages, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns an iterator over the messages, in order.
    pub fn iter(&self) -> impl Iterator<Item = MessageRef<'_>> + Clone {
        let class = self.class;
        let mut rest = &self.payloads[..];
        let mut last = [u8::MAX; MESSAGE_HEAD];
        let mut last_len = 0;
        (0..self.len).map_while(move |_| {
            // Most messages have the same head as the one before.
            if rest.first_chunk() == Some(&last)
                && let Some((bytes, behind)) = rest[MESSAGE_HEAD..].split_at_checked(last_len)
            {
                rest = behind;
                return Some(MessageRef { bytes, request_id: None });
            }
            let message = next_message(class, &mut rest)?;
            if message.request_id.is_none() {
                last_len = message.bytes.len();
                last = PayloadHead::of_message(class, last_len);
            }
            Some(message)
        })
    }

    /// Returns the length of the buffer that the batch keeps alive, from its first message on.
    pub(crate) fn buffer_len(&self) -> usize {
        self.payloads.len()
    }

    /// Returns the id of the first message, if that is a request.
    pub(crate) fn first_request(&self) -> Option<u64> {
        self.first()?.1
    }

    /// Removes and returns the first `count` messages.
    pub(crate) fn split_to(&mut self, count: usize) -> Self {
        let mut first = self.clone();
        if self.len <= count {
            self.len = 0;
            self.bytes = 0;
            return first;
        }
        while self.len + count > first.len
            && let Some((contents, _)) = self.first()
        {
            self.remove_first(contents);
        }
        first.len -= self.len;
        first.bytes -= self.bytes;
        first
    }

    /// Returns the position of the first message in `payloads`, and its id for the reply.
    fn first(&self) -> Option<(Range<usize>, Option<u64>)> {
        let mut rest = &self.payloads[..];
        let message = next_message(self.class, &mut rest).filter(|_| self.len > 0)?;
        let end = self.payloads.len() - rest.len();
        Some((end - message.bytes.len()..end, message.request_id))
    }

    fn remove_first(&mut self, contents: Range<usize>) {
        self.len -= 1;
        self.bytes -= contents.len();
        self.payloads.advance(contents.end);
    }
}

impl Iterator for MessageBatch {
    type Item = Message;

    fn next(&mut self) -> Option<Message> {
        let (contents, request_id) = self.first()?;
        let bytes = self.payloads.slice(contents.clone());
        self.remove_first(contents);
        Some(Message { from: self.from, via: self.via.clone(), bytes, request_id })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

/// Removes everything up to the next message or request of `class` from `rest`, and returns it.
#[inline]
fn next_message<'a>(class: Class, rest: &mut &'a [u8]) -> Option<MessageRef<'a>> {
    loop {
        let head = PayloadHead::read(rest).ok()?;
        let (bytes, behind) = rest.split_at(head.len);
        *rest = behind;
        let request_id = match head.kind {
            Kind::Message => None,
            Kind::Request(id) => Some(id),
            _ => continue,
        };
        if head.class == class {
            return Some(MessageRef { bytes, request_id });
        }
    }
}
