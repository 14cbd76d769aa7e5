//! Default timeouts and buffer sizes.

use std::time::Duration;

/// Timeouts for the driver of a conn. Transports have no such timeouts.
///
/// Later versions may add fields, so build it from another value: `Timeouts { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// The timeout for opening a conn.
    pub dial: Duration,
    /// The timeout for receiving the next message, if one is expected.
    pub read: Duration,
    /// The timeout for sending a batch.
    pub write: Duration,
}

impl Timeouts {
    /// Timeouts for one data centre: dial 3 s, read 5 s, write 5 s. This is the default.
    pub const fn lan() -> Self {
        Self::seconds(3, 5, 5)
    }

    /// Timeouts for the Internet: dial 10 s, read 15 s, write 15 s.
    pub const fn wan() -> Self {
        Self::seconds(10, 15, 15)
    }

    /// Timeouts for round trips of more than half a second: dial 20 s, read 30 s, write 30 s.
    pub const fn satellite() -> Self {
        Self::seconds(20, 30, 30)
    }

    const fn seconds(dial: u64, read: u64, write: u64) -> Self {
        Self {
            dial: Duration::from_secs(dial),
            read: Duration::from_secs(read),
            write: Duration::from_secs(write),
        }
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Self::lan()
    }
}

/// Buffer sizes in bytes, for transports that can choose how much they read or gather at a time.
///
/// A busy conn holds about this much in each direction. An idle conn holds next to nothing.
// Complete: it only holds constants.
pub struct Buffers;

impl Buffers {
    /// For small messages and many conns: 32 KiB.
    pub const SMALL: usize = 32 << 10;
    /// For large messages and few conns: 256 KiB.
    pub const LARGE: usize = 256 << 10;
}
