//! Passes the zone of this node to the driver.

use std::sync::Arc;

use crate::driver::{internals::GossipInternals, topic_hub::TopicHub};

/// Sets the zone that the node announces in its record. It does not keep the node running.
#[derive(Debug)]
pub struct ZoneSetter(Arc<TopicHub>);

impl GossipInternals<'_> {
    /// Returns the setter of this node's zone, for the layer that has the tags.
    pub fn zone_setter(&self) -> ZoneSetter {
        ZoneSetter(Arc::clone(&self.topics))
    }
}

impl ZoneSetter {
    /// Sets the zone. Setting the same one again changes nothing.
    pub fn set(&self, name: Option<&str>) {
        *self.0.new_zone.lock() = Some(name.map(Box::from));
        self.0.queue.wake.notify_one();
    }
}
