//! Notices that a long frame is arriving.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    task::{Context, Wake, Waker},
};

use rumormill_transport_api::sync::Mutex;
use tokio::time::{Duration, Instant};

/// Tells from the wake-ups of a reader that bytes arrive, although no frame is complete.
///
/// A peer that knows no pieces sends a long message in one frame, and closes the conn if it gets no ack
/// for a few seconds. A transport shows only whole frames, but it wakes its reader for each part.
#[derive(Default)]
pub(crate) struct Arrivals {
    waker: Arc<CountingWaker>,
    /// When the first of the counted wake-ups was noticed.
    since: Option<Instant>,
}

#[derive(Default)]
struct CountingWaker {
    count: AtomicU32,
    task: Mutex<Option<Waker>>,
}

impl Arrivals {
    /// Runs `recv`, and calls `on_progress` about once a second while it is woken without a result.
    /// Cancel-safe if `recv` is.
    pub(crate) async fn watch<T>(
        &mut self,
        recv: impl Future<Output = T>,
        on_progress: impl Fn(),
    ) -> T {
        let (mut recv, waker) = (pin!(recv), Waker::from(self.waker.clone()));
        let received = poll_fn(|context| {
            let earlier = self.waker.task.lock().replace(context.waker().clone());
            drop(earlier);
            let poll = recv.as_mut().poll(&mut Context::from_waker(&waker));
            if poll.is_pending() && self.has_progress() {
                self.reset();
                on_progress();
            }
            poll
        });
        let received = received.await;
        self.reset();
        received
    }

    fn has_progress(&mut self) -> bool {
        let count = self.waker.count.load(Relaxed);
        count > 0
            && self.since.get_or_insert_with(Instant::now).elapsed() >= PROGRESS_INTERVAL
            && count >= MIN_WAKE_UPS
    }

    fn reset(&mut self) {
        self.waker.count.store(0, Relaxed);
        self.since = None;
    }
}

impl Wake for CountingWaker {
    fn wake(self: Arc<Self>) {
        self.count.fetch_add(1, Relaxed);
        let task = self.task.lock().take();
        task.into_iter().for_each(Waker::wake);
    }
}

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Fewer may be pings of the transport, which must not keep an idle conn open.
const MIN_WAKE_UPS: u32 = 8;
