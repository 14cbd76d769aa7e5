//! The tests of the transport, in one program.

mod conformance;
mod nodes;
mod refusals;
#[cfg(target_os = "linux")]
mod relay;

use rumormill_identity::SecretKey;
use rumormill_transport_api::{AnyTransport, Context, Factory, Result};

/// Builds an instance with a new key.
fn build(factory: Factory, options: &[(&str, &str)]) -> Result<AnyTransport> {
    (factory.build)(&Context {
        options: options.iter().copied().collect(),
        credentials: Some(SecretKey::generate().credentials().into()),
        ..Context::default()
    })
}
