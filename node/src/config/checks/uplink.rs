//! Checks the addresses of a broker's uplink.

use rumormill_broker::nats::check_uplink;
use rumormill_transport_api::Addr;

use super::Checks;
use crate::config::{kind::ConfigKind, problem::Fault};

impl<K: ConfigKind> Checks<'_, K> {
    /// Checks the addresses, their options, and the files that these name.
    pub(in crate::config) fn check_uplink(&mut self, key: &'static str, hubs: &[Addr]) {
        if !hubs.is_empty()
            && let Err(error) = check_uplink(hubs)
        {
            // The value is not repeated, since it may have a password.
            let fault = Fault::Transport { problem: error.to_string().into() };
            self.diagnostics.push(&self.location_of(key), key, None, fault);
        }
    }
}
