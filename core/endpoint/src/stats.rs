//! The counters of an endpoint. Every message and frame that is sent, dropped or refused is
//! counted.

use rumormill_pool::{TransportSnapshot, internal::TransportStats};
use rumormill_transport_api::Counter;

use crate::frame::Class;

/// The live counters of an endpoint; [`Snapshot`] is their copy.
#[derive(Debug, Default)]
pub(crate) struct EndpointCounters {
    sent: [Counter; CLASSES],
    carried: [Counter; CLASSES],
    /// Messages that were counted as `carried`, but have to be sent again or are uncertain.
    recalled: [Counter; CLASSES],
    /// Messages that may or may not have arrived.
    uncertain: [Counter; CLASSES],
    dropped: [[Counter; DROPS.len()]; CLASSES],
    delivered: [Counter; CLASSES],
    overflowed: [Counter; CLASSES],
    refused: [Counter; REFUSALS.len()],
    /// Received messages that pass no inbox: replies, and those of named protocols.
    pub(crate) dispatched: Counter,
    pub(crate) repeated: Counter,
    pub(crate) links: LinkCounters,
    pub(crate) transports: TransportStats,
}

/// The live counters of conns; [`LinksSnapshot`] is their copy.
#[derive(Debug, Default)]
pub(crate) struct LinkCounters {
    pub(crate) dialled: Counter,
    pub(crate) accepted: Counter,
    pub(crate) verified: Counter,
    pub(crate) ended: Counter,
    pub(crate) failed_dials: Counter,
    pub(crate) retries: Counter,
}

/// Why a message that was accepted for sending never left this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Dropped {
    /// The endpoint was closed before the message was sent.
    Closed,
    /// Other messages have displaced it, or it is a request whose caller has stopped waiting.
    Displaced,
    /// Its peer was removed.
    Forgotten,
    /// The message is too long for the conn.
    TooLarge,
    /// No route leads to the peer.
    Unreachable,
}

/// Why a received frame or conn was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Rejected {
    /// It is from another cluster.
    Cluster,
    /// Its source or conn has reached a limit of conns or of forged frames, or there is no room for
    /// another peer. It was not examined.
    Crowded,
    /// The sender is not admitted.
    Denied,
    /// It is not for this node in this session, or its sender is unknown.
    Elsewhere,
    /// The signature does not verify.
    Forged,
    /// It cannot be read.
    Malformed,
    /// It claims to be from this node itself, or is from a client with the key of a live member.
    Myself,
    /// It is older than the replay window.
    Old,
    /// It was opened before.
    Replayed,
    /// It came when something else was expected, or its conn has sent too much before it was
    /// authenticated.
    Unexpected,
    /// The transport has authenticated the peer as another node.
    Unproven,
    /// It is neither signed nor encrypted as this conn requires, or its sender cannot encrypt.
    Unsigned,
}

/// A copy of all counters.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot {
    /// The counters of each class, in the order of [`Class`].
    pub classes: [ClassSnapshot; CLASSES],
    /// The refused frames and handshake messages, by reason.
    pub rejected: Vec<(Rejected, u64)>,
    /// Requests that were sent again.
    pub repeated: u64,
    /// The counters of conns.
    pub links: LinksSnapshot,
    /// The counters of each transport of the registry, ordered by scheme.
    pub transports: Vec<TransportSnapshot>,
}

/// The counters of the messages of one class.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClassSnapshot {
    /// Messages that were accepted for sending.
    pub sent: u64,
    /// Messages that a transport has accepted, without the uncertain ones.
    pub carried: u64,
    /// Messages that may or may not have arrived: their conn died while a transport was sending
    /// them, or the peer has acked only later ones.
    pub uncertain: u64,
    /// Messages that never left this node, by reason.
    pub dropped: Vec<(Dropped, u64)>,
    /// Received messages that were put into an inbox.
    pub delivered: u64,
    /// Received messages that the application did not take: they were displaced, found no room
    /// before their conn ended, or were requests that their callers had cancelled.
    pub overflowed: u64,
}

/// The counters of conns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinksSnapshot {
    /// Conns that this node has dialled successfully.
    pub dialled: u64,
    /// Conns that this node has accepted.
    pub accepted: u64,
    /// Dialled or accepted conns whose peer was authenticated.
    pub verified: u64,
    /// Dialled or accepted conns that have ended.
    pub ended: u64,
    /// Dials that failed.
    pub failed_dials: u64,
    /// Dials that were a second or later attempt.
    pub retries: u64,
}

const CLASSES: usize = 3;
const DROPS: [Dropped; 5] = [
    Dropped::Closed,
    Dropped::Displaced,
    Dropped::Forgotten,
    Dropped::TooLarge,
    Dropped::Unreachable,
];
const REFUSALS: [Rejected; 12] = [
    Rejected::Cluster,
    Rejected::Crowded,
    Rejected::Denied,
    Rejected::Elsewhere,
    Rejected::Forged,
    Rejected::Malformed,
    Rejected::Myself,
    Rejected::Old,
    Rejected::Replayed,
    Rejected::Unexpected,
    Rejected::Unproven,
    Rejected::Unsigned,
];

impl EndpointCounters {
    /// Creates the counters of an endpoint with transports of these schemes.
    pub(crate) fn of<'a>(schemes: impl Iterator<Item = &'a str>) -> Self {
        Self { transports: TransportStats::of(schemes), ..Self::default() }
    }

    pub(crate) fn sent(&self, class: Class, count: u64) {
        self.sent[class as usize].add(count);
    }

    /// Counts messages of each class that a transport has accepted.
    pub(crate) fn carried(&self, messages: [u32; CLASSES]) {
        add_each(&self.carried, messages);
    }

    /// Counts messages of each class that a transport had accepted, and that are sent again.
    pub(crate) fn recalled(&self, messages: [u32; CLASSES]) {
        add_each(&self.recalled, messages);
    }

    /// Counts messages of each class that a transport may have accepted in part.
    pub(crate) fn uncertain(&self, messages: [u32; CLASSES]) {
        add_each(&self.uncertain, messages);
    }

    /// Counts messages of each class that a transport had accepted, and that have not arrived as
    /// far as is known.
    pub(crate) fn lost(&self, messages: [u32; CLASSES]) {
        self.recalled(messages);
        self.uncertain(messages);
    }

    pub(crate) fn dropped(&self, class: Class, why: Dropped, count: u64) {
        self.dropped[class as usize][why as usize].add(count);
    }

    pub(crate) fn delivered(&self, class: Class, count: u64) {
        self.delivered[class as usize].add(count);
    }

    pub(crate) fn overflowed(&self, class: Class, count: u64) {
        self.overflowed[class as usize].add(count);
    }

    pub(crate) fn rejected(&self, why: Rejected) {
        self.refused[why as usize].add(1);
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot {
            classes: std::array::from_fn(|class| self.class(class)),
            rejected: counted(&REFUSALS, &self.refused),
            repeated: self.repeated.get(),
            links: LinksSnapshot {
                dialled: self.links.dialled.get(),
                accepted: self.links.accepted.get(),
                verified: self.links.verified.get(),
                ended: self.links.ended.get(),
                failed_dials: self.links.failed_dials.get(),
                retries: self.links.retries.get(),
            },
            transports: self.transports.snapshot(),
        }
    }

    fn class(&self, class: usize) -> ClassSnapshot {
        ClassSnapshot {
            // `dropped` is read first and `sent` last, so that the parts never exceed the sum.
            dropped: counted(&DROPS, &self.dropped[class]),
            carried: self.carried[class].get().saturating_sub(self.recalled[class].get()),
            uncertain: self.uncertain[class].get(),
            delivered: self.delivered[class].get(),
            overflowed: self.overflowed[class].get(),
            sent: self.sent[class].get(),
        }
    }
}

impl Snapshot {
    /// Returns the counters of the messages of `class`.
    pub fn class(&self, class: Class) -> &ClassSnapshot {
        &self.classes[class as usize]
    }

    /// Returns the counters of the transport with this scheme, if there is one.
    pub fn transport(&self, scheme: &str) -> Option<&TransportSnapshot> {
        self.transports.iter().find(|transport| *transport.scheme == *scheme)
    }

    /// Returns how many frames or conns were refused for this reason.
    pub fn rejected(&self, why: Rejected) -> u64 {
        self.rejected.iter().filter(|(reason, _)| *reason == why).map(|(_, count)| count).sum()
    }
}

impl ClassSnapshot {
    /// Returns how many messages were dropped for this reason.
    pub fn dropped(&self, why: Dropped) -> u64 {
        self.dropped.iter().filter(|(reason, _)| *reason == why).map(|(_, count)| count).sum()
    }

    /// Returns how many accepted messages have no outcome yet.
    pub fn in_flight(&self) -> u64 {
        let dropped: u64 = self.dropped.iter().map(|(_, count)| count).sum();
        self.sent.saturating_sub(self.carried + self.uncertain + dropped)
    }
}

fn counted<T: Copy>(reasons: &[T], counts: &[Counter]) -> Vec<(T, u64)> {
    reasons.iter().copied().zip(counts.iter().map(Counter::get)).collect()
}

fn add_each(counters: &[Counter; CLASSES], messages: [u32; CLASSES]) {
    for (counter, count) in counters.iter().zip(messages) {
        if count > 0 {
            counter.add(u64::from(count));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_listed_in_enum_order() {
        assert!(DROPS.iter().enumerate().all(|(index, why)| *why as usize == index));
        assert!(REFUSALS.iter().enumerate().all(|(index, why)| *why as usize == index));
    }

    #[test]
    fn every_sent_message_is_accounted_for() {
        let counters = EndpointCounters::default();
        counters.sent(Class::Gossip, 10);
        counters.carried([0, 5, 0]);
        counters.lost([0, 1, 0]);
        counters.recalled([0, 1, 0]);
        counters.dropped(Class::Gossip, Dropped::Unreachable, 2);
        let snapshot = counters.snapshot();
        assert_eq!(snapshot.class(Class::Gossip).in_flight(), 4);
        assert_eq!(snapshot.class(Class::Gossip).dropped(Dropped::Unreachable), 2);
        assert_eq!(
            snapshot.class(Class::Bulk),
            &ClassSnapshot { dropped: counted(&DROPS, &counters.dropped[2]), ..Default::default() }
        );
    }
}
