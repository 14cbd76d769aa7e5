//! Dials the conns of a pool, and decides when a failed dial is retried.

use std::{sync::Arc, time::Duration};

use rand::rngs::SmallRng;
use rumormill_primitives::sync::Mutex;
use rumormill_registry::{Error as RegistryError, Registry, VerifiedDial};
use rumormill_transport_api::{
    AnyConn, AnyTransport, Delivery, Error as TransportError, Idempotent, Target, Transport,
};
use tokio::time::{Instant, timeout};

use crate::{
    connect::{
        checked_transport::CheckedTransport,
        local_faults::{FailedDial, LocalFaults},
        open::open_conn,
    },
    pool::{error::Error, open_conn::OpenConn},
    retry::{Retry, RetryBudget},
    transport_stats::{DialFailure, Latency, TransportStats},
};

/// Dials the conns of a pool, and counts them for their transports.
pub struct Dialer {
    registry: Arc<Registry>,
    pub(super) transports: TransportStats,
    retry: Retry,
    /// Not that of the endpoint: dead servers must not use up the retries for its peers.
    budget: Mutex<RetryBudget>,
    local_faults: LocalFaults,
    rng: Mutex<SmallRng>,
}

impl Dialer {
    /// Creates a dialer that counts in `transports`, and takes its jitter from `rng`.
    pub fn new(
        registry: Arc<Registry>,
        transports: TransportStats,
        retry: Retry,
        rng: SmallRng,
    ) -> Self {
        Self {
            registry,
            transports,
            retry,
            budget: Mutex::default(),
            local_faults: LocalFaults::of_pool(),
            rng: Mutex::new(rng),
        }
    }

    /// Dials `target` once, and sends `early` with it. Cancel-safe: dropping the future closes the conn.
    pub(super) async fn dial(
        &self,
        target: &Target,
        early: Option<Idempotent>,
        within: Duration,
    ) -> Result<OpenConn, Error> {
        let counters = self.transports.counters(target.addr.scheme());
        let since = Instant::now();
        let (conn, is_early) = self.open(target, early, within).await.inspect_err(|error| {
            tracing::debug!(?error, "a dial of the pool has failed");
            counters.count_failure(failure(error));
            if let Some(error) = of_transport(error) {
                self.local_faults
                    .on_failed(FailedDial::new(&target.addr, error, since), Instant::now());
            }
        })?;
        self.local_faults.on_reached(&target.addr, Instant::now());
        counters.record_latency(Latency::Dial, since.elapsed());
        let mut conn = OpenConn::new(conn, counters.clone());
        conn.is_early = is_early;
        Ok(conn)
    }

    /// Counts a request, which earns a part of a retry.
    pub(super) fn count_request(&self) {
        self.budget.lock().earn();
    }

    /// Returns the delay before this attempt, or `None` if the last error is final.
    pub(super) fn retry_delay(
        &self,
        target: &Target,
        attempt: u32,
        error: &Error,
        deadline: Instant,
    ) -> Option<Duration> {
        let is_retryable = match error {
            // Only an idempotent request comes with a dial.
            Error::Uncertain { source, .. } => source.is_retryable(),
            error => error.is_retryable(),
        };
        if !is_retryable {
            return None;
        }
        self.local_faults.redial_delay(&target.addr, deadline, Instant::now()).or_else(|| {
            let delay = self.retry.delay_before(deadline, attempt, &mut *self.rng.lock())?;
            self.budget.lock().spend().then_some(delay)
        })
    }

    /// Returns the conn, and whether the request was sent with the dial.
    async fn open(
        &self,
        target: &Target,
        early: Option<Idempotent>,
        after: Duration,
    ) -> Result<(AnyConn, bool), Error> {
        let addr = || Box::new(target.addr.clone());
        let failed = |source: RegistryError| Error::Dial { addr: addr(), source };
        let transport = self.registry.transport(target.addr.scheme()).map_err(failed)?;
        if transport.caps().delivery == Delivery::Datagram {
            return Err(Error::Datagram { addr: addr() });
        }
        let dial = VerifiedDial::new(&transport, target).map_err(|error| failed(error.into()))?;
        if let Some(request) = early.filter(|_| dial.allows_request()) {
            return Ok((open_with_request(&transport, dial.target(), request, after).await?, true));
        }
        let trusted = CheckedTransport::trusted(transport.clone());
        match timeout(after, open_conn(&trusted, dial.target(), None)).await {
            Ok(Ok(conn)) if conn.info.caps.delivery == Delivery::Datagram => {
                Err(Error::Datagram { addr: addr() })
            }
            Ok(dialled) => Ok((dial.finish(dialled).map_err(|error| failed(error.into()))?, false)),
            Err(_) => Err(Error::Timeout { addr: addr(), after }),
        }
    }
}

/// Dials `target` with an early request. After an error the peer may have received it.
async fn open_with_request(
    transport: &AnyTransport,
    target: &Target,
    request: Idempotent,
    after: Duration,
) -> Result<AnyConn, Error> {
    let source = match timeout(after, transport.dial_with_request(target, request)).await {
        Ok(Ok(conn)) => return Ok(conn),
        Ok(Err(TransportError::TooLarge { len, max })) => {
            return Err(Error::TooLarge { len, max });
        }
        Ok(Err(source)) => source,
        Err(_) => TransportError::Timeout { doing: "dialling with a request".into(), after },
    };
    Err(Error::Uncertain { addr: Box::new(target.addr.clone()), source })
}

fn failure(error: &Error) -> DialFailure {
    match error {
        Error::Timeout { .. } => DialFailure::Timeout,
        _ => of_transport(error).map_or(DialFailure::Unusable, DialFailure::from),
    }
}

fn of_transport(error: &Error) -> Option<&TransportError> {
    match error {
        Error::Dial { source: RegistryError::Transport(source), .. }
        | Error::Uncertain { source, .. } => Some(source),
        _ => None,
    }
}
