//! The `INFO` that a client gets first, and whenever it has changed.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{
    server::{Server, State},
    settings::Settings,
};
use crate::ConnId;

/// The fields of a client's `INFO` that do not change.
pub(super) struct Info(Value);

impl Info {
    pub(super) fn new(
        server: &Server,
        settings: &Settings,
        conn: ConnId,
        (local, peer): (SocketAddr, SocketAddr),
    ) -> Self {
        Self(json!({
            "server_id": server.id,
            "server_name": concat!("rumormill-", env!("CARGO_PKG_VERSION")),
            "version": VERSION,
            "go": "",
            "proto": 1,
            "host": local.ip().to_string(),
            "port": local.port(),
            "headers": true,
            "auth_required": settings.auth.is_some(),
            "tls_required": settings.tls.is_some(),
            "tls_verify": settings.tls.as_ref().is_some_and(|tls| tls.ca.is_some()),
            "client_id": conn.0,
            "client_ip": peer.ip().to_string(),
        }))
    }

    /// Returns the line. `nonce` is what a client signs to prove its nkey.
    pub(super) fn encode(&self, state: &State, nonce: Option<&str>) -> String {
        let mut info = self.0.clone();
        info["max_payload"] = state.max_payload.into();
        if !state.connect_urls.is_empty() {
            info["connect_urls"] = state.connect_urls.iter().map(|url| &**url).collect();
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

/// The version of nats-server whose protocol this is. Clients choose their features by it.
const VERSION: &str = "2.9.0";
