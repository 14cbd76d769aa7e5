//! Checks of a broker, whether it stands alone or in a node.

use std::path::Path;

use rumormill_transport_api::Addr;

use super::{Checks, ListenAddr};
use crate::config::{
    broker::{Draft, Server},
    kind::ConfigKind,
    origin::SourceLocation,
    problem::Fault,
};

impl<K: ConfigKind> Checks<'_, K> {
    /// Checks what all brokers have. `addrs` are those at which it listens; `None` if they are invalid.
    pub(super) fn check_broker(&mut self, addrs: Option<&[Addr]>) {
        if let Some(addrs) = addrs {
            self.check_fits_transports(addrs);
            self.check_certificates(addrs);
            self.check_access(addrs);
        }
        #[cfg(feature = "nats")]
        self.check_uplink(addrs);
        let publish_window = self.draft.hosted().publish_window;
        self.check_fits_largest_message(K::BROKER_KEYS.publish_window, publish_window);
        let memory = self.draft.hosted().limits.memory;
        self.check_fits_largest_message(K::BROKER_KEYS.memory, Some(memory));
    }

    /// Checks the addresses of the uplink, their options, and the files that these name.
    #[cfg(feature = "nats")]
    fn check_uplink(&mut self, addrs: Option<&[Addr]>) {
        let key = K::BROKER_KEYS.uplink;
        let hubs = &self.draft.hosted().settings.uplink;
        if hubs.is_empty() {
            return;
        }
        // A broker that is no node always has an address.
        if addrs.is_some_and(<[Addr]>::is_empty) {
            let problem = "but the node hosts no broker; set broker.listen";
            self.reject_beside(key, "broker.listen", problem);
        } else if let Err(error) = rumormill_broker::nats::check_uplink(hubs) {
            // The value is not repeated, since it may have a password.
            let fault = Fault::Transport { problem: error.to_string().into() };
            self.diagnostics.push(&self.location_of(key), key, None, fault);
        }
    }
}

impl Checks<'_, Draft> {
    pub(in crate::config) fn check_server(&mut self) {
        let addrs = self.check_server_addresses();
        self.check_broker(addrs.as_deref());
        self.check_topics();
        self.check_common();
        self.check_transports();
        if self.draft.hosted.topics.is_empty() && !self.invalid_keys.contains("topics") {
            let remedy = "add a table [[topics]] with a name, or --topic NAME";
            self.diagnostics.push(
                &SourceLocation::unset(),
                "topics",
                None,
                Fault::Missing { remedy },
            );
        }
    }

    /// Returns all addresses at which the broker listens, unless one of them is invalid.
    fn check_server_addresses(&mut self) -> Option<Vec<Addr>> {
        let Server { bind_address, socket_path, listen, .. } = self.draft.config.server.clone();
        self.check_listen_addresses("server.listen", &listen);
        self.check_streams("server.listen", &listen);
        let tcp = ListenAddr::tcp("server.bind_address", bind_address);
        let unix = ListenAddr::unix("server.socket_path", socket_path.as_deref());
        let listeners: Vec<_> = tcp.into_iter().chain(unix).collect();
        if socket_path.is_some_and(|path| !is_socket_path(&path)) {
            let problem = "but a socket's path begins at the root; write it whole";
            self.reject("server.socket_path", problem);
        } else {
            listeners.iter().for_each(|listener| self.check_listener(listener));
        }
        let all = listeners.into_iter().chain(ListenAddr::list("server.listen", &listen)).collect();
        self.check_listeners(all);
        let addrs = self.draft.config.addresses();
        addrs.map_err(|error| self.reject("server.socket_path", &format!("but {error}"))).ok()
    }
}

/// Whether the transport `unix` can listen at this path.
fn is_socket_path(path: &Path) -> bool {
    path.is_absolute() && path.file_name().is_some()
}
