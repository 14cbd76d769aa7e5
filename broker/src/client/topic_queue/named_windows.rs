//! Keeps the messages that name their topics within what the broker parks for each topic.
//!
//! Credit would need a count for each topic that was ever named, and each reply names a new one.
//! But all of these messages have receipts, which show what the broker may still have parked.

use std::collections::{BTreeMap, VecDeque};

use super::Pending;
use crate::wire::MAX_RECEIPT_WINDOWS;

/// The topics with named messages that the broker has neither accepted nor refused.
#[derive(Debug, Default)]
pub(super) struct NamedWindows {
    /// By the [key](topic_key) of their topic.
    windows: BTreeMap<u64, Window>,
    /// The receipts that are missing, each with its key and its bytes. They do not expire, since the
    /// broker keeps a parked message for as long as its conn.
    sent: VecDeque<(u64, u64, u64)>,
}

#[derive(Debug, Default)]
struct Window {
    /// The bytes that were sent, or are about to be.
    used: u64,
    /// The messages that wait for room. The client's buffer bounds them.
    held: VecDeque<Pending>,
}

impl NamedWindows {
    /// Returns the message if it may be sent, and holds it otherwise.
    pub(super) fn admit(&mut self, message: Pending, publish_window: u64) -> Option<Pending> {
        let window = self.windows.entry(key_of(&message)).or_default();
        if window.held.is_empty() && window.has_room(publish_window) {
            window.used += len_of(&message);
            return Some(message);
        }
        window.held.push_back(message);
        None
    }

    pub(super) fn is_full(&self, key: u64, publish_window: u64) -> bool {
        self.windows.get(&key).is_some_and(|window| !window.has_room(publish_window))
    }

    pub(super) fn is_holding(&self) -> bool {
        self.windows.values().any(|window| !window.held.is_empty())
    }

    pub(super) fn on_sent(&mut self, receipt: u64, message: &Pending) {
        self.sent.push_back((receipt, key_of(message), len_of(message)));
    }

    /// Handles a receipt or a refusal, and moves the messages that may follow to `into`.
    pub(super) fn on_reply(
        &mut self,
        receipt: u64,
        publish_window: u64,
        into: &mut VecDeque<Pending>,
    ) {
        let at = self.sent.iter().position(|(sent, ..)| *sent == receipt);
        if let Some((_, key, len)) = at.and_then(|at| self.sent.remove(at)) {
            self.release(key, len, publish_window, into);
        }
    }

    /// Does the same for a message that was admitted and cannot be sent.
    pub(super) fn on_dropped(
        &mut self,
        message: &Pending,
        publish_window: u64,
        into: &mut VecDeque<Pending>,
    ) {
        self.release(key_of(message), len_of(message), publish_window, into);
    }

    /// Forgets the windows of a lost conn, and moves all held messages to `into`.
    pub(super) fn reset(&mut self, into: &mut VecDeque<Pending>) {
        into.extend(std::mem::take(self).windows.into_values().flat_map(|window| window.held));
    }

    fn release(&mut self, key: u64, len: u64, publish_window: u64, into: &mut VecDeque<Pending>) {
        let window = self.windows.get_mut(&key).expect("invariant: the message was admitted");
        window.used -= len;
        while window.has_room(publish_window)
            && let Some(message) = window.held.pop_front()
        {
            window.used += len_of(&message);
            into.push_back(message);
        }
        if window.used == 0 {
            self.windows.remove(&key);
        }
    }
}

impl Window {
    /// The broker parks a block while any of these windows is left, even if the block is longer.
    fn has_room(&self, publish_window: u64) -> bool {
        self.used < publish_window.max(1) * MAX_RECEIPT_WINDOWS
    }
}

/// Returns the FNV-1a hash of a message's topic, which costs less than a copy of its name. Topics
/// with the same hash would only share a window.
pub(in crate::client) fn topic_key(name: &str) -> u64 {
    // The topic for replies follows a space.
    let topic = name.bytes().take_while(|byte| *byte != b' ');
    topic.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}

fn key_of(message: &Pending) -> u64 {
    topic_key(message.name.as_deref().unwrap_or(""))
}

fn len_of(message: &Pending) -> u64 {
    message.block.bytes().len() as u64
}
