//! The payloads of an opened frame, sorted by what they are for.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::{Addr, NodeId};

use crate::{
    ack::{AckUrgency, AnyAck},
    frame::{
        Class, Kind, Lane, MAX_PAYLOADS, Malformed, Payload, PayloadHead, Payloads,
        encoded_payloads::EncodedPayloads, message_batch::MessageBatch, piece::Piece,
    },
};

/// The payloads of an opened frame. Messages stay in the frame, and are only counted.
#[derive(Debug, Default)]
pub(crate) struct OpenedFrame {
    lane: Option<Lane>,
    payloads: Bytes,
    /// The number of payloads.
    pub(crate) count: usize,
    /// The number of messages and requests in each class, and the length of their contents.
    messages: [(usize, usize); 3],
    /// The payloads from the first reply to the last one.
    replies: Range<usize>,
    acks: [Option<AnyAck>; Lane::ALL.len()],
    /// For each lane, when the highest frame of its ack has arrived, in milliseconds of the peer's clock.
    pub(crate) arrivals: [Option<u32>; Lane::ALL.len()],
    pub(crate) has_probe: bool,
    pub(crate) piece: Option<Piece>,
}

impl OpenedFrame {
    /// Reads the payloads of a frame of `lane`, which must have at least one.
    pub(crate) fn read(mut payloads: Bytes, lane: Lane) -> Result<Self, Malformed> {
        let piece = Piece::split_from(&mut payloads, lane)?;
        let mut frame = Self { count: usize::from(piece.is_some()), piece, ..Self::default() };
        let mut rest = &payloads[..];
        while !rest.is_empty() || frame.count == 0 {
            let begin = payloads.len() - rest.len();
            let PayloadHead { class, kind, len } = PayloadHead::read_in(lane, &mut rest)?;
            let (contents, behind) = rest.split_at(len);
            rest = behind;
            frame.count += 1;
            if frame.count > MAX_PAYLOADS {
                return Err(Malformed::Crowded);
            }
            match kind {
                Kind::Message => {
                    let more = skip_equal(&mut rest, class, len, MAX_PAYLOADS - frame.count);
                    frame.count += more;
                    frame.count_messages(class, 1 + more, len);
                }
                Kind::Request(_) => frame.count_messages(class, 1, len),
                Kind::Reply(_) => {
                    let first = if frame.replies.is_empty() { begin } else { frame.replies.start };
                    frame.replies = first..payloads.len() - rest.len();
                }
                Kind::Echo => frame.add_ack(contents)?,
                Kind::Probe => frame.has_probe = true,
                Kind::Confirm => (),
            }
        }
        Ok(Self { lane: Some(lane), payloads, ..frame })
    }

    fn count_messages(&mut self, class: Class, count: usize, len: usize) {
        let (messages, bytes) = &mut self.messages[class as usize];
        *messages += count;
        *bytes += count * len;
    }

    /// Adds an ack. There is at most one for each lane, since each costs a search through all
    /// unacked frames.
    fn add_ack(&mut self, contents: &[u8]) -> Result<(), Malformed> {
        let (ack, arrival) = AnyAck::parse(contents)?;
        self.arrivals[ack.lane() as usize] = arrival;
        let free = self.acks.iter_mut().find(|place| place.is_none());
        *free.ok_or(Malformed::Crowded)? = Some(ack);
        Ok(())
    }

    pub(crate) fn acks(&self) -> impl Iterator<Item = &AnyAck> {
        self.acks.iter().flatten()
    }

    /// Whether there is any message, request or reply.
    pub(crate) fn has_messages(&self) -> bool {
        !self.replies.is_empty() || self.messages.iter().any(|(count, _)| *count > 0)
    }

    /// Whether its sender has more under way. It asks for the ack of messages only if its window fills.
    pub(crate) fn has_backlog(&self) -> bool {
        self.piece.is_some() || (self.has_probe && self.has_messages())
    }

    /// Returns how urgently the frame has to be acked. Where a probe and its reply are a frame each, the
    /// reply causes no third frame.
    pub(crate) fn ack_urgency(&self, is_lossy: bool) -> AckUrgency {
        let has_ack = self.lane == Some(Lane::Urgent) && self.acks().next().is_some();
        match self.has_messages() {
            _ if self.has_probe || self.piece.is_some() => AckUrgency::Now,
            true if has_ack && is_lossy => AckUrgency::No,
            true if has_ack => AckUrgency::Late,
            true => AckUrgency::Soon,
            false => AckUrgency::No,
        }
    }

    /// Removes and returns the messages, requests and replies that are longer than `max`.
    pub(crate) fn remove_longer(&mut self, max: usize) -> Vec<Payload> {
        let Some(lane) = self.lane.filter(|_| self.payloads.len() > max) else { return Vec::new() };
        let all = || Payloads::of(self.payloads.clone(), 0, lane).flatten();
        let is_too_long = |payload: &Payload| payload.is_message() && payload.bytes.len() > max;
        let removed: Vec<_> = all().filter(is_too_long).collect();
        if !removed.is_empty() {
            let kept: Vec<_> = all().filter(|payload| !is_too_long(payload)).collect();
            let kept = EncodedPayloads::of(kept.iter()).into_frame(&[]).finish(&[]);
            // It is an error only that nothing is left.
            *self = Self::read(kept, lane).unwrap_or_default();
        }
        removed
    }

    /// Returns the replies, each with the id of its request.
    pub(crate) fn replies(&self) -> impl Iterator<Item = (u64, Bytes)> {
        let mut rest = &self.payloads[self.replies.clone()];
        let payloads = std::iter::from_fn(move || {
            let head = PayloadHead::read(&mut rest).ok()?;
            Some((head.kind, rest.split_off(..head.len)?))
        });
        payloads.filter_map(|(kind, contents)| match kind {
            Kind::Reply(id) => Some((id, self.payloads.slice_ref(contents))),
            _ => None,
        })
    }

    /// Returns the messages and requests of each class.
    pub(crate) fn batches(
        self,
        from: NodeId,
        via: &Arc<Addr>,
    ) -> impl Iterator<Item = (Class, MessageBatch)> {
        let classes = [Class::Control, Class::Gossip, Class::Bulk].into_iter().zip(self.messages);
        let classes = classes.filter(|(_, (count, _))| *count > 0);
        classes.map(move |(class, (count, bytes))| {
            let payloads = self.payloads.clone();
            (class, MessageBatch::new(from, via.clone(), class, payloads, count, bytes))
        })
    }
}

/// Removes the messages from the beginning of `rest` that have this class and length, at most `max`.
/// Returns their number.
fn skip_equal(rest: &mut &[u8], class: Class, len: usize, max: usize) -> usize {
    let head = PayloadHead::of_message(class, len);
    let mut count = 0;
    while count < max
        && rest.first_chunk() == Some(&head)
        && let Some(behind) = rest.get(head.len() + len..)
    {
        *rest = behind;
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ack::Ack, frame::encoded_payloads::EncodedPayloads};

    #[test]
    fn an_ack_does_not_cause_another_ack_at_once() {
        let ack = Ack { lane: Lane::Urgent, highest: 1, seen: 0 }.encode();
        let check = |lane: Lane, kinds: &[Kind], is_lossy, expected| {
            let mut payloads = EncodedPayloads::default();
            for kind in kinds {
                let contents = if *kind == Kind::Echo { &ack[..] } else { &[] };
                payloads.push(lane.classes()[0], *kind, contents);
            }
            let frame = OpenedFrame::read(payloads.into_frame(&[]).finish(&[]), lane).unwrap();
            assert_eq!(frame.ack_urgency(is_lossy), expected, "{lane:?} {kinds:?}");
        };
        for is_lossy in [false, true] {
            let late = if is_lossy { AckUrgency::No } else { AckUrgency::Late };
            check(Lane::Urgent, &[Kind::Message, Kind::Echo], is_lossy, late);
            check(Lane::Urgent, &[Kind::Message], is_lossy, AckUrgency::Soon);
            check(Lane::Bulk, &[Kind::Reply(1), Kind::Echo], is_lossy, AckUrgency::Soon);
            check(Lane::Urgent, &[Kind::Echo], is_lossy, AckUrgency::No);
            check(
                Lane::Urgent,
                &[Kind::Message, Kind::Echo, Kind::Probe],
                is_lossy,
                AckUrgency::Now,
            );
        }
    }
}
