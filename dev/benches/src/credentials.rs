//! Credentials for transports that encrypt.

use rumormill_identity::SecretKey;
use rumormill_transport_api::Context;

/// Returns new credentials for this process.
pub(crate) fn credentials() -> Context {
    let credentials = SecretKey::generate().credentials();
    Context { credentials: Some(credentials.into()), ..Context::default() }
}
