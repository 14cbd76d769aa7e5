//! The key and the ticket of a node, as a program passes them.

use bytes::Bytes;
use rumormill_identity::SecretKey;

/// The key of a node, and its ticket if the cluster has tickets, in memory instead of in files.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Admission, Node, identity::SecretKey};
///
/// // A program may read the text from a store of secrets.
/// let text = SecretKey::generate().to_pem();
///
/// let key = SecretKey::from_pem(&text)?;
/// let admission = Admission::nodes([key.node()]);
/// let node = Node::builder("docs", admission).identity(key.clone()).start().await?;
/// assert_eq!(node.id(), key.node());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Identity {
    pub(super) key: SecretKey,
    pub(super) ticket: Option<Bytes>,
}

impl Identity {
    /// Adds the ticket that was issued for the key.
    #[must_use]
    pub fn with_ticket(mut self, ticket: impl Into<Bytes>) -> Self {
        self.ticket = Some(ticket.into());
        self
    }
}

impl From<SecretKey> for Identity {
    fn from(key: SecretKey) -> Self {
        Self { key, ticket: None }
    }
}
