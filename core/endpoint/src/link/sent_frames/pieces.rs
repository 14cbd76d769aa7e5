//! Puts the acks of pieces that were sent as datagrams back in order.
//!
//! The outbox knows only up to where a message has arrived, and another conn goes on from there. So the ack of
//! a piece counts once all pieces before it are acked.

use std::collections::VecDeque;

use super::{SentFrame, SentFrames};
use crate::{
    frame::{Lane, piece::SentPiece},
    inbox::reassembly::MAX_EARLY_BYTES,
};

/// The pieces of a lane from the first unacked one on. The peer may have to keep all of them until that one arrives.
#[derive(Debug, Default)]
pub(super) struct DatagramPieces {
    sent: VecDeque<Entry>,
    bytes: usize,
    /// Whether a piece is not sent again although it may be missing.
    is_incomplete: bool,
}

#[derive(Debug)]
struct Entry {
    counter: u64,
    len: usize,
    piece: SentPiece,
    is_acked: bool,
}

impl DatagramPieces {
    pub(super) fn on_sent(&mut self, counter: u64, len: usize, piece: SentPiece) {
        self.bytes += len;
        self.sent.push_back(Entry { counter, len, piece, is_acked: false });
    }

    /// Notes an ack, and adds to `into` how far each message has now arrived without a gap.
    pub(super) fn on_acked(&mut self, counter: u64, into: &mut Vec<SentPiece>) {
        if let Ok(index) = self.sent.binary_search_by_key(&counter, |entry| entry.counter) {
            self.sent[index].is_acked = true;
        }
        while let Some(&Entry { len, piece, is_acked: true, .. }) = self.sent.front() {
            self.sent.pop_front();
            self.bytes -= len;
            into.pop_if(|last| last.id == piece.id);
            into.push(piece);
        }
    }

    /// Whether the peer might have no room for further pieces. It may also have those of an earlier conn.
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MAX_EARLY_BYTES * 2 / 5
    }
}

impl SentFrames {
    /// Whether a piece was given up. Only another conn cuts its message again.
    pub(crate) fn has_lost_piece(&self) -> bool {
        self.datagram_pieces.iter().flatten().any(|pieces| pieces.is_incomplete)
    }

    /// Notes that a frame was removed without an ack.
    pub(super) fn on_given_up(&mut self, frame: &SentFrame) {
        self.on_removed(frame);
        if frame.has_datagram_piece() {
            self.pieces_of(frame.lane).is_incomplete = true;
        }
    }

    pub(super) fn pieces_of(&mut self, lane: Lane) -> &mut DatagramPieces {
        self.datagram_pieces[lane as usize].get_or_insert_default()
    }
}
