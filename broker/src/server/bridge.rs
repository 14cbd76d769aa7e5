//! What a broker needs of the way to a remote one, whatever the protocol between them.

use std::sync::Arc;

use super::{
    identity::Identity,
    sink::{DirectMessage, Forwarded},
};
use crate::wire::Block;

/// The way to a remote broker. Its methods may be called under any lock of the broker.
pub(crate) trait Bridge: Send + Sync {
    /// Returns what it proves to topics that restrict access.
    fn identity(&self) -> &Identity;

    /// Notes that the local subscribers of a name may have changed, or with `None` those of all names.
    fn on_interest(&self, name: Option<&str>);

    /// Returns the remote subscribers of a topic, or `None` if there are none.
    fn receivers(&self, topic: &str) -> Option<Receivers>;

    /// Queues copies of messages for the remote plain subscribers, and for these groups. Returns `None` if
    /// they were dropped.
    fn forward(&self, topic: &str, groups: &[Arc<str>], messages: Outgoing<'_>) -> Forwarded;
}

/// The remote subscribers of a topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Receivers {
    /// Whether there are any outside of groups.
    pub(crate) has_plain: bool,
    /// Each name once.
    pub(crate) groups: Vec<Arc<str>>,
}

/// Messages of one topic.
#[derive(Clone, Copy)]
pub(crate) enum Outgoing<'a> {
    Block(&'a Block),
    Direct(&'a [DirectMessage<'a>]),
}
