//! Puts the [fragments](crate::frame::fragment) of frames together again. Pure.
//!
//! Fragments are not authenticated. A forged one can spoil a frame, which its sender then sends again.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tokio::time::{Duration, Instant};

use crate::frame::{Malformed, fragment::Fragment};

/// The frames of a conn of which some fragments have arrived. Those of a retransmit fill the gaps.
#[derive(Debug)]
pub(crate) struct PartialFrames {
    max_frame: usize,
    /// The one that has grown last is at the end.
    frames: VecDeque<PartialFrame>,
}

#[derive(Debug)]
struct PartialFrame {
    id: u64,
    count: u8,
    parts: BTreeMap<u8, Box<[u8]>>,
    len: usize,
    grown_at: Instant,
}

impl PartialFrames {
    pub(crate) fn new(max_frame: usize) -> Self {
        Self { max_frame, frames: VecDeque::new() }
    }

    /// Returns the frame that a datagram completes, or the datagram itself if it is no fragment.
    pub(crate) fn add(
        &mut self,
        datagram: Bytes,
        now: Instant,
    ) -> Result<Option<Bytes>, Malformed> {
        let Some(Fragment { id, index, count, bytes }) = Fragment::parse(&datagram)? else {
            return Ok(Some(datagram));
        };
        let known = self.frames.iter().rposition(|frame| (frame.id, frame.count) == (id, count));
        let new = || PartialFrame { id, count, parts: BTreeMap::new(), len: 0, grown_at: now };
        let mut frame = known.and_then(|at| self.frames.remove(at)).unwrap_or_else(new);
        // A slice would keep the whole buffer in which it has arrived.
        let replaced = frame.parts.insert(index, bytes.into());
        frame.len = frame.len + bytes.len() - replaced.map_or(0, |part| part.len());
        frame.grown_at = now;
        if frame.len > self.max_frame {
            return Err(Malformed::Unknown);
        }
        if frame.parts.len() == usize::from(count) {
            return Ok(Some(Vec::from_iter(frame.parts.into_values()).concat().into()));
        }
        if self.frames.len() == MAX_FRAMES {
            self.frames.pop_front();
        }
        self.frames.push_back(frame);
        Ok(None)
    }

    /// Discards the frames that are not sent again any more.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.frames.retain(|frame| now - frame.grown_at < FRAGMENT_TIMEOUT);
    }
}

/// The most frames that are kept. A further one displaces the one that has waited longest.
const MAX_FRAMES: usize = 16;
/// How long a frame waits for its next fragment.
const FRAGMENT_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    fn add(frames: &mut PartialFrames, id: u64, index: u8, now: Instant) -> Option<Bytes> {
        let fragment = Fragment { id, index, count: 3, bytes: &[index] };
        frames.add(fragment.encode(), now).expect("it is well-formed")
    }

    #[test]
    fn fragments_may_be_reordered_repeated_and_mixed_with_others() {
        let now = Instant::now();
        let mut frames = PartialFrames::new(3);
        for (id, index) in [(1, 2), (2, 0), (1, 2), (1, 0), (2, 1)] {
            assert_eq!(add(&mut frames, id, index, now), None);
        }
        assert_eq!(frames.add("no fragment".into(), now), Ok(Some("no fragment".into())));
        assert_eq!(add(&mut frames, 1, 1, now).as_deref(), Some(&[0, 1, 2][..]));
        assert_eq!(add(&mut frames, 2, 2, now).as_deref(), Some(&[0, 1, 2][..]));
        assert!(frames.frames.is_empty());
    }

    #[test]
    fn the_number_length_and_age_of_frames_are_bounded() {
        let now = Instant::now();
        let mut frames = PartialFrames::new(1);
        (0..100).for_each(|id| drop(add(&mut frames, id, 0, now)));
        assert_eq!(frames.frames.len(), MAX_FRAMES);
        let too_long = Fragment { id: 99, index: 1, count: 3, bytes: &[1] };
        assert_eq!(frames.add(too_long.encode(), now), Err(Malformed::Unknown));
        frames.expire(now + FRAGMENT_TIMEOUT / 2);
        assert_eq!(frames.frames.len(), MAX_FRAMES - 1);
        frames.expire(now + FRAGMENT_TIMEOUT);
        assert!(frames.frames.is_empty());
    }
}
