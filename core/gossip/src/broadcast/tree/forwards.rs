//! The forwards that are not acked yet, and the forwarders that have failed to ack one.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::tree::{copies::MIN_LONG_FORWARD, zones::Scope},
    config::Config,
    signed::batch::{Batch, BatchId},
    time::Time,
};

/// The forwards of this node that wait for an ack.
#[derive(Debug)]
pub(crate) struct Forwards {
    unacked: BTreeMap<u32, Unacked>,
    due: BTreeSet<(Time, u32)>,
    last_token: u32,
    /// The members whose ack is overdue. They get no range until they have acked again.
    silent: BTreeSet<NodeId>,
    /// The smoothed time until an ack.
    round_trip: Duration,
    min_timeout: Duration,
    max_timeout: Duration,
    /// Until when members without a range are asked for acks, too.
    lossy_until: Time,
}

/// A batch that was sent to a member.
#[derive(Clone, Debug)]
pub(crate) struct Forward {
    pub(crate) to: NodeId,
    pub(crate) batch: Batch,
    pub(crate) scope: Scope,
    /// The distance up to which the member is to pass it on.
    pub(crate) reach: u64,
    /// How many members before it were passed over for that range.
    pub(crate) skipped: usize,
}

#[derive(Debug)]
struct Unacked {
    forward: Forward,
    sent: Time,
    deadline: Time,
    timeouts: u32,
    /// Whether it was still under way at its last deadline, or may be until the first one.
    was_late: bool,
}

/// How often the ack of a forward may be overdue before the member is left to repair.
pub(crate) const MAX_TIMEOUTS: u32 = 7;
/// The bit of a token that marks a retransmission, whose ack says nothing about the round trip.
const REPEATED: u32 = 1;
/// Forwards that wait for an ack, at most. Further ones ask for none, and are counted.
const MAX_UNACKED: usize = 8192;
/// How long the network counts as lossy after a probe without an ack, of this node or of one that it helps.
const LOSS_TIMEOUT: Duration = Duration::from_secs(30);

impl Forwards {
    pub(crate) fn new(config: &Config) -> Self {
        let min_timeout = (config.probe_timeout / 5).max(Duration::from_millis(1));
        Self {
            unacked: BTreeMap::new(),
            due: BTreeSet::new(),
            last_token: 0,
            silent: BTreeSet::new(),
            round_trip: Duration::ZERO,
            min_timeout,
            max_timeout: config.probe_interval.max(min_timeout),
            lossy_until: Time::default(),
        }
    }

    /// How long an ack may take.
    pub(crate) fn timeout(&self) -> Duration {
        self.round_trip.saturating_mul(3).clamp(self.min_timeout, self.max_timeout)
    }

    /// When to look again at what is merely late. All of it shares these times, or a full uplink would wake the
    /// node for each member that has the missing messages.
    pub(crate) fn next_check(&self, now: Time) -> Time {
        let past = now.0.as_nanos() % self.min_timeout.as_nanos();
        now + (self.min_timeout - Duration::from_nanos(past as u64))
    }

    /// Notes that a packet may have been lost. Three of four members pass nothing on, so their acks
    /// are only worth their bytes on a network that loses packets.
    pub(crate) fn note_loss(&mut self, now: Time) {
        self.lossy_until = now + LOSS_TIMEOUT;
    }

    pub(crate) fn is_lossy(&self, now: Time) -> bool {
        now < self.lossy_until
    }

    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.silent.contains(&node)
    }

    /// Forgets the silent members that are none any more.
    pub(crate) fn retain_silent(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.silent.retain(|node| is_member(*node));
    }

    /// Waits for the ack of a forward over a conn with this round trip. Returns its token; `None` if too many wait.
    pub(crate) fn track(
        &mut self,
        forward: Forward,
        round_trip: Duration,
        now: Time,
    ) -> Option<u32> {
        if self.unacked.len() >= MAX_UNACKED {
            return None;
        }
        let token = self.next_token();
        // Few forwards are acked, so their average may know nothing of this path.
        let deadline = now + self.timeout().max(round_trip.saturating_mul(2).min(self.max_timeout));
        self.due.insert((deadline, token));
        // A long batch may need a second window, and so arrive just at this deadline.
        let was_late = !round_trip.is_zero() && forward.batch.whole.len() >= MIN_LONG_FORWARD;
        let unacked = Unacked { forward, sent: now, deadline, timeouts: 0, was_late };
        self.unacked.insert(token, unacked);
        Some(token)
    }

    /// Returns a token that no forward has. Unless it is tracked, nothing follows if its ack is missing.
    pub(crate) fn next_token(&mut self) -> u32 {
        self.last_token = self.last_token.checked_add(2).unwrap_or(2);
        self.last_token
    }

    pub(crate) fn ack(&mut self, from: NodeId, token: u32, now: Time) {
        self.silent.remove(&from);
        let is_repeated = token & REPEATED != 0;
        let token = token & !REPEATED;
        let Some(unacked) = self.unacked.get(&token).filter(|it| it.forward.to == from) else {
            return;
        };
        if !is_repeated {
            let sample = now.since(unacked.sent).min(self.max_timeout);
            self.round_trip = self.round_trip - self.round_trip / 8 + sample / 8;
        }
        self.due.remove(&(unacked.deadline, token));
        self.unacked.remove(&token);
    }

    /// The forwards of a batch whose ack is not overdue.
    pub(crate) fn awaited(&self, id: BatchId) -> impl Iterator<Item = &Forward> {
        let awaited = self.unacked.values().filter(|unacked| unacked.timeouts == 0);
        awaited.map(|unacked| &unacked.forward).filter(move |forward| forward.batch.id == id)
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.first().map(|(deadline, _)| *deadline)
    }

    /// Returns the forward that [`take_overdue`](Self::take_overdue) would, when it was sent, and whether it was
    /// postponed as late.
    pub(crate) fn first_overdue(&self, now: Time) -> Option<(&Forward, Time, bool)> {
        let (_, token) = self.due.first().filter(|(deadline, _)| *deadline <= now)?;
        self.unacked.get(token).map(|unacked| (&unacked.forward, unacked.sent, unacked.was_late))
    }

    /// Gives that forward another timeout, without holding it against its member.
    pub(crate) fn postpone_first(&mut self, is_late: bool, now: Time) {
        let deadline = now + self.timeout();
        if let Some((_, token)) = self.due.pop_first()
            && let Some(unacked) = self.unacked.get_mut(&token)
        {
            unacked.deadline = deadline;
            unacked.was_late = is_late;
            self.due.insert((deadline, token));
        }
    }

    /// Returns a forward whose ack is overdue, with the token to send it again, and how often that has happened.
    pub(crate) fn take_overdue(&mut self, now: Time) -> Option<(Forward, u32, u32)> {
        self.next_due().filter(|deadline| *deadline <= now)?;
        let (_, token) = self.due.pop_first()?;
        let mut unacked = self.unacked.remove(&token)?;
        unacked.timeouts += 1;
        unacked.deadline = now + self.timeout();
        self.silent.insert(unacked.forward.to);
        let overdue = (unacked.forward.clone(), token | REPEATED, unacked.timeouts);
        if unacked.timeouts < MAX_TIMEOUTS {
            self.due.insert((unacked.deadline, token));
            self.unacked.insert(token, unacked);
        }
        Some(overdue)
    }
}
