//! Where the topic messages that a joiner is owed begin.
//!
//! Each origin has a *floor*: the highest epoch and number that are known to be old. Nothing up to it is requested or
//! awaited. Replies of members only raise it, so their order does not matter, and a missing entry says nothing.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;

use crate::{message::lists::Watermark, signed::accusation::ShortId, time::Time};

/// How far each origin had come when this node began, and which members it has asked.
#[derive(Debug, Default)]
pub(crate) struct Baseline {
    floors: BTreeMap<ShortId, (u64, u64)>,
    /// The epochs of the members before this node was ready. Earlier starts owe it nothing.
    epochs: BTreeMap<ShortId, u64>,
    pub(crate) requests: BTreeMap<NodeId, Request>,
    pub(crate) join: Join,
    /// Whether the program was told that it gets each message or a gap.
    pub(crate) is_promised: bool,
    /// When this process began.
    pub(crate) started: Time,
    /// A time by which all messages up to the floors were published.
    pub(crate) set_at: Option<Time>,
    /// The epochs of the members whose watermarks were taken.
    pub(crate) informants: BTreeMap<NodeId, u64>,
    /// The floors that are stored, at most. Further origins count as new.
    pub(crate) capacity: usize,
}

/// The wait for the first reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Join {
    /// The node has joined no other one, although others may have found it.
    #[default]
    None,
    /// It knows no member yet.
    Begun,
    Waiting {
        deadline: Time,
        attempts: usize,
    },
    Done,
}

/// The request to one member, with the pages of its reply so far.
#[derive(Debug, Default)]
pub(crate) struct Request {
    sent_at: Time,
    retry_at: Time,
    pub(crate) is_answered: bool,
    pub(crate) topics: Vec<Watermark>,
    /// `None` until the date was sent. Earlier watermarks of rumors are of the present.
    pub(crate) rumors: Option<BTreeMap<ShortId, Watermark>>,
}

/// How long a member may take to reply before it, or another one, is asked again.
pub(crate) const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

impl Baseline {
    /// Creates the baseline of a node that starts a cluster: all messages are owed.
    pub(super) fn new(capacity: usize, now: Time) -> Self {
        Self { capacity, started: now, ..Self::default() }
    }

    pub(crate) fn is_joining(&self) -> bool {
        matches!(self.join, Join::Begun | Join::Waiting { .. })
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.next_due().is_some()
    }

    /// Whether all that was published by now is old, since the program still waits for the join.
    pub(crate) fn owes_nothing(&self) -> bool {
        self.is_joining() && !self.is_promised
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        if let Join::Waiting { deadline, .. } = self.join { Some(deadline) } else { None }
    }

    /// Returns whether a request to a member is due, and notes it. The pauses double.
    pub(crate) fn try_request(&mut self, member: NodeId, now: Time) -> bool {
        let request = self
            .requests
            .entry(member)
            .or_insert_with(|| Request { sent_at: now, ..Request::default() });
        let is_due = request.retry_at <= now;
        if is_due {
            request.retry_at = now + REPLY_TIMEOUT + now.since(request.sent_at);
        }
        is_due
    }

    /// How long a member has owed its reply; `None` if it owes none.
    pub(crate) fn unanswered_for(&self, member: NodeId, now: Time) -> Option<Duration> {
        let request = self.requests.get(&member).filter(|request| !request.is_answered)?;
        Some(now.since(request.sent_at))
    }

    pub(crate) fn expects_reply(&self, now: Time) -> bool {
        self.requests.values().any(|request| !request.is_answered && now < request.retry_at)
    }

    /// Takes a watermark that was true at a time. Returns whether the floor has changed.
    pub(crate) fn raise(&mut self, Watermark { by, epoch, highest }: Watermark, at: Time) -> bool {
        let new = (epoch, highest).max((self.epoch_at_join(by), 0));
        let is_taken = match (self.get(by), new) {
            (None, _) => self.floors.len() < self.capacity,
            // The number 0 may come from a member that has missed an earlier start, so it gives way.
            (Some((earliest, 0)), (epoch, 0)) => epoch < earliest,
            (Some((_, 0)), _) => true,
            (Some(_), (_, 0)) => false,
            (Some(floor), _) => floor < new,
        };
        if is_taken {
            self.floors.insert(by, new);
            self.set_at = self.set_at.max(Some(at));
        }
        is_taken
    }

    pub(crate) fn set_epochs(&mut self, epochs: impl IntoIterator<Item = (ShortId, u64)>) {
        self.epochs = epochs.into_iter().take(self.capacity).collect();
    }

    /// The epoch of a member before this node was ready, or 0.
    pub(super) fn epoch_at_join(&self, by: ShortId) -> u64 {
        self.epochs.get(&by).copied().unwrap_or(0)
    }

    /// The epoch and the number up to which the messages of an origin are not owed.
    pub(crate) fn get(&self, by: ShortId) -> Option<(u64, u64)> {
        self.floors.get(&by).copied()
    }

    /// The part of that which no further reply can take back.
    pub(crate) fn certain(&self, by: ShortId) -> (u64, u64) {
        let floor = self.get(by).filter(|(_, highest)| *highest > 0);
        floor.unwrap_or_default().max((self.epoch_at_join(by), 0))
    }

    /// The first owed number of a start.
    pub(crate) fn promised(&self, by: ShortId, epoch: u64) -> u64 {
        let floor = self.get(by).filter(|(of, _)| *of == epoch);
        floor.map_or(1, |(_, highest)| highest.saturating_add(1))
    }

    pub(super) fn watermarks(&self) -> impl Iterator<Item = Watermark> {
        self.floors.iter().map(|(&by, &(epoch, highest))| Watermark { by, epoch, highest })
    }
}
