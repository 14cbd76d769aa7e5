//! Monitors the expiry of the certificates of a node or a broker.

use rumormill_identity::ExpiryMonitor;
use rumormill_registry::Registry;

/// Returns a monitor to which the listeners of these transports report their certificates.
pub fn monitor(registry: &Registry) -> ExpiryMonitor {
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
