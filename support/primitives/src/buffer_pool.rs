//! A pool of unused buffers: one of each kind per thread.
//!
//! An idle conn returns its buffer, and the next busy conn on that thread takes it. Freeing and
//! allocating a buffer each time would make allocators return the memory to the system and fetch it
//! again, which costs more than sending the data in it.

use std::cell::Cell;

use bytes::BytesMut;

/// Returns an empty buffer to read into, perhaps without capacity.
pub fn take_read() -> BytesMut {
    READ.take()
}

/// Keeps an empty buffer of the given capacity. Drops it if a message still refers to it, or if a
/// long message has made it grow.
pub fn keep_read(mut buffer: BytesMut, capacity: usize) {
    if !buffer.try_reclaim(2 * capacity + 1) && buffer.try_reclaim(capacity) {
        READ.set(buffer);
    }
}

/// Returns a buffer for the copied messages of a `Batch`, which may be empty. Its bytes
/// are to be overwritten.
pub fn take_copied() -> Vec<u8> {
    COPIED.take()
}

/// Keeps a buffer, unless a long batch has made it grow.
pub fn keep_copied(buffer: Vec<u8>) {
    if buffer.len() <= MAX_COPIED_LEN {
        COPIED.set(buffer);
    }
}

/// Returns an empty buffer to gather messages in, perhaps without capacity.
pub fn take_gathered() -> Vec<u8> {
    GATHERED.take()
}

/// Clears a buffer and keeps it.
pub fn keep_gathered(mut buffer: Vec<u8>) {
    buffer.clear();
    GATHERED.set(buffer);
}

/// The maximum length of a buffer for copied messages that an idle thread keeps.
const MAX_COPIED_LEN: usize = 1 << 20;

thread_local! {
    static READ: Cell<BytesMut> = Cell::default();
    static COPIED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
    static GATHERED: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}
