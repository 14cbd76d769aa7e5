//! Bounds the long messages that arrive while an inbox is full, and that no backlog takes.
//!
//! An acked message has to be kept even if its sender goes away. So such a message needs room before its pieces
//! are read. Until then it stays with its sender.

use std::{pin::pin, sync::Arc};

use tokio::{
    sync::{Mutex, OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use super::SLOW_INTERVAL;

/// The room for those messages, which all conns share.
#[derive(Debug)]
pub(super) struct Overflow {
    room: Arc<Semaphore>,
    turn: Mutex<()>,
}

/// Lets a conn read the rest of a long message.
#[derive(Debug)]
pub(crate) struct Reservation {
    /// The id of the message.
    pub(crate) id: u64,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Overflow {
    pub(super) fn new() -> Self {
        Self { room: Arc::new(Semaphore::new(MAX_BYTES)), turn: Mutex::default() }
    }

    /// Waits for room for the message with this id and length. Cancel-safe.
    pub(super) async fn reserve(
        &self,
        id: u64,
        len: usize,
        is_inbox_full: impl Fn() -> bool,
    ) -> Reservation {
        let _turn = self.turn.lock().await;
        let mut permit = pin!(self.room.clone().acquire_many_owned(len.min(MAX_BYTES) as u32));
        loop {
            // A full inbox has room for a moment after each read.
            let was_full = is_inbox_full();
            match timeout(SLOW_INTERVAL, &mut permit).await {
                Ok(permit) => return Reservation { id, _permit: permit.ok() },
                Err(_) if was_full || is_inbox_full() => (),
                // Senders on slow links hold the room. The others pass them one by one, since all of them at once
                // would take the memory that this is to save.
                Err(_) => return Reservation { id, _permit: None },
            }
        }
    }
}

/// Beyond these bytes, further senders wait. A longer message takes all of them.
const MAX_BYTES: usize = 16 << 20;
