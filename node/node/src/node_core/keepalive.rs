//! The default of the transport option `keepalive` for nodes.
//!
//! Many firewalls forget a flow after 30 idle seconds, which is just when a transport over TCP sends its first
//! probe by default. The next call would then wait until the conn is replaced.

use std::time::Duration;

use rumormill_primitives::quantity::format_duration;
use rumormill_registry::{Error, Registry};
use rumormill_transport_api::OptionSpec;
use tracing::debug;

/// Sets the option for the transports that have it, unless the program or the configuration has set it.
pub(super) fn set_default(registry: &Registry) -> Result<(), Error> {
    let probes_late = |spec: &OptionSpec| {
        spec.default_keepalive().is_some_and(|silence| silence.is_zero() || silence > MAX_SILENCE)
    };
    for factory in registry.factories().filter(|factory| factory.options.iter().any(probes_late)) {
        let mut context = registry.context(factory.scheme)?;
        if context.options.get(OPTION).is_some() {
            continue;
        }
        context.options.insert(OPTION, format_duration(MAX_SILENCE));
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

const OPTION: &str = OptionSpec::KEEPALIVE.name;
const MAX_SILENCE: Duration = Duration::from_secs(20);
