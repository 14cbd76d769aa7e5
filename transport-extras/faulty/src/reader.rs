//! The half of a faulty conn that receives.

use std::{fmt, future::pending, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::{Delivery, Error, Reader, Result, Transport};
use tokio::{
    select,
    time::{Instant, sleep_until},
};

use super::{
    fault_injector::FaultInjector,
    inner_conn::InnerConn,
    recv_state::{RecvState, Step},
};

/// The [`Reader`] of [`Faulty`](crate::Faulty).
pub struct FaultyReader<T: Transport> {
    inner: Arc<InnerConn<T>>,
    /// `None` once the reader is finished.
    state: Option<RecvState>,
    delivery: Delivery,
}

impl<T: Transport> FaultyReader<T> {
    pub(super) fn new(
        inner: Arc<InnerConn<T>>,
        injector: FaultInjector,
        delivery: Delivery,
    ) -> Self {
        Self { inner, state: Some(RecvState::new(injector, delivery)), delivery }
    }
}

impl<T: Transport> Reader for FaultyReader<T> {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        let state = self.state.as_mut().ok_or(Error::Closed)?;
        let result = recv_or_end(&self.inner, self.delivery, state, into).await;
        if result.is_err() {
            self.state = None;
        }
        result
    }
}

impl<T: Transport> Drop for FaultyReader<T> {
    fn drop(&mut self) {
        self.inner.reader.clear();
    }
}

impl<T: Transport> fmt::Debug for FaultyReader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultyReader").field("arrivals", &self.state).finish_non_exhaustive()
    }
}

async fn recv_or_end<T: Transport>(
    conn: &InnerConn<T>,
    delivery: Delivery,
    state: &mut RecvState,
    into: &mut Vec<Bytes>,
) -> Result<()> {
    let mut inner = conn.reader.acquire()?;
    loop {
        match delivery {
            Delivery::Datagram if conn.is_blackholed() => state.fresh.clear(),
            Delivery::Datagram => (),
            // Cancel-safe: received messages stay in `state`.
            Delivery::Stream => select! {
                biased;
                error = conn.until_cut() => return Err(error),
                () = conn.until_not_blackholed() => (),
            },
        }
        let (until, read) = match state.advance(Instant::now(), into) {
            Step::Deliver => return Ok(()),
            Step::Fail(error) => return Err(error),
            Step::Cut => return Err(conn.cut()),
            Step::Wait { until, read } => (until, read),
        };
        // Cancel-safe: messages are in `state.fresh` or still in `inner`, and deadlines are
        // absolute.
        select! {
            biased;
            error = conn.until_cut() => return Err(error),
            result = inner.recv(&mut state.fresh), if read => {
                result.unwrap_or_else(|error| state.finish(Instant::now(), error));
            }
            () = sleep_until_deadline(until) => (),
        }
    }
}

async fn sleep_until_deadline(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}
