//! Fits the frames that are sent again to the [packet size](crate::link::packet_size) of their conn.

use bytes::Bytes;
use tokio::time::Instant;

use super::{SentFrame, SentFrames};
use crate::{
    frame::{Lane, fragment::Fragment},
    link::packet_size::PacketSize,
};

impl SentFrames {
    pub(crate) fn set_packet_size(&mut self, size: PacketSize) {
        self.packet_size = size;
    }

    pub(crate) fn packet_size(&self) -> &PacketSize {
        &self.packet_size
    }

    pub(crate) fn packet_size_mut(&mut self) -> &mut PacketSize {
        &mut self.packet_size
    }

    /// Notes that a frame of another conn is about to be sent. Returns its fragments if it needs any.
    pub(crate) fn on_sent_again(&mut self, frame: SentFrame, now: Instant) -> Option<Vec<Bytes>> {
        let mut frame = SentFrame { number: self.sent + 1, ..frame.again(now) };
        let fragments = self.is_lossy.then(|| frame.split(&self.packet_size)).flatten();
        self.on_sent(frame);
        fragments
    }

    /// Whether an urgent frame is sent once more. Its loss is no chance if the path has become too narrow for it.
    pub(super) fn deserves_retransmit(&self, frame: &SentFrame) -> bool {
        frame.messages != [0; 3]
            && frame.retransmits == 0
            && frame.packet_len().is_some_and(|len| len > self.packet_size.safe())
    }
}

impl SentFrame {
    /// Returns the length of the datagram in which the frame was last sent; `None` if it was split.
    pub(crate) fn packet_len(&self) -> Option<usize> {
        (!self.is_split).then_some(self.wire_len)
    }

    /// Returns the fragments of the frame; `None` if it leaves whole.
    ///
    /// They always have the safe size, so the peer can combine those of all retransmits.
    pub(super) fn split(&mut self, size: &PacketSize) -> Option<Vec<Bytes>> {
        self.is_split = false;
        // One loss may be chance. After two, or at its last attempt, a frame does not wait for the size to fall.
        let is_doubted = self.retransmits >= if self.lane == Lane::Urgent { 1 } else { 2 };
        let max = if is_doubted { size.safe() } else { size.current() };
        let bytes = self.bytes.as_ref().filter(|bytes| bytes.len() > max)?;
        let mut fragments = Fragment::split(bytes, self.number, size.safe())?;
        // A short queue drops the end of each burst. So the retransmits begin at 1/2, 1/4, 3/4 of the frame, and so on.
        let first = (usize::from(self.retransmits.reverse_bits()) * fragments.len()) >> u8::BITS;
        fragments.rotate_left(first);
        self.is_split = true;
        Some(fragments)
    }
}
