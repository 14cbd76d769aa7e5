//! The rustls configurations of a node, with and without session resumption.

use std::sync::Arc;

use rumormill_identity::tls::{Sessions, Tls};
use rumormill_transport_api::{Context, Result};
use rustls::ServerConfig;
use tokio_rustls::TlsConnector;

use super::PROTOCOL;

/// The configuration that dials and listeners of a node share.
pub(super) struct TlsConfig {
    pub(super) tls: Tls,
    pub(super) connector: TlsConnector,
    pub(super) server: Arc<ServerConfig>,
}

impl TlsConfig {
    pub(super) fn new(context: &Context, sessions: Sessions) -> Result<Self> {
        let tls = Tls::new(context, PROTOCOL, sessions)?;
        let (connector, server) = (tls.client().clone().into(), tls.server().clone());
        Ok(Self { connector, tls, server })
    }
}

impl std::fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TlsConfig").field(&self.tls).finish()
    }
}
