//! The TLS configurations of a node for WebSocket.
//!
//! ALPN distinguishes nodes from browsers. A node offers a name of its own before `http/1.1`, and
//! is asked for its certificate. Browsers are not, since they would prompt their users.

use std::{path::Path, sync::Arc};

use rumormill_identity::{
    read_authorities,
    tls::{Sessions, Tls},
};
use rumormill_transport_api::{Context, Credentials, Error, Result, with_causes};
use rustls::{ClientConfig, ServerConfig};
use tokio_rustls::TlsConnector;

/// The configuration that dials and listeners of a node share.
pub(super) struct TlsConfig {
    /// Between nodes, as over `tls`.
    pub(super) nodes: Dialing,
    /// For a host that may be a node or a web server. `None` if the credentials have authorities, which
    /// are then the only ones to trust.
    pub(super) nodes_and_web: Option<TlsConnector>,
    pub(super) server: Arc<ServerConfig>,
    credentials: Arc<Credentials>,
}

/// The configuration of a dial.
pub(super) struct Dialing {
    pub(super) tls: Tls,
    pub(super) connector: TlsConnector,
}

impl TlsConfig {
    pub(super) fn new(context: &Context) -> Result<Self> {
        let tls = Tls::new(context, HTTP, Sessions::Resumed)?;
        let mut server = ServerConfig::clone(tls.server());
        server.alpn_protocols = vec![NODES.to_vec(), HTTP.to_vec()];
        let credentials = context.credentials.clone().ok_or_else(|| {
            Error::unsupported("encrypting without a key", "give the node an identity")
        })?;
        let nodes_and_web =
            tls.proves_nodes().then(|| connector(tls.client_of_nodes_and_web(), &[NODES, HTTP]));
        let nodes = Dialing::new(tls, &[NODES, HTTP]);
        Ok(Self { nodes, nodes_and_web, server: server.into(), credentials })
    }

    /// Returns the configuration to dial web servers that one of the authorities in `ca` has
    /// certified.
    pub(super) fn web_servers(&self, ca: &Path) -> Result<Dialing> {
        let authorities = read_authorities(ca);
        let authorities = authorities.map_err(|error| Error::option("ca", with_causes(&error)))?;
        let Credentials { node, chain, key, .. } = &*self.credentials;
        let credentials =
            Credentials { node: *node, chain: chain.clone(), key: key.clone(), authorities };
        let context = Context { credentials: Some(credentials.into()), ..Context::default() };
        Ok(Dialing::new(Tls::new(&context, HTTP, Sessions::Never)?, &[HTTP]))
    }
}

impl Dialing {
    fn new(tls: Tls, protocols: &[&[u8]]) -> Self {
        Self { connector: connector(ClientConfig::clone(tls.client()), protocols), tls }
    }
}

fn connector(mut client: ClientConfig, protocols: &[&[u8]]) -> TlsConnector {
    client.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    Arc::new(client).into()
}

impl std::fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("TlsConfig").field(&self.nodes.tls).finish()
    }
}

/// The protocol that a node offers first (ALPN, RFC 7301). It shows a listener that the dialer has the
/// certificate of a node.
pub(super) const NODES: &[u8] = b"rumormill/ws";
/// The protocol that browsers offer, and reverse proxies select.
pub(super) const HTTP: &[u8] = b"http/1.1";
