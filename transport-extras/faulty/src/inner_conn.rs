//! The two inner halves of a faulty conn. A cut drops both.

use std::{
    io, mem,
    ops::{Deref, DerefMut},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Error, Result, Transport};
use tokio::sync::Notify;

use super::{Shared, Traffic};

/// The inner conn, which both halves of a faulty conn share.
pub(super) struct InnerConn<T: Transport> {
    pub(super) reader: HalfSlot<T::Reader>,
    pub(super) writer: HalfSlot<T::Writer>,
    shared: Arc<Shared>,
    cut: AtomicBool,
    cut_notify: Notify,
}

/// The slot of one inner half.
pub(super) struct HalfSlot<H>(Mutex<SlotState<H>>);

/// An inner half in use. Dropping the guard returns it to its slot, unless the conn was cut.
pub(super) struct HalfGuard<'a, H> {
    half: Option<H>,
    slot: &'a HalfSlot<H>,
}

enum SlotState<H> {
    Idle(H),
    InUse,
    Dropped,
}

impl<T: Transport> InnerConn<T> {
    pub(super) fn new(reader: T::Reader, writer: T::Writer, shared: Arc<Shared>) -> Self {
        Self {
            reader: HalfSlot::new(reader),
            writer: HalfSlot::new(writer),
            shared,
            cut: AtomicBool::new(false),
            cut_notify: Notify::new(),
        }
    }

    /// Drops both inner halves, or those in use as soon as their calls wake. Returns the error to
    /// report.
    pub(super) fn cut(&self) -> Error {
        if !self.cut.swap(true, Ordering::AcqRel) {
            self.shared.counts.cut.add_one();
        }
        self.reader.clear();
        self.writer.clear();
        self.cut_notify.notify_waiters();
        was_cut()
    }

    /// Waits until the conn is cut, and returns the error to report.
    pub(super) async fn until_cut(&self) -> Error {
        // The order matters: a cut between the two lines is seen by one of them.
        let notified = self.cut_notify.notified();
        if !self.cut.load(Ordering::Acquire) {
            tokio::select! {
                biased;
                () = notified => (),
                () = self.shared.traffic.until_refused() => return self.cut(),
            }
        }
        was_cut()
    }

    /// Waits while the traffic is blackholed.
    pub(super) async fn until_not_blackholed(&self) {
        self.shared.traffic.until_not_blackholed().await;
    }

    pub(super) fn is_blackholed(&self) -> bool {
        self.shared.traffic.is(Traffic::Blackholed)
    }
}

impl<H> HalfSlot<H> {
    fn new(half: H) -> Self {
        Self(Mutex::new(SlotState::Idle(half)))
    }

    /// Takes the half until the guard is dropped.
    ///
    /// # Errors
    /// [`Error::Cut`] if the half was dropped.
    pub(super) fn acquire(&self) -> Result<HalfGuard<'_, H>> {
        let mut state = self.state();
        match mem::replace(&mut *state, SlotState::InUse) {
            SlotState::Idle(half) => Ok(HalfGuard { half: Some(half), slot: self }),
            // `InUse`: a future of the half was leaked instead of dropped, and the half with it.
            unavailable @ (SlotState::InUse | SlotState::Dropped) => {
                *state = unavailable;
                Err(was_cut())
            }
        }
    }

    /// Drops the half, now or when its guard is dropped.
    pub(super) fn clear(&self) {
        // Dropped outside of the lock, since it runs code of the inner transport.
        let old = mem::replace(&mut *self.state(), SlotState::Dropped);
        drop(old);
    }

    fn state(&self) -> MutexGuard<'_, SlotState<H>> {
        self.0.lock()
    }
}

impl<H> Deref for HalfGuard<'_, H> {
    type Target = H;

    fn deref(&self) -> &H {
        self.half.as_ref().expect("invariant: taken only when the loan is dropped")
    }
}

impl<H> DerefMut for HalfGuard<'_, H> {
    fn deref_mut(&mut self) -> &mut H {
        self.half.as_mut().expect("invariant: taken only when the loan is dropped")
    }
}

impl<H> Drop for HalfGuard<'_, H> {
    fn drop(&mut self) {
        let half = self.half.take();
        let mut state = self.slot.state();
        if let (SlotState::InUse, Some(half)) = (&*state, half) {
            *state = SlotState::Idle(half);
        }
    }
}

fn was_cut() -> Error {
    io::Error::new(io::ErrorKind::ConnectionReset, "a simulated fault").into()
}
