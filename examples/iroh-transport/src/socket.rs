//! An endpoint of iroh that stays open as long as a listener or a conn uses it.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use iroh::{
    Endpoint, RelayMode, SecretKey,
    dns::DnsResolver,
    endpoint::{BindError, PortmapperConfig, presets},
};
use rumormill_transport_api::{
    Addr, Conn, Counters, Error, Framing, Info, NodeId, PeerIdentity, Result,
};
use tokio::time::timeout;

use crate::{
    address::{self, node_id},
    driver::{self, Backlog, DriverGuard},
    mode::Mode,
    settings::Settings,
};

/// A bound endpoint and its driver.
pub(crate) struct Socket {
    pub(crate) endpoint: Endpoint,
    pub(crate) addr: Addr,
    _driver: DriverGuard,
}

/// Keeps a socket open.
pub(crate) type SocketRef = Arc<Socket>;

impl Socket {
    /// Binds `local`, or else any port. Dialers are refused once the backlog is dropped.
    pub(crate) async fn bind<M: Mode>(
        key: &SecretKey,
        local: Option<SocketAddr>,
        settings: &Settings,
        counters: &Arc<Counters>,
    ) -> io::Result<(SocketRef, Backlog<M>)> {
        let endpoint = bind_endpoint::<M>(key, local, settings).await?;
        let (driver, backlog) =
            driver::spawn(endpoint.clone(), settings.handshake_timeout, counters.clone());
        let bound = endpoint.bound_sockets().first().copied();
        let addr =
            address::of_node(M::SCHEME, node_id(endpoint.id()), bound).map_err(io::Error::other)?;
        Ok((Arc::new(Self { endpoint, addr, _driver: driver }), backlog))
    }

    pub(crate) async fn wait_for_relay(&self, after: Duration) -> Result<()> {
        timeout(after, self.endpoint.online()).await.map_err(|_| Error::Timeout {
            doing: "connecting to the relay that `transports.iroh.relay` names".into(),
            after,
        })
    }

    /// Returns the conn to a peer whose key iroh has verified.
    pub(crate) fn conn<M: Mode>(
        self: &SocketRef,
        opened: M,
        peer: NodeId,
        remote: Addr,
        framing: Framing,
    ) -> Conn<M::Reader, M::Writer> {
        let mut info = Info::new(self.addr.clone(), remote, M::caps(framing));
        info.proof = Some(PeerIdentity::Node(peer));
        let (reader, writer) = opened.split(self.clone(), framing);
        Conn { info, reader, writer }
    }
}

async fn bind_endpoint<M: Mode>(
    key: &SecretKey,
    local: Option<SocketAddr>,
    settings: &Settings,
) -> io::Result<Endpoint> {
    // iroh's own resolver would fall back to public name servers.
    let resolver = DnsResolver::builder().with_system_defaults().disable_fallback().build();
    // This preset has no relays, and neither publishes nor looks up keys in DNS.
    let mut builder = Endpoint::builder(presets::Minimal)
        .dns_resolver(resolver)
        // Another crate of the program may have enabled iroh's feature for it.
        .portmapper_config(PortmapperConfig::Disabled)
        .secret_key(key.clone())
        .alpns(vec![M::ALPN.to_vec()])
        .transport_config(M::quic_config());
    if let Some(relay) = &settings.relay {
        builder = builder.relay_mode(RelayMode::custom([relay.clone()]));
    }
    if let Some(local) = local {
        builder = builder.clear_ip_transports().bind_addr(local).map_err(io::Error::other)?;
    }
    builder.bind().await.map_err(|error| match error {
        BindError::Sockets { source, .. } => source,
        error => io::Error::other(error),
    })
}
