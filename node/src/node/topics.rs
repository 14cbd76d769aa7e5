//! The topics of the cluster.

use rumormill_gossip::{Topic, TopicError};

use super::Node;

impl Node {
    /// Returns the topic of the cluster with this name: a broadcast that waits for room, and arrives in
    /// the order of its origin. It needs no broker. The handle does not keep the node running.
    ///
    /// # Errors
    /// [`TopicError::InvalidName`].
    pub fn topic(&self, name: &str) -> Result<Topic, TopicError> {
        self.0.gossip.topic(name)
    }
}
