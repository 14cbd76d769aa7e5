//! The transports of a broker, which prove names if it has certificates.

use std::sync::Arc;

use rumormill_registry::{Registry, Result};

use crate::{
    config::{Loaded, broker::carry_frames},
    live_certificates::LiveCertificates,
};

/// Sets the certificates for all transports that encrypt. None of them may have been built.
pub(crate) fn use_certificates(registry: &Registry, certificates: &LiveCertificates) -> Result<()> {
    for factory in registry.factories().filter(|factory| factory.caps.secure) {
        let mut context = registry.context(factory.scheme)?;
        context.credentials = Some(certificates.credentials());
        context.extensions.insert(certificates.clone());
        registry.configure(factory.scheme, context)?;
    }
    Ok(())
}

/// Returns the transports for the broker that a node hosts: further instances of the node's own
/// ones, since those of the cluster prove its node id, and carry no longer messages than it needs.
pub(crate) fn of_hosted_broker(node: &Registry, loaded: &Loaded) -> Result<Arc<Registry>> {
    let Loaded { config, files, certificates, .. } = loaded;
    let registry = Registry::of(node.factories().copied())?;
    for scheme in node.schemes() {
        registry.configure(scheme, node.context(scheme)?)?;
    }
    if let Some(certificates) = certificates {
        use_certificates(&registry, certificates)?;
    }
    carry_frames(&registry, &config.broker.listen, config.broker.config.limits.max_frame())?;
    Ok(registry.with_credentials(files.key.credentials().into()).into())
}
