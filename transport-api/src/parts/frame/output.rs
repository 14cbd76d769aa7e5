//! What a writer of framed byte streams has taken and not written yet.
//!
//! Small messages are copied into one buffer, which is faster for them. Large ones are written from
//! where they are, several in a system call.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    mem,
    ops::Range,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Buf, Bytes};
use tokio::io::AsyncWrite;

use super::HEADER_LEN;
use crate::{Batch, batch::Message};

/// Messages on their way to a stream.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) backlog: Batch,
    /// The index of the first message of `backlog` that is neither in `gathered` nor in `in_place`.
    next: usize,
    gathered: Vec<u8>,
    /// How many bytes of `gathered` the stream has accepted.
    accepted: usize,
    /// What is written from where it is, between pieces of `gathered`.
    in_place: VecDeque<InPlace>,
}

/// Unsent bytes that are not copied to be written. There is at least one.
#[derive(Debug)]
struct InPlace {
    /// The length of `gathered` that is written before them.
    at: usize,
    rest: Rest,
}

#[derive(Debug)]
enum Rest {
    /// Messages that the backlog has copied, by their place there.
    Copied(Range<usize>),
    /// A part of a large message.
    Part(Bytes),
}

impl Output {
    /// Prepares the next write if the previous one is complete. Returns whether there is anything
    /// to write. About `buffer` bytes are gathered at a time.
    pub(super) fn gather(&mut self, buffer: usize) -> bool {
        if self.accepted < self.gathered.len() || !self.in_place.is_empty() {
            return true;
        }
        self.gathered.clear();
        self.accepted = 0;
        while self.gathered.len() < buffer
            && self.in_place.len() < MAX_IO_SLICES / 2
            && self.next < self.backlog.len()
        {
            self.next = self.gather_next();
        }
        let is_done = self.gathered.is_empty() && self.in_place.is_empty();
        if is_done {
            self.backlog.clear();
            self.next = 0;
        }
        !is_done
    }

    /// Gathers the next message, or all copied ones that follow each other. Returns the index
    /// behind them.
    fn gather_next(&mut self) -> usize {
        let Self { backlog, next, gathered, in_place, .. } = self;
        let copied = backlog.copied_from(*next);
        if let Some((end, place)) = &copied
            && (MAX_COPIED_MESSAGE < place.len() || (gathered.is_empty() && *end == backlog.len()))
        {
            in_place.push_back(InPlace { at: gathered.len(), rest: Rest::Copied(place.clone()) });
            return *end;
        }
        if let Some((end, place)) = copied {
            gathered.extend_from_slice(&backlog.copied()[place]);
            return end;
        }
        if let Some(message) = backlog.get(*next) {
            encode(message, gathered, in_place);
        }
        *next + 1
    }

    /// Notes that the stream has accepted so many bytes.
    pub(super) fn advance(&mut self, mut written: usize) {
        while let Some(InPlace { at, rest }) = self.in_place.front_mut() {
            let before = written.min(*at - self.accepted);
            self.accepted += before;
            written -= before;
            if written < rest.len() {
                rest.advance(written);
                return;
            }
            written -= rest.len();
            self.in_place.pop_front();
        }
        self.accepted += written;
    }

    /// Writes once. The slices are not held across an await, which would make every future 2 KB
    /// larger.
    pub(super) fn poll_write(
        &self,
        stream: &mut (impl AsyncWrite + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let mut slices = [IoSlice::new(&[]); MAX_IO_SLICES];
        let mut used = 0;
        let copied = self.backlog.copied();
        let pieces = pieces(&self.gathered, self.accepted, &self.in_place, copied);
        for (slot, piece) in slices.iter_mut().zip(pieces) {
            *slot = IoSlice::new(piece);
            used += 1;
        }
        match &slices[..used] {
            [piece] => Pin::new(stream).poll_write(cx, piece),
            pieces => Pin::new(stream).poll_write_vectored(cx, pieces),
        }
    }
}

impl Rest {
    fn len(&self) -> usize {
        match self {
            Self::Copied(place) => place.len(),
            Self::Part(part) => part.len(),
        }
    }

    fn advance(&mut self, written: usize) {
        match self {
            Self::Copied(place) => place.start += written,
            Self::Part(part) => part.advance(written),
        }
    }

    /// Returns the bytes. `copied` are the copied messages of the backlog.
    fn bytes<'a>(&'a self, copied: &'a [u8]) -> &'a [u8] {
        match self {
            Self::Copied(place) => &copied[place.clone()],
            Self::Part(part) => part,
        }
    }
}

/// Appends the header and a small payload of `message` to `gathered`. Large payloads go to
/// `in_place`.
fn encode(message: Message<'_>, gathered: &mut Vec<u8>, in_place: &mut VecDeque<InPlace>) {
    let len =
        u32::try_from(message.len()).expect("invariant: the batch was checked against the limit");
    gathered.extend_from_slice(&len.to_be_bytes());
    if message.len() <= MAX_COPIED_MESSAGE {
        return message.parts().iter().for_each(|part| gathered.extend_from_slice(part));
    }
    let parts = message.parts().iter().filter(|part| !part.is_empty());
    let at = gathered.len();
    in_place.extend(parts.map(|part| InPlace { at, rest: Rest::Part(part.clone()) }));
}

/// Returns the pieces to write: `gathered` from `accepted` on, with those of `in_place` in between.
/// No piece is empty.
fn pieces<'a>(
    gathered: &'a [u8],
    accepted: usize,
    in_place: &'a VecDeque<InPlace>,
    copied: &'a [u8],
) -> impl Iterator<Item = &'a [u8]> {
    let ends = in_place.iter().map(|piece| piece.at).chain([gathered.len()]);
    let before = ends.scan(accepted, |from, end| Some(&gathered[mem::replace(from, end)..end]));
    let in_place = in_place.iter().map(|piece| piece.rest.bytes(copied)).chain([&[][..]]);
    let pieces = before.zip(in_place).flat_map(|(before, piece)| [before, piece]);
    pieces.filter(|piece| !piece.is_empty())
}

/// The maximum length of a message that is copied into the buffer instead of being written in
/// place.
const MAX_COPIED_MESSAGE: usize = 16 << 10;
/// The maximum number of slices in one vectored write.
const MAX_IO_SLICES: usize = 16;
const _: () = assert!(HEADER_LEN == size_of::<u32>());
