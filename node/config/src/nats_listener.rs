//! The schemes of a broker's listeners for NATS, which are no transports.

use rumormill_registry::Registry;

/// A broker's listener for NATS. A build without a broker knows them, too, since other members may have one.
// Complete: only our own crates see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NatsListener {
    /// For clients over TCP.
    Tcp,
    /// For clients over WebSocket, or for monitoring.
    Http,
}

impl NatsListener {
    /// Returns the listener with this scheme, unless a transport has the same one.
    pub fn of(registry: &Registry, scheme: &str) -> Option<Self> {
        match scheme {
            _ if registry.contains(scheme) => None,
            "nats" => Some(Self::Tcp),
            "nats+http" | "nats+ws" => Some(Self::Http),
            _ => None,
        }
    }
}
