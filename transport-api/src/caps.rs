//! Capabilities of transports and conns. Callers branch on these, never on a scheme.

/// The capabilities of one conn, or the most that a conn of a transport can have.
///
/// Start from one of the constants, so that fields added later have a sensible value:
/// `Caps { secure: true, ..Caps::STREAM }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caps {
    /// Whether messages may be lost or reordered.
    pub delivery: Delivery,
    /// The maximum length of a message, in bytes. Longer messages fail with
    /// [`Error::TooLarge`](crate::Error::TooLarge).
    pub max_message: usize,
    /// The maximum length of a message that fits into one network packet, in bytes, if it is known.
    /// Longer messages are fragmented, and one lost fragment loses the message. Use the value of
    /// the conn: that of a transport is the largest that any of its conns can have. On streams it
    /// equals `max_message`, because they segment and retransmit by themselves.
    pub packet: usize,
    /// How the reader learns of the end of a conn.
    pub end: End,
    /// Whether the transport encrypts, and authenticates at least one side to the other.
    pub secure: bool,
    /// Whether two ends of this version always agree on their keys by a post-quantum exchange. Without that, an
    /// endpoint encrypts its frames itself, even if the transport is [`secure`](Self::secure), and refuses plain ones. So
    /// both ends of a conn have to report the same.
    pub post_quantum: bool,
    /// Whether messages never leave this machine.
    pub local_only: bool,
    /// Whether the reader returns [`Cut`](crate::Error::Cut) if the peer disappears or drops its
    /// writer. On plain TCP and pipes both look like a clean end, so this is `false` unless the
    /// protocol marks the end itself. If it is `false`, [`Closed`](crate::Error::Closed) may also
    /// mean a cut, and an application that needs complete data must send an end marker of its own.
    pub tells_cuts: bool,
}

impl Caps {
    /// The default maximum length of a message on a stream: 10 MiB.
    pub const MAX_MESSAGE: usize = 10 << 20;

    /// A reliable, unencrypted byte stream over the network. Messages have at most
    /// [`MAX_MESSAGE`](Self::MAX_MESSAGE) bytes, each direction ends separately, and cuts are not
    /// reported.
    pub const STREAM: Self = Self {
        delivery: Delivery::Stream,
        max_message: Self::MAX_MESSAGE,
        packet: Self::MAX_MESSAGE,
        end: End::Half,
        secure: false,
        post_quantum: false,
        local_only: false,
        tells_cuts: false,
    };

    /// Unencrypted packets over the network, without an end. A UDP datagram over IPv4 holds at most
    /// 65,507 bytes (RFC 768 and 791). Packets of 1,200 bytes pass every path of the Internet today
    /// (RFC 9000, section 14).
    pub const DATAGRAM: Self = Self {
        delivery: Delivery::Datagram,
        max_message: 65_507,
        packet: 1200,
        end: End::None,
        secure: false,
        post_quantum: false,
        local_only: false,
        tells_cuts: false,
    };

    /// Returns these capabilities with messages of at most `max` bytes.
    #[must_use]
    pub const fn with_max_message(mut self, max: usize) -> Self {
        self.max_message = max;
        if matches!(self.delivery, Delivery::Stream) || max < self.packet {
            self.packet = max;
        }
        self
    }
}

/// What may happen to messages between `send` and `recv`.
// Complete: all code above a transport handles both, so a third would be another contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Delivery {
    /// Each message arrives whole and unaltered or not at all, perhaps twice, perhaps late. `send`
    /// never waits for the peer.
    Datagram,
    /// Every message arrives whole, once and in order, up to the point where the conn ends. `send`
    /// waits while the peer does not read.
    Stream,
}

/// How the reader learns of the end of a conn.
// Complete: a conn has two directions, which end separately, together or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum End {
    /// Not at all: a peer that has left is only silent. If the network reports that the peer is
    /// gone, the reader returns [`Cut`](crate::Error::Cut).
    None,
    /// Both directions end at once: `close` also ends the peer's writer.
    Whole,
    /// Each direction ends separately: after `close` the reader goes on.
    Half,
}
