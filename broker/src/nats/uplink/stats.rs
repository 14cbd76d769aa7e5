//! The state and the counters of an uplink.

use rumormill_transport_api::Addr;

/// The state of an uplink, and its counters since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UplinkStats {
    /// The hub to which the broker is attached now, if any.
    pub hub: Option<Addr>,
    /// The version of nats-server at the last hub.
    pub hub_version: Option<String>,
    /// Why the broker is not attached, and what to do about it.
    pub problem: Option<String>,
    /// How often the broker has attached to a hub.
    pub attachments: u64,
    /// Attempts that have failed, and conns that were lost.
    pub failures: u64,
    /// The subjects and queue groups for which the last hub has subscribers.
    pub subscriptions: usize,
    /// Messages that were written to a hub.
    pub sent: u64,
    /// Messages that have come from a hub.
    pub received: u64,
    /// Bytes of messages that wait for the hub.
    pub waiting: usize,
    /// Messages that could not cross.
    pub dropped: UplinkDropped,
}

/// Messages that had a subscriber on the other side of an uplink and could not cross, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UplinkDropped {
    /// The hub was away, or its conn was lost before they were written. It may have got some of the latter.
    pub away: u64,
    /// The hub read too slowly, or the broker's memory was full.
    pub slow: u64,
    /// They were longer than `max_payload` of the hub.
    pub too_large: u64,
    /// The permissions of the hub do not let the broker publish them.
    pub denied: u64,
    /// They came from the hub, and their topic is missing, has refused them, or is not imported.
    pub refused: u64,
}

impl UplinkDropped {
    /// Returns the name of each reason with its count.
    pub fn by_reason(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let Self { away, slow, too_large, denied, refused } = *self;
        let names = ["away", "slow", "too_large", "denied", "refused"];
        names.into_iter().zip([away, slow, too_large, denied, refused])
    }
}
