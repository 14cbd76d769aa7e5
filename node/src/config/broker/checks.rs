//! Checks of a broker's configuration.

use std::path::Path;

use super::{Draft, Server};
use crate::config::{
    checks::{Checks, ListenAddr},
    origin::SourceLocation,
    problem::Fault,
    table::certificates::OF_BROKER,
};

impl Checks<'_, Draft> {
    pub(super) fn run_of_broker(&mut self) {
        self.check_server_addresses();
        #[cfg(feature = "nats")]
        self.check_uplink("server.uplink", &self.draft.settings.broker.uplink.clone());
        self.check_fits_largest_message("server.publish_window", self.draft.publish_window);
        self.check_fits_largest_message(
            "server.memory",
            Some(self.draft.config.broker.limits.memory),
        );
        self.check_topics();
        let has_origins = !self.draft.settings.admin_origins.is_empty();
        let read_token = self.draft.settings.admin_read_token.clone();
        self.check_admin(&self.draft.config.admin.clone(), read_token.as_deref(), has_origins);
        self.check_transports();
        if self.draft.topics.is_empty() && !self.invalid_keys.contains("topics") {
            let remedy = "add a table [[topics]] with a name, or --topic NAME";
            self.diagnostics.push(
                &SourceLocation::unset(),
                "topics",
                None,
                Fault::Missing { remedy },
            );
        }
    }

    fn check_server_addresses(&mut self) {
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
        self.check_listeners(&self.draft.config.admin.clone(), all);
        match self.draft.config.addresses() {
            Ok(addrs) => {
                self.check_fits_transports(&addrs);
                let certificates = self.draft.certificates.clone();
                self.check_certificates(OF_BROKER, &certificates, &addrs);
                self.check_access(OF_BROKER, certificates, &addrs);
            }
            Err(error) => self.reject("server.socket_path", &format!("but {error}")),
        }
    }
}

/// Whether the transport `unix` can listen at this path.
fn is_socket_path(path: &Path) -> bool {
    path.is_absolute() && path.file_name().is_some()
}
