//! Reads files that may lie on a remote file system, which may hang.
//!
//! The files may be on a remote file system that is gone, which must not affect the cluster.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::{JoinHandle, spawn_blocking},
    time::timeout,
};

/// Reads files on blocking threads, one at a time: a file system that hangs holds one thread,
/// however many reads are requested.
#[derive(Debug)]
pub(super) struct FileReader {
    semaphore: Arc<Semaphore>,
    timeout: Duration,
}

/// A read did not end in time. It may still end, but its result is dropped.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ReadTimeout {
    pub(super) within: Duration,
}

impl FileReader {
    /// Makes a reader that waits for each read for `timeout`.
    pub(super) fn with_timeout(timeout: Duration) -> Self {
        Self { semaphore: Arc::new(Semaphore::new(1)), timeout }
    }

    /// Runs `read` once the read before it has ended, all within the timeout.
    ///
    /// If the future is dropped, a read that has begun goes on, and its result is dropped.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ReadTimeout> {
        let timed_out = ReadTimeout { within: self.timeout };
        let read = async {
            let permit = self.semaphore.clone().acquire_owned().await.ok()?;
            spawn_read(permit, read).await.ok()
        };
        timeout(self.timeout, read).await.ok().flatten().ok_or(timed_out)
    }

    /// Starts a read, unless another one is running.
    pub(super) fn begin<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<JoinHandle<T>> {
        let permit = self.semaphore.clone().try_acquire_owned().ok()?;
        Some(spawn_read(permit, read))
    }
}

/// Returns the permit when the read has ended, and not when the caller stops waiting for it.
fn spawn_read<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    read: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_blocking(move || {
        let _permit = permit;
        read()
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_hanging_read_times_out_and_holds_one_thread() {
        let reader = FileReader::with_timeout(Duration::from_millis(10));
        let (end, hang) = mpsc::channel::<()>();
        let timed_out = Err(ReadTimeout { within: Duration::from_millis(10) });
        assert_eq!(reader.read(move || hang.recv().is_err()).await.map(drop), timed_out);
        assert_eq!(reader.read(|| ()).await, timed_out);
        assert!(reader.begin(|| ()).is_none());
        drop(end);
        let slow = FileReader { timeout: Duration::from_secs(60), ..reader };
        assert_eq!(slow.read(|| 1).await, Ok(1));
        assert_eq!(slow.begin(|| 2).unwrap().await.unwrap(), 2);
    }
}
