//! The shortest way to a client.

use std::sync::Arc;

use rumormill_identity::SecretKey;
use rumormill_registry::Registry;

use super::{Client, ClientConfig, ClientError};

/// Connects to the broker at an address, over any transport that the program links. The client
/// reconnects when its connection is lost.
///
/// ```no_run
/// # async fn example() -> Result<(), rumormill_broker::ClientError> {
/// let client = rumormill_broker::connect("tcp://127.0.0.1:4322").await?;
/// client.publish_to("events", "hello").await?;
/// # Ok(())
/// # }
/// ```
///
/// Over `tls` and `quic`, the client uses a new key and accepts any broker: the connection is
/// encrypted, but neither side is authenticated. [`Client::connect`] takes a key, the id of the
/// expected broker, several addresses, and limits.
///
/// Cancel-safe: a connection that was opened is closed.
///
/// # Errors
/// [`ClientError::Address`], [`ClientError::Connect`] and [`ClientError::Registry`].
///
/// # Panics
/// Outside of a tokio runtime with time enabled.
pub async fn connect(addr: impl AsRef<str>) -> Result<Client, ClientError> {
    let addr = addr.as_ref().parse().map_err(ClientError::Address)?;
    let registry = Registry::linked()?.with_credentials(SecretKey::generate().credentials().into());
    Ok(Client::connect(Arc::new(registry), [addr], ClientConfig::default()).await?)
}
