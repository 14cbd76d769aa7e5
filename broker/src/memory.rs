//! The limit for the memory that messages take.
//!
//! A permit belongs to the bytes themselves, and is released when the last queue and the last write
//! drop them.

mod buffer_pool;

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;

pub(crate) use buffer_pool::PooledBuffer;

/// A limit for bytes of messages, shared by all topics. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct MemoryLimiter(Arc<LimiterState>);

#[derive(Debug)]
struct LimiterState {
    limit: AtomicUsize,
    used: AtomicUsize,
}

impl MemoryLimiter {
    /// What a stored buffer costs beyond its bytes, for the allocator and for entries in lists and
    /// trees. Without it, empty messages would be free.
    pub(crate) const OVERHEAD: usize = 192;

    /// Creates a limiter for `limit` bytes, of which none are used.
    pub(crate) fn new(limit: usize) -> Self {
        Self(Arc::new(LimiterState { limit: AtomicUsize::new(limit), used: AtomicUsize::new(0) }))
    }

    /// Returns the bytes that may be used.
    pub(crate) fn limit(&self) -> usize {
        self.0.limit.load(Ordering::Relaxed)
    }

    /// Returns the bytes that are used.
    pub(crate) fn used(&self) -> usize {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Returns whether more than three quarters are used.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short_after(0)
    }

    /// Returns whether that is so with `bytes` more.
    pub(crate) fn is_short_after(&self, bytes: usize) -> bool {
        self.used().saturating_add(bytes) > self.limit() / 4 * 3
    }

    /// Changes the limit. If more is used than a smaller limit allows, it stays, and new permits
    /// are refused.
    pub(crate) fn set_limit(&self, limit: usize) {
        self.0.limit.store(limit, Ordering::Relaxed);
    }

    /// Acquires a permit for `bytes`. `None` if there are not as many left.
    pub(crate) fn try_acquire(&self, bytes: usize) -> Option<MemoryPermit> {
        let limit = self.limit();
        let add = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= limit);
        let set = Ordering::Relaxed;
        let get = Ordering::Relaxed;
        let is_acquired = self.0.used.try_update(set, get, add).is_ok();
        is_acquired.then(|| MemoryPermit { memory: self.clone(), bytes })
    }

    /// Acquires a permit for a copy of a buffer that is about to be released, whatever the limit.
    pub(crate) fn acquire_copy(&self, len: usize) -> MemoryPermit {
        let bytes = len + Self::OVERHEAD;
        self.0.used.fetch_add(bytes, Ordering::Relaxed);
        MemoryPermit { memory: self.clone(), bytes }
    }

    /// Acquires a permit for a buffer of `len` bytes and its [`OVERHEAD`](Self::OVERHEAD).
    pub(crate) fn try_acquire_buffer(&self, len: usize) -> Option<MemoryPermit> {
        self.try_acquire(len.checked_add(Self::OVERHEAD)?)
    }
}

/// Bytes that count as used until this is dropped.
#[derive(Debug)]
pub(crate) struct MemoryPermit {
    memory: MemoryLimiter,
    bytes: usize,
}

impl MemoryPermit {
    /// Takes over the bytes of another permit of the same limiter.
    pub(crate) fn merge(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Ties the permit to a buffer. It is released when the last clone or slice of the buffer is
    /// dropped.
    pub(crate) fn attach(self, buffer: PooledBuffer) -> Bytes {
        Bytes::from_owner(Stored { buffer, _permit: self })
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.memory.0.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

struct Stored {
    buffer: PooledBuffer,
    _permit: MemoryPermit,
}

impl AsRef<[u8]> for Stored {
    fn as_ref(&self) -> &[u8] {
        self.buffer.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_lives_as_long_as_any_slice_of_its_buffer() {
        let memory = MemoryLimiter::new(100);
        let permit = memory.try_acquire(60).expect("room");
        assert!(memory.try_acquire(41).is_none());
        let mut hello = PooledBuffer::with_capacity(5);
        hello.extend_from_slice(b"hello");
        let whole = permit.attach(hello);
        let slice = whole.slice(1..2);
        drop(whole);
        assert_eq!((memory.used(), &*slice), (60, &b"e"[..]));
        drop(slice);
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn a_smaller_limit_grants_no_permit_until_there_is_room() {
        let memory = MemoryLimiter::new(100);
        let held = memory.try_acquire(80);
        memory.set_limit(50);
        assert!(memory.try_acquire(1).is_none() && memory.try_acquire(usize::MAX).is_none());
        drop(held);
        assert!(memory.try_acquire(50).is_some());
    }
}
