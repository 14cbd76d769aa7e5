//! Messages of a subscription that have arrived together.

use std::{ops::Deref, sync::Arc};

use bytes::Bytes;

use super::delivery::{Delivery, Gap};
use crate::wire::{Annotation, message_at};

/// The next items of a subscription.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum SubscriptionBatch {
    /// Messages.
    Messages(DeliveryBatch),
    /// Missing messages. A queue has no gaps.
    Gap(Gap),
}

/// Messages that have arrived together, at least one. Their sequence numbers follow each other.
#[derive(Clone, Debug)]
pub struct DeliveryBatch {
    pub(super) first: u64,
    pub(super) count: u32,
    pub(super) conn: u64,
    pub(super) serial: u32,
    /// Most batches have one part, which needs no allocation.
    pub(super) head: BatchPart,
    pub(super) rest: Vec<BatchPart>,
}

/// The messages of a batch that came in one frame, at least one.
#[derive(Clone, Debug)]
pub(super) struct BatchPart {
    pub(super) redelivered: u8,
    /// The messages, each with its length before it.
    pub(super) block: Bytes,
    pub(super) annotation: Option<Arc<Annotation>>,
}

impl DeliveryBatch {
    /// Returns the number of messages.
    #[expect(clippy::len_without_is_empty, reason = "there is at least one")]
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Returns an iterator over the messages in the order of the topic.
    #[inline]
    pub fn iter(&self) -> DeliveryRefs<'_> {
        DeliveryRefs { batch: self, part: &self.head, rest: &self.rest, at: 0, seq: self.first }
    }
}

impl<'a> IntoIterator for &'a DeliveryBatch {
    type Item = DeliveryRef<'a>;
    type IntoIter = DeliveryRefs<'a>;

    #[inline]
    fn into_iter(self) -> DeliveryRefs<'a> {
        self.iter()
    }
}

/// An iterator over the messages of a [`DeliveryBatch`].
#[derive(Clone, Debug)]
pub struct DeliveryRefs<'a> {
    batch: &'a DeliveryBatch,
    part: &'a BatchPart,
    rest: &'a [BatchPart],
    at: usize,
    seq: u64,
}

impl<'a> Iterator for DeliveryRefs<'a> {
    type Item = DeliveryRef<'a>;

    #[inline]
    fn next(&mut self) -> Option<DeliveryRef<'a>> {
        if self.at == self.part.block.len() {
            (self.part, self.rest) = self.rest.split_first()?;
            self.at = 0;
        }
        let place = message_at(&self.part.block, self.at)?;
        let payload = self.part.block.get(place.clone())?;
        let seq = self.seq;
        self.at = place.end;
        self.seq = seq + 1;
        Some(DeliveryRef { seq, payload, batch: self.batch, part: self.part })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = (self.batch.first + u64::from(self.batch.count) - self.seq) as usize;
        (left, Some(left))
    }
}

impl ExactSizeIterator for DeliveryRefs<'_> {}

/// A message of a [`DeliveryBatch`], which is read as a slice.
#[derive(Clone, Copy, Debug)]
pub struct DeliveryRef<'a> {
    seq: u64,
    payload: &'a [u8],
    batch: &'a DeliveryBatch,
    part: &'a BatchPart,
}

impl<'a> DeliveryRef<'a> {
    /// Returns the sequence number of the message in its topic, as [`Delivery::seq`] is.
    #[inline]
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Returns how often the message was delivered before, as [`Delivery::redelivered`] is.
    pub fn redelivered(&self) -> u8 {
        self.part.redelivered
    }

    /// Returns the payload.
    #[inline]
    pub fn payload(&self) -> &'a [u8] {
        self.payload
    }

    /// Returns the message with its headers, so that it can be kept, or be
    /// [nacked](crate::Subscription::nack). It shares the buffer of the whole batch.
    pub fn to_delivery(&self) -> Delivery {
        let BatchPart { redelivered, ref block, ref annotation } = *self.part;
        let payload = block.slice_ref(self.payload);
        let annotation = annotation.clone();
        let DeliveryBatch { conn, serial, .. } = *self.batch;
        Delivery { seq: self.seq, redelivered, payload, conn, serial, annotation }
    }
}

impl Deref for DeliveryRef<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.payload
    }
}
