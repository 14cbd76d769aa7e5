//! A message between two hosts.

use bytes::Bytes;
use rumormill_gossip::Time;

/// A message on its way. The earliest arrival orders first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InFlightMessage {
    pub(super) arrives: Time,
    /// The order of sending.
    pub(super) number: u64,
    pub(super) to: usize,
    pub(super) from: usize,
    pub(super) is_packet: bool,
    /// The number of messages that led to it, each in reply to the one before.
    pub(super) depth: usize,
    pub(super) bytes: Bytes,
}
