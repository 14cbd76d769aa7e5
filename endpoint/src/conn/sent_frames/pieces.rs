//! Puts the acks of pieces that were sent as datagrams back in order.
//!
//! The outbox knows only up to where a message has arrived, and another conn goes on from there. So the ack of
//! a piece counts once all pieces before it are acked.

use std::collections::BTreeMap;

use super::{SentFrame, SentFrames};
use crate::frame::{Lane, piece::SentPiece};

/// The acked pieces that wait for an earlier one. There are at most as many as an ack reports on.
#[derive(Debug, Default)]
pub(super) struct DatagramPieces {
    /// For each lane, by the counters of their frames.
    acked: [BTreeMap<u64, SentPiece>; 3],
    /// Whether a piece is not sent again although it may be missing.
    is_incomplete: bool,
}

impl DatagramPieces {
    pub(super) fn on_acked(&mut self, lane: Lane, counter: u64, piece: SentPiece) {
        self.acked[lane as usize].insert(counter, piece);
    }
}

impl SentFrames {
    /// Whether a piece was given up. Only another conn cuts its message again.
    pub(crate) fn has_lost_piece(&self) -> bool {
        self.datagram_pieces.as_ref().is_some_and(|pieces| pieces.is_incomplete)
    }

    /// Notes that a frame was removed without an ack.
    pub(super) fn on_given_up(&mut self, frame: &SentFrame) {
        self.on_removed(frame);
        if frame.has_datagram_piece() {
            self.abandon_pieces();
        }
    }

    /// Forgets the acked pieces of a lane that is handed over.
    pub(super) fn forget_pieces(&mut self, lane: Lane) {
        self.datagram_pieces.iter_mut().for_each(|pieces| pieces.acked[lane as usize].clear());
    }

    /// Lets no further ack of a piece count.
    fn abandon_pieces(&mut self) {
        self.datagram_pieces.iter_mut().for_each(|pieces| pieces.is_incomplete = true);
    }

    /// Moves the acked pieces before which none is missing to `into`.
    pub(super) fn release_pieces(&mut self, lane: Lane, into: &mut Vec<SentPiece>) {
        let Some(pieces) = self.datagram_pieces.as_mut().filter(|pieces| !pieces.is_incomplete)
        else {
            return;
        };
        let unacked = self.frames.iter().find(|frame| frame.lane == lane && frame.piece.is_some());
        let end = unacked.map_or(u64::MAX, |frame| frame.counter);
        while let Some(first) = pieces.acked[lane as usize].first_entry()
            && *first.key() < end
        {
            into.push(first.remove());
        }
    }
}
