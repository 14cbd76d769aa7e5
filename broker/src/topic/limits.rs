//! Limits for queues and fetches.

/// A number of messages, and their bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Capacity {
    pub(super) messages: u64,
    pub(super) bytes: u64,
}

impl Capacity {
    /// Returns what is left if `messages` and `bytes` are used. If one of them exceeds its limit,
    /// nothing is left, not even for empty messages.
    pub(super) fn remaining(self, messages: u64, bytes: u64) -> Self {
        let left = self.messages.checked_sub(messages).zip(self.bytes.checked_sub(bytes));
        left.map_or(Self { messages: 0, bytes: 0 }, |(messages, bytes)| Self { messages, bytes })
    }
}

/// How much a subscriber may fetch at once. A longer block is fetched alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchLimit {
    pub(crate) bytes: usize,
    pub(crate) messages: usize,
    /// Whether it gets headers and topics for replies. A client that has not asked for them cannot read them outside
    /// of patterns and groups.
    pub(crate) has_headers: bool,
}

/// What is left of a [`FetchLimit`].
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchRemaining {
    pub(super) messages: usize,
    bytes: usize,
    is_untouched: bool,
    pub(super) has_headers: bool,
}

impl From<FetchLimit> for FetchRemaining {
    fn from(FetchLimit { bytes, messages, has_headers }: FetchLimit) -> Self {
        Self { messages, bytes, is_untouched: true, has_headers }
    }
}

impl FetchRemaining {
    pub(super) fn admits(&self, bytes: usize) -> bool {
        self.messages > 0 && (self.is_untouched || bytes <= self.bytes)
    }

    pub(super) fn subtract(&mut self, messages: usize, bytes: usize) {
        self.messages -= messages;
        self.bytes = self.bytes.saturating_sub(bytes);
        self.is_untouched = false;
    }
}
