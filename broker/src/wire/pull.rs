//! The frames with which a consumer of a queue pulls its messages, and keeps them.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{
    Malformed, NONCE, Welcome,
    client_frame::{KIND, named, put_runs, runs},
    cursor::{end, name},
    features,
};

/// A consumer reports what its program has taken, and asks for more.
///
/// Both numbers count the messages of the subscription in the order in which they were sent,
/// without those that were returned.
// Complete: the layout of a frame does not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pull<'a> {
    /// The queue.
    pub topic: &'a str,
    /// What the consumer does.
    pub state: PullState,
    /// How many messages the program has taken.
    pub taken: u64,
    /// How many messages the broker may send in all.
    pub limit: u64,
    /// Whether the broker may exceed the limit while no other consumer has asked for a message.
    pub wants_spare: bool,
}

/// What a consumer does when it sends a [`Pull`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PullState {
    /// Its program has not asked for a message since it took the last one.
    Working,
    /// Its program has asked for a message, and there was none.
    Waiting,
    /// It returns all messages that its program has not taken, and drops those that arrive before
    /// the next [`PullStart`].
    Returning,
}

/// The broker has no message in flight to a consumer, and waits for its [`Pull`].
// Complete: the layout of a frame does not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullStart<'a> {
    /// The queue.
    pub topic: &'a str,
    /// How long a silent consumer may hold messages that its program has not taken, in
    /// milliseconds.
    pub hold_ms: u32,
}

/// The broker wants the messages back that it has sent beyond the limit of a [`Pull`].
// Complete: the layout of a frame does not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recall<'a> {
    /// The queue.
    pub topic: &'a str,
}

/// A consumer's program is still working on messages, so their ack timeout starts again.
// Complete: the layout of a frame does not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InProgress<'a> {
    /// The queue.
    pub topic: &'a str,
    /// The messages, as in a [`Settle`](super::ClientFrame::Settle).
    pub runs: Vec<(u64, u32)>,
}

impl<'a> Pull<'a> {
    /// Returns whether a frame from a client is of this kind.
    pub(crate) fn is_kind_of(frame: &[u8]) -> bool {
        frame.first() == Some(&PULL)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(frame: &'a Bytes) -> Result<Self, Malformed> {
        let rest = &mut after_kind(frame, PULL)?;
        let topic = name(frame, rest)?;
        let bits = rest.try_get_u8()?;
        let wants_spare = bits & WANTS_SPARE != 0;
        let state = match bits & !WANTS_SPARE {
            0 => PullState::Working,
            1 => PullState::Waiting,
            2 => PullState::Returning,
            value => return Err(Malformed::Value { what: "the state of a Pull", value }),
        };
        let taken = rest.try_get_u64()?;
        let limit = rest.try_get_u64()?;
        end(Self { topic, state, taken, limit, wants_spare }, rest)
    }

    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::with_capacity(PULL_LEN + self.topic.len());
        named(PULL, self.topic, &mut into);
        into.put_u8(self.state as u8 | if self.wants_spare { WANTS_SPARE } else { 0 });
        into.put_u64(self.taken);
        into.put_u64(self.limit);
        into.freeze()
    }
}

impl Welcome {
    /// Promises in a nonce that a client can join second deliveries without joining last ones.
    pub(crate) fn allow_rejoin(nonce: &mut [u8; NONCE]) {
        features::add(nonce, REJOIN_FEATURE);
    }

    pub(crate) fn allows_rejoin(&self) -> bool {
        features::of(&self.nonce) & REJOIN_FEATURE != 0
    }
}

impl<'a> PullStart<'a> {
    /// Returns whether a frame from a broker is of this kind.
    pub(crate) fn is_kind_of(frame: &[u8]) -> bool {
        frame.first() == Some(&PULL_START)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(frame: &'a Bytes) -> Result<Self, Malformed> {
        let rest = &mut after_kind(frame, PULL_START)?;
        end(Self { topic: name(frame, rest)?, hold_ms: rest.try_get_u32()? }, rest)
    }

    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::new();
        named(PULL_START, self.topic, &mut into);
        into.put_u32(self.hold_ms);
        into.freeze()
    }
}

impl<'a> Recall<'a> {
    /// Returns whether a frame from a broker is of this kind.
    pub(crate) fn is_kind_of(frame: &[u8]) -> bool {
        frame.first() == Some(&RECALL)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(frame: &'a Bytes) -> Result<Self, Malformed> {
        let rest = &mut after_kind(frame, RECALL)?;
        end(Self { topic: name(frame, rest)? }, rest)
    }

    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::new();
        named(RECALL, self.topic, &mut into);
        into.freeze()
    }
}

impl<'a> InProgress<'a> {
    /// Says in the nonce of a Welcome that the broker accepts this frame. Clients of version 0.12 wait for that.
    pub(crate) fn offer(nonce: &mut [u8; NONCE]) {
        features::add(nonce, IN_PROGRESS_FEATURE);
    }

    /// Returns whether a frame from a client is of this kind.
    pub(crate) fn is_kind_of(frame: &[u8]) -> bool {
        frame.first() == Some(&IN_PROGRESS)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(frame: &'a Bytes) -> Result<Self, Malformed> {
        let rest = &mut after_kind(frame, IN_PROGRESS)?;
        end(Self { topic: name(frame, rest)?, runs: runs(rest)? }, rest)
    }

    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::new();
        named(IN_PROGRESS, self.topic, &mut into);
        put_runs(&self.runs, &mut into);
        into.freeze()
    }
}

/// Checks the kind of a frame, and returns its fields.
fn after_kind(frame: &Bytes, kind: u8) -> Result<Bytes, Malformed> {
    let mut rest = frame.clone();
    let value = rest.try_get_u8()?;
    if value == kind { Ok(rest) } else { Err(Malformed::Value { what: KIND, value }) }
}

const PULL: u8 = 0x09;
const IN_PROGRESS: u8 = 0x0a;
const PULL_START: u8 = 0x8b;
const RECALL: u8 = 0x8c;
/// A bit in the features of a Welcome.
const IN_PROGRESS_FEATURE: u8 = 1;
const REJOIN_FEATURE: u8 = 2;
/// A bit in the state of a Pull.
const WANTS_SPARE: u8 = 0x80;
/// The length of a Pull without its topic.
const PULL_LEN: usize = 19;
