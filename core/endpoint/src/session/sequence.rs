//! The sequence of the encrypted frames in one direction of a conn.

use rumormill_transport_api::Delivery;

/// Counts the encrypted frames in one direction of a conn.
///
/// As in TLS, the count is not sent, but each frame is authenticated together with it. So on a stream
/// a frame opens only on its own conn, and only after all frames that were sent before it.
#[derive(Clone, Debug, Default)]
pub struct Sequence {
    /// Identifies a stream; `None` for datagrams, which have no order.
    conn: Option<[u8; 16]>,
    next: u64,
}

/// The conn of a frame and its index there; zeros over datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position(pub(super) [u8; Self::LEN]);

impl Position {
    pub(super) const LEN: usize = 24;
}

impl Sequence {
    /// Begins the sequence of the conn whose handshake has this transcript.
    pub fn new(transcript: &[u8; 32], delivery: Delivery) -> Self {
        let conn = transcript.first_chunk().copied().filter(|_| delivery == Delivery::Stream);
        Self { conn, next: 0 }
    }

    /// Returns the position of the next frame.
    pub fn advance(&mut self) -> Position {
        let mut position = [0; Position::LEN];
        if let Some(conn) = &self.conn {
            position[..16].copy_from_slice(conn);
            position[16..].copy_from_slice(&self.next.to_be_bytes());
            self.next += 1;
        }
        Position(position)
    }
}
