//! A program that was started, until it has ended.
//!
//! The end of its input asks it to end, not a signal: that works on all systems, and if the parent
//! was killed.

use std::{
    process::ExitStatus,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use rumormill_transport_api::Addr;
use tokio::{
    process::Child,
    sync::watch,
    time::{Instant, timeout},
};

/// Tells the status of the program once it has ended. While a conn has one, the program may go on.
#[derive(Clone, Debug)]
pub(crate) struct ExitReceiver {
    /// It is dropped before `status`, so the time is known once the channel is closed.
    _conn: Arc<ConnEnd>,
    status: watch::Receiver<Option<ExitStatus>>,
}

/// Notes when it is dropped, which is when the conn ends.
#[derive(Debug)]
struct ConnEnd(Arc<OnceLock<Instant>>);

/// Sees to it that the program at `addr` ends: by itself, or `grace` after the last of these receivers
/// was dropped.
pub(crate) fn wait_for(child: Child, addr: Addr, grace: Duration) -> ExitReceiver {
    let (exit, status) = watch::channel(None);
    let conn_end = Arc::<OnceLock<Instant>>::default();
    let exited = ExitReceiver { _conn: Arc::new(ConnEnd(conn_end.clone())), status };
    RUNNING.fetch_add(1, Relaxed);
    // The receivers own the task, which ends with the program, or with the runtime.
    tokio::spawn(Program { child, exit, conn_end, grace, addr }.wait());
    exited
}

/// Blocks until all programs that were dialled have ended. Call it at the end of a process that has shut its
/// runtimes down without waiting for them (`shutdown_timeout`). Otherwise, programs that ignore the end of their
/// conn would go on.
pub fn wait_for_programs() {
    while RUNNING.load(Relaxed) > 0 {
        thread::sleep(POLL_INTERVAL);
    }
}

impl ExitReceiver {
    /// Waits for the end of the program. Returns `None` if its status is unknown.
    pub(crate) async fn recv(&mut self) -> Option<ExitStatus> {
        *self.status.wait_for(Option::is_some).await.ok()?
    }
}

impl Drop for ConnEnd {
    fn drop(&mut self) {
        self.0.get_or_init(Instant::now);
    }
}

/// A program that was started. Dropping it waits for the program.
struct Program {
    child: Child,
    exit: watch::Sender<Option<ExitStatus>>,
    /// When the conn has ended, if it has.
    conn_end: Arc<OnceLock<Instant>>,
    grace: Duration,
    addr: Addr,
}

impl Program {
    /// Waits until the program has ended, and kills it if it goes on without its conn.
    async fn wait(mut self) {
        tokio::select! {
            ended = self.child.wait() => {
                self.exit.send_replace(ended.ok());
                return;
            }
            () = self.exit.closed() => (),
        }
        if timeout(self.grace, self.child.wait()).await.is_err() {
            self.warn_of_kill();
            // The program has either ended, or ends now.
            self.child.kill().await.unwrap_or_default();
        }
    }

    fn warn_of_kill(&self) {
        let addr = &self.addr;
        let after = self.grace;
        tracing::warn!(%addr, ?after, "killed a program that did not end after its conn");
    }

    fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Blocks until the program has ended, but not longer than `limit`. Returns whether it has.
    fn block_until_ended(&mut self, limit: Duration) -> bool {
        let mut waited = Duration::ZERO;
        while !self.has_ended() {
            if limit <= waited {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
            waited += POLL_INTERVAL;
        }
        true
    }
}

impl Drop for Program {
    /// If the program runs, the runtime is shutting down. What was sent before the conn ended may still be
    /// unread, so the program gets its time here, too. It runs from the end of the conn, so that several
    /// programs have theirs at the same time.
    fn drop(&mut self) {
        let grace = self.conn_end.get().map(|end| self.grace.saturating_sub(end.elapsed()));
        if !self.block_until_ended(grace.unwrap_or_default()) {
            if self.exit.is_closed() {
                self.warn_of_kill();
            }
            self.child.start_kill().unwrap_or_default();
            self.block_until_ended(KILL_TIMEOUT);
        }
        RUNNING.fetch_sub(1, Relaxed);
    }
}

/// The programs of this process that have not ended, or not been killed.
static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// How often a runtime that shuts down looks whether a program has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a killed program may take to end. The system may have to finish a write to a disk.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);
