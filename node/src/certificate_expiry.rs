//! Monitors the expiry of the certificates of a node or a broker.

use std::time::Duration;

use rumormill_identity::ExpiryMonitor;
use rumormill_registry::Registry;
use tokio::time::{MissedTickBehavior, interval};

/// Returns a monitor to which the listeners of these transports report their certificates.
pub(crate) fn monitor(registry: &Registry) -> ExpiryMonitor {
    let monitor = ExpiryMonitor::default();
    for scheme in registry.schemes() {
        let configured = registry.context(scheme).and_then(|mut context| {
            context.extensions.insert(monitor.clone());
            registry.configure(scheme, context)
        });
        // A program may pass a transport that it has used already. Its listeners still warn.
        if let Err(error) = configured {
            tracing::debug!(scheme, %error, "the certificates of this transport get no metric");
        }
    }
    monitor
}

/// Warns of overdue certificates, even without handshakes and scrapes.
pub(crate) async fn keep_checking(monitor: ExpiryMonitor) {
    let mut checks = interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        checks.tick().await;
        monitor.check();
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(60);
