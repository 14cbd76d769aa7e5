//! The readiness of a node whose service runs in another process, and reports its health through the admin API.
//!
//! A report moves the node between starting and ready. It never ends a drain, so the operator has the last word.

use std::time::Duration;

use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_state::Readiness;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tracing::{info, warn};

use super::Node;
use crate::tickets::{StateDir, StateError};

/// What the service has reported.
#[derive(Debug, Default)]
pub(super) struct ServiceHealth {
    /// The readiness is changed under this lock.
    last: Mutex<Option<Report>>,
    /// Keeps the saved drain in the order of the requests, and lets no report wait for the disk.
    saving: Mutex<()>,
}

#[derive(Debug)]
struct Report {
    expires: Instant,
    /// Has the task that waits for the expiry.
    _timer: JoinSet<()>,
}

impl Node {
    /// Notes that the service is healthy for so long. Zero says that it is unhealthy.
    pub(crate) fn report_health(&self, ttl: Duration) {
        let expires = Instant::now() + ttl;
        let node = self.downgrade();
        let mut timer = JoinSet::new();
        timer.spawn(boxed(async move {
            sleep_until(expires).await;
            if let Some(node) = node.upgrade() {
                node.apply_health("its service has not reported its health in time");
            }
        }));
        *self.0.service_health.last.lock() = Some(Report { expires, _timer: timer });
        self.apply_health("its service has reported that it is unhealthy");
    }

    /// Ends the last report now, since its service has gone.
    pub(crate) fn end_health(&self, cause: &str) {
        let ended = Report { expires: Instant::now(), _timer: JoinSet::new() };
        *self.0.service_health.last.lock() = Some(ended);
        self.apply_health(cause);
    }

    /// Whether a service has ever reported its health.
    pub(crate) fn has_health_reports(&self) -> bool {
        self.0.service_health.last.lock().is_some()
    }

    /// Whether a service reports its health, or is expected to.
    pub(crate) fn has_service(&self) -> bool {
        self.has_health_reports() || self.expects_health_reports()
    }

    /// Begins or ends the drain of an operator. Blocks while it writes to the state directory.
    ///
    /// # Errors
    /// The drain could not be saved or deleted. The node drains in both cases.
    pub(crate) fn set_drained(&self, is_drained: bool) -> Result<(), StateError> {
        let _saving = self.0.service_health.saving.lock();
        let settings = self.operator().settings();
        // Without health reports, a restart ends a drain, since scripts that drain and restart rely on that.
        let dir =
            settings.node.state_dir.filter(|_| settings.node.health_ttl.is_some() || !is_drained);
        let save = || dir.map_or(Ok(()), |dir| StateDir::new(dir).save_drained(is_drained));
        if is_drained {
            let report = self.0.service_health.last.lock();
            self.set_readiness(Readiness::Draining);
            drop(report);
            return save();
        }
        save()?;
        let report = self.0.service_health.last.lock();
        let is_healthy =
            report.as_ref().map_or_else(|| settings.node.health_ttl.is_none(), Report::is_valid);
        self.set_readiness(if is_healthy { Readiness::Ready } else { Readiness::Starting });
        Ok(())
    }

    /// Whether the node expects reports, and has none that is valid.
    pub(crate) fn is_unhealthy(&self) -> bool {
        let is_valid = self.0.service_health.last.lock().as_ref().map(Report::is_valid);
        is_valid.map_or_else(|| self.expects_health_reports(), |is_valid| !is_valid)
    }

    fn expects_health_reports(&self) -> bool {
        self.core().read_settings(|settings| settings.node.health_ttl.is_some())
    }

    fn apply_health(&self, cause: &str) {
        let report = self.0.service_health.last.lock();
        match (self.state().local().readiness(), report.as_ref().is_some_and(Report::is_valid)) {
            (Readiness::Starting, true) if self.set_readiness(Readiness::Ready) => {
                self.protocols().internals().expect_workers(WORKER_TIMEOUT);
                info!("the node takes work, since its service is healthy");
            }
            (Readiness::Ready | Readiness::Degraded, false)
                if self.set_readiness(Readiness::Starting) =>
            {
                warn!("the node takes no work, since {cause}");
            }
            _ => (),
        }
    }

    /// Returns false if the node has left, and so has no readiness.
    fn set_readiness(&self, readiness: Readiness) -> bool {
        self.state().set_readiness(readiness).is_ok()
    }
}

impl Report {
    fn is_valid(&self) -> bool {
        Instant::now() < self.expires
    }
}

/// How long calls without a worker get `Busy`, after the node has started or a protocol has lost its last one.
/// Callers whose `settle` is longer get `UnknownProtocol` after it.
pub(crate) const VACANCY_TIMEOUT: Duration = Duration::from_secs(60);
/// The same after the service has become healthy, since its check may be quicker than its workers.
const WORKER_TIMEOUT: Duration = Duration::from_secs(15);
