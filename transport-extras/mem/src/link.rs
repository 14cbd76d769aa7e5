//! The faults of a link.

use std::{num::NonZeroU64, time::Duration};

/// The faults of a link, which is one direction between two hosts. By default there are none.
///
/// All conns from one host to the other share the link, in both modes. Its faults are decided when
/// a message is sent: later changes of the link do not affect messages in flight.
///
/// | fault | datagrams | streams |
/// |---|---|---|
/// | `latency`, `jitter` | arrive later | arrive later, in order |
/// | `loss` | never arrive | arrive later, each time by a retransmission |
/// | `duplicate` | arrive twice | no effect |
/// | `reorder` | arrive later than the following ones | no effect |
/// | `bandwidth` | wait for their turn, and are lost if that takes long | wait for their turn |
///
/// Later versions may add fields, so build it from another value: `Link { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    /// The propagation delay of a message. Timers of tokio tick in milliseconds, so a reader that
    /// waits for a message gets it at the next full millisecond.
    pub latency: Duration,
    /// The maximum additional delay, which is uniformly distributed between zero and this.
    pub jitter: Duration,
    /// The share of messages that are lost, 0 to 1.
    ///
    /// A stream retransmits lost messages. Each loss delays a message by twice the latency, at
    /// least 200 ms, and it is lost at most 64 times. A loss of 1 or more stalls streams as a
    /// partition does.
    pub loss: f64,
    /// The share of datagrams that arrive twice, 0 to 1. Each copy has its own jitter.
    pub duplicate: f64,
    /// The share of datagrams that later ones overtake, 0 to 1. They are delayed by another
    /// latency, at least 10 ms.
    pub reorder: f64,
    /// The bandwidth in bytes of messages per second. Messages are sent one after the other. `None`
    /// means no limit. A datagram that would wait for more than 1 s is lost.
    pub bandwidth: Option<NonZeroU64>,
}
