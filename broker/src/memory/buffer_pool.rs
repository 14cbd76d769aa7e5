//! Buffers of blocks that are used again.
//!
//! Allocators return most of the memory of such buffers to the system when they are freed, and
//! fetching it again costs more than copying a block into it.

use std::{
    mem,
    ops::{Deref, DerefMut},
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;

/// A buffer for a block. When it is dropped, the next one of about this length gets its memory.
#[derive(Debug, Default)]
pub(crate) struct PooledBuffer(Vec<u8>);

impl PooledBuffer {
    /// Returns an empty buffer with room for `len` bytes, and not for many more.
    pub(crate) fn with_capacity(len: usize) -> Self {
        if len < MIN_LEN {
            return Self(Vec::with_capacity(len));
        }
        let mut unused = UNUSED.lock();
        let fits = |buffer: &Vec<u8>| (len..=len + len / 4).contains(&buffer.capacity());
        let found = unused.iter().rposition(fits).map(|at| unused.swap_remove(at));
        drop(unused);
        Self(found.unwrap_or_else(|| Vec::with_capacity(len)))
    }
}

impl From<PooledBuffer> for Bytes {
    fn from(mut buffer: PooledBuffer) -> Self {
        if is_pooled(buffer.capacity()) {
            Self::from_owner(buffer)
        } else {
            mem::take(&mut buffer.0).into()
        }
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        if !is_pooled(self.0.capacity()) {
            return;
        }
        let mut buffer = mem::take(&mut self.0);
        buffer.clear();
        let mut unused = UNUSED.lock();
        // Lengths that are not needed any more make way for others.
        let former = (unused.len() == MAX_UNUSED).then(|| unused.swap_remove(0));
        unused.push(buffer);
        drop(unused);
        drop(former);
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Deref for PooledBuffer {
    type Target = Vec<u8>;

    #[inline]
    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for PooledBuffer {
    #[inline]
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

fn is_pooled(capacity: usize) -> bool {
    (MIN_LEN..=MAX_LEN).contains(&capacity)
}

static UNUSED: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());
/// The shortest and the longest buffer that is used again, in bytes.
const MIN_LEN: usize = 16 << 10;
const MAX_LEN: usize = 160 << 10;
/// The maximum number of unused buffers that a process keeps.
const MAX_UNUSED: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_buffer_of_about_the_length_is_used_again() {
        // No other test uses this length.
        let len = MAX_LEN - 77;
        let mut buffer = PooledBuffer::with_capacity(len);
        buffer.extend_from_slice(b"old");
        let memory = buffer.as_ptr();
        drop(buffer);
        let much_shorter = PooledBuffer::with_capacity(len / 2);
        assert!(much_shorter.as_ptr() != memory && much_shorter.capacity() < len);
        let again = PooledBuffer::with_capacity(len - 1);
        assert!(again.is_empty() && len - 1 <= again.capacity());
    }
}
