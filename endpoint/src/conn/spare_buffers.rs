//! The buffers of acked frames, for the next frames of a busy conn.
//!
//! An ack frees many long frames at once. Allocators then return their memory to the system, and the
//! page faults of the next frames cost more than their encryption.

use bytes::Bytes;

/// Empty buffers, and their capacity in all. Beyond [`MAX_SPARE_BYTES`], further ones are freed.
#[derive(Debug, Default)]
pub(crate) struct SpareBuffers(Vec<Vec<u8>>, usize);

impl SpareBuffers {
    /// Keeps the buffer of a frame, if it is long and nothing else refers to it.
    pub(crate) fn keep(&mut self, frame: Bytes) {
        if frame.len() < MIN_SPARE_LEN {
            return;
        }
        let Ok(mut frame) = frame.try_into_mut() else { return };
        frame.clear();
        let buffer = Vec::from(frame);
        if self.1 + buffer.capacity() <= MAX_SPARE_BYTES {
            self.1 += buffer.capacity();
            self.0.push(buffer);
        }
    }

    /// Returns an empty buffer for a frame of about `len` bytes, perhaps without capacity. A short frame
    /// gets no long buffer, since only its length counts for the limit of unacked frames.
    pub(crate) fn take(&mut self, len: usize) -> Vec<u8> {
        let fits = |buffer: &Vec<u8>| (len..=2 * len).contains(&buffer.capacity());
        let Some(index) = self.0.iter().rposition(fits) else {
            // The lengths have changed, so the oldest buffer makes room.
            if len >= MIN_SPARE_LEN && self.1 > MAX_SPARE_BYTES / 2 {
                self.1 -= self.0.remove(0).capacity();
            }
            return Vec::new();
        };
        let buffer = self.0.remove(index);
        self.1 -= buffer.capacity();
        buffer
    }
}

const MIN_SPARE_LEN: usize = 32 << 10;
const MAX_SPARE_BYTES: usize = 2 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bounded_number_of_long_buffers_is_used_again() {
        let (mut spare, len) = (SpareBuffers::default(), MAX_SPARE_BYTES / 4);
        let shared = Bytes::from(vec![1; len]);
        spare.keep(shared.clone());
        assert_eq!(spare.take(len).capacity(), 0);
        (0..9).for_each(|_| spare.keep(vec![1; len].into()));
        assert_eq!(spare.take(64).capacity(), 0);
        let taken = [(); 5].map(|()| spare.take(len)).map(|it| (it.len(), it.capacity() / len));
        assert_eq!(taken, [(0, 1), (0, 1), (0, 1), (0, 1), (0, 0)]);
    }
}
