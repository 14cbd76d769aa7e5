//! The `INFO` that a client gets first, and whenever it has changed.

use std::net::SocketAddr;

use serde_json::json;

use super::{
    server::{Server, State},
    settings::{Protocol, Settings},
};
use crate::ConnId;

/// The fields of an `INFO` that depend on the conn.
pub(super) struct Info {
    pub(super) conn: ConnId,
    pub(super) local: SocketAddr,
    pub(super) peer: SocketAddr,
}

impl Info {
    /// Returns the line. `nonce` is what a client signs to prove its nkey.
    pub(super) fn encode(
        &self,
        server: &Server,
        settings: &Settings,
        state: &State,
        nonce: Option<&str>,
    ) -> String {
        let mut info = json!({
            "server_id": server.id,
            "server_name": settings.server_name,
            "version": state.version(),
            "go": "",
            "proto": 1,
            "host": self.local.ip().to_string(),
            "port": self.local.port(),
            "headers": true,
            "auth_required": !server.accounts.borrow().is_empty(),
            "tls_required": settings.tls.is_some() && !settings.has_optional_tls(),
            "tls_verify": settings.tls.as_ref().is_some_and(|tls| tls.ca.is_some()),
            "max_payload": state.announced_max_payload(),
            "client_id": self.conn.0,
            "client_ip": self.peer.ip().to_string(),
        });
        // These are addresses for TCP.
        if !state.connect_urls.is_empty() && settings.protocol == Protocol::Tcp {
            info["connect_urls"] = state.connect_urls.iter().map(|url| &**url).collect();
        }
        if settings.has_optional_tls() {
            info["tls_available"] = true.into();
        }
        if let Some(hub) = &state.hub {
            if hub.api_level > 0 {
                info["api_lvl"] = hub.api_level.into();
            }
            if hub.has_jetstream {
                info["jetstream"] = true.into();
            }
        }
        if state.is_lame_duck {
            info["ldm"] = true.into();
        }
        if let Some(nonce) = nonce {
            info["nonce"] = nonce.into();
        }
        format!("INFO {info}\r\n")
    }
}
