//! The tasks that refuse conns.

use std::collections::VecDeque;

use rumormill_transport_api::sync::Mutex;
use tokio::task::AbortHandle;

/// The tasks that refuse conns, oldest first.
#[derive(Default)]
pub(crate) struct Rejections(Mutex<VecDeque<AbortHandle>>);

impl Rejections {
    /// Adds a task. If there are too many, the oldest one is aborted. It has sent its refusal, and
    /// only waits for the peer to read it.
    pub(crate) fn push(&self, task: AbortHandle) {
        let mut tasks = self.0.lock();
        tasks.retain(|task| !task.is_finished());
        tasks.push_back(task);
        if MAX_REJECTIONS < tasks.len()
            && let Some(oldest) = tasks.pop_front()
        {
            oldest.abort();
        }
    }
}

/// The maximum number of conns that are being refused at the same time.
const MAX_REJECTIONS: usize = 256;
