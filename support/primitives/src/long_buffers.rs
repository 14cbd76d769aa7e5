//! Unused long buffers, which all threads share.
//!
//! Long messages free many buffers at once. Allocators then return that memory to the system, and the page
//! faults of the next messages cost more than their encryption.

use std::{
    collections::VecDeque,
    mem,
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};

use super::sync::Mutex;

/// Returns an empty buffer with room for `len` bytes. It has less than twice that, since limits count only
/// the length of a message.
pub fn take(len: usize) -> Vec<u8> {
    if !(MIN_LEN..=MAX_CAPACITY).contains(&len) {
        return Vec::with_capacity(len);
    }
    let unused = UNUSED.lock().take(len);
    unused.unwrap_or_else(|| Vec::with_capacity(size_class(len)))
}

/// Like [`Vec::reserve`], but a buffer that becomes long is exchanged for an unused one.
#[inline]
pub fn reserve(buffer: &mut Vec<u8>, additional: usize) {
    let needed = buffer.len() + additional;
    if needed <= buffer.capacity() || needed < MIN_LEN {
        return buffer.reserve(additional);
    }
    let mut longer = take(needed.max(2 * buffer.len()));
    longer.extend_from_slice(buffer);
    keep(mem::replace(buffer, longer).into());
}

/// Keeps the buffer of `bytes`, if they are long and nothing else refers to it.
pub fn keep(bytes: Bytes) {
    if bytes.len() >= MIN_LEN
        && let Ok(buffer) = bytes.try_into_mut()
    {
        drop(KeepOnDrop(buffer));
    }
}

/// Returns the same bytes. If [`keep`] would keep their buffer now, it does so when they are no longer used.
pub fn keep_after_use(bytes: Bytes) -> Bytes {
    if bytes.len() < MIN_LEN {
        return bytes;
    }
    match bytes.try_into_mut() {
        Ok(buffer) => Bytes::from_owner(KeepOnDrop(buffer)),
        Err(shared) => shared,
    }
}

/// Frees the buffers that have been unused for a while.
pub fn expire() {
    UNUSED.lock().expire(now());
}

/// Frees all unused buffers, for a caller that will not call [`expire`] again.
pub fn clear() {
    *UNUSED.lock() = Unused::new();
}

/// Empty buffers with the time since which they are unused, the oldest first.
struct Unused {
    buffers: VecDeque<(Vec<u8>, Instant)>,
    capacity: usize,
}

struct KeepOnDrop(BytesMut);

impl Unused {
    const fn new() -> Self {
        Self { buffers: VecDeque::new(), capacity: 0 }
    }

    fn take(&mut self, len: usize) -> Option<Vec<u8>> {
        let fits = |buffer: &Vec<u8>| (len..len.saturating_mul(2)).contains(&buffer.capacity());
        let index = self.buffers.iter().rposition(|(buffer, _)| fits(buffer))?;
        self.remove(index)
    }

    fn add(&mut self, buffer: Vec<u8>, now: Instant) {
        if buffer.capacity() > MAX_CAPACITY {
            return;
        }
        self.capacity += buffer.capacity();
        self.buffers.push_back((buffer, now));
        while self.capacity > MAX_CAPACITY {
            self.remove(0);
        }
    }

    fn expire(&mut self, now: Instant) {
        while self.buffers.front().is_some_and(|(_, since)| now - *since >= IDLE_TIMEOUT) {
            self.remove(0);
        }
    }

    fn remove(&mut self, index: usize) -> Option<Vec<u8>> {
        let (buffer, _) = self.buffers.remove(index)?;
        self.capacity -= buffer.capacity();
        Some(buffer)
    }
}

impl AsRef<[u8]> for KeepOnDrop {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for KeepOnDrop {
    fn drop(&mut self) {
        self.0.clear();
        let buffer = mem::take(&mut self.0).into();
        UNUSED.lock().add(buffer, now());
    }
}

/// Rounds a length up by less than a quarter. A message, its frame and its read buffer differ by their heads, and
/// could not use each other's buffers otherwise.
fn size_class(len: usize) -> usize {
    len.next_multiple_of(len.next_power_of_two() / 8)
}

#[expect(clippy::disallowed_methods, reason = "tokio's paused clock panics while a thread ends")]
fn now() -> Instant {
    Instant::now()
}

static UNUSED: Mutex<Unused> = Mutex::new(Unused::new());

/// Allocators are quick enough with shorter buffers.
const MIN_LEN: usize = 32 << 10;
/// The capacity of all unused buffers of a process. Beyond it, the oldest are freed.
const MAX_CAPACITY: usize = 8 << 20;
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn the_buffer_of_a_message_serves_its_frame() {
        let mut unused = Unused::new();
        unused.add(take(700_000), now());
        assert!(unused.take(700_100).is_some());
        for len in [MIN_LEN, MIN_LEN + 1, 1 << 20, (1 << 20) + 1, MAX_CAPACITY] {
            assert!((len..len + len / 4).contains(&size_class(len)), "{len}");
        }
    }

    #[test]
    fn a_buffer_is_used_again_only_for_a_similar_length() {
        let mut unused = Unused::new();
        unused.add(Vec::with_capacity(4 * MIN_LEN), now());
        assert_eq!(unused.take(2 * MIN_LEN), None);
        assert_eq!(unused.take(4 * MIN_LEN + 1), None);
        assert_eq!(unused.take(3 * MIN_LEN).unwrap().capacity(), 4 * MIN_LEN);
        assert_eq!(unused.take(3 * MIN_LEN), None);
    }

    #[test]
    fn the_oldest_buffers_are_freed_beyond_the_limit_and_after_the_timeout() {
        let mut unused = Unused::new();
        let start = now();
        for step in 0..6 {
            unused.add(Vec::with_capacity(MAX_CAPACITY / 4), start + IDLE_TIMEOUT * step);
        }
        unused.add(Vec::with_capacity(MAX_CAPACITY + 1), start);
        assert_eq!((unused.buffers.len(), unused.capacity), (4, MAX_CAPACITY));
        unused.expire(start + IDLE_TIMEOUT * 5);
        assert_eq!((unused.buffers.len(), unused.capacity), (1, MAX_CAPACITY / 4));
    }

    #[test]
    fn a_buffer_is_kept_empty_after_its_last_part_is_dropped() {
        // No other test has buffers of about this length.
        let len = MAX_CAPACITY / 2;
        let bytes = keep_after_use(vec![7; len].into());
        let part = bytes.slice(..1);
        drop(bytes);
        assert_eq!(UNUSED.lock().take(len), None);
        let address = part.as_ptr();
        drop(part);
        let buffer = UNUSED.lock().take(len).unwrap();
        assert_eq!((buffer.as_ptr(), buffer.len()), (address, 0));
    }

    #[test]
    fn a_buffer_can_be_dropped_while_its_thread_ends() {
        thread_local!(static KEPT: Cell<Bytes> = const { Cell::new(Bytes::new()) });
        let thread = std::thread::spawn(|| {
            // Set before the runtime's own thread-local, and therefore dropped after it.
            KEPT.set(keep_after_use(vec![7; MIN_LEN].into()));
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_time().start_paused(true).build().unwrap().block_on(async {});
        });
        thread.join().unwrap();
        assert!(UNUSED.lock().take(MIN_LEN).is_some());
    }
}
