//! The default of the transport option `keepalive` for nodes.
//!
//! Many firewalls forget a flow after 30 idle seconds, which is just when a transport over TCP sends its first
//! probe by default. The next call would then wait until the conn is replaced.

use rumormill_registry::{Error, Registry};
use rumormill_transport_api::OptionSpec;
use tracing::debug;

/// Sets the option for the transports that have it, unless the program or the configuration has set it.
pub(super) fn set_default(registry: &Registry) -> Result<(), Error> {
    // With another default, the option of a plug-in may have another meaning or unit.
    let is_keepalive = |spec: &OptionSpec| spec.name == OPTION && spec.default == OF_TRANSPORTS;
    for factory in registry.factories().filter(|factory| factory.options.iter().any(is_keepalive)) {
        let mut context = registry.context(factory.scheme)?;
        if context.options.get(OPTION).is_some() {
            continue;
        }
        context.options.insert(OPTION, OF_NODES);
        match registry.configure(factory.scheme, context) {
            Err(Error::AlreadyBuilt { scheme }) => {
                debug!(
                    scheme,
                    "the program has used this transport before, so it keeps its keepalive"
                );
            }
            result => result?,
        }
    }
    Ok(())
}

const OPTION: &str = "keepalive";
const OF_TRANSPORTS: &str = "30s";
const OF_NODES: &str = "20s";
