//! The configuration of quinn.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use quinn::{
    ClientConfig, EndpointConfig, IdleTimeout, MtuDiscoveryConfig, ServerConfig, TransportConfig,
    crypto::rustls::{NoInitialCipherSuite, QuicClientConfig, QuicServerConfig},
};
use rumormill_identity::tls::Tls;
use rumormill_quic_socket::{CongestionControl, transport_config};
use rumormill_transport_api::{Error, Result};

use crate::{
    Settings, full_mtu_hosts::MtuSearch, initial_conns::patient_id, settings::ExtraSettings,
    stateless_reset::ResetSecret,
};

/// The protocol that both sides must negotiate (ALPN, RFC 7301).
pub(crate) const PROTOCOL: &[u8] = b"rumormill/1";

/// The configurations of dialled connections. The peer cannot open streams on them.
pub(crate) struct ClientConfigs {
    usual: ClientConfigPair,
    /// For connections whose first packets may bring a request.
    early: ClientConfigPair,
}

struct ClientConfigPair {
    bisection: ClientConfig,
    maximum_first: ClientConfig,
}

impl ClientConfigs {
    pub(crate) fn new(
        tls: &Tls,
        settings: &Settings,
        congestion: CongestionControl,
    ) -> Result<Self> {
        let usual = rustls::ClientConfig::clone(tls.client());
        // Both have the same sessions.
        let mut early = usual.clone();
        early.enable_early_data = true;
        Ok(Self {
            usual: ClientConfigPair::new(usual, settings, congestion)?,
            early: ClientConfigPair::new(early, settings, congestion)?,
        })
    }

    pub(crate) fn usual(&self, search: MtuSearch) -> ClientConfig {
        self.usual.get(search)
    }

    pub(crate) fn early(&self, search: MtuSearch) -> ClientConfig {
        self.early.get(search)
    }
}

impl ClientConfigPair {
    fn new(
        tls: rustls::ClientConfig,
        settings: &Settings,
        congestion: CongestionControl,
    ) -> Result<Self> {
        let crypto = Arc::new(QuicClientConfig::try_from(tls).map_err(no_suite)?);
        let config = |search| {
            let mut config = ClientConfig::new(crypto.clone());
            config
                .transport_config(Arc::new(transport(settings, congestion, 0, search)))
                .initial_dst_cid_provider(Arc::new(patient_id));
            config
        };
        Ok(Self {
            bisection: config(MtuSearch::Bisection),
            maximum_first: config(MtuSearch::MaximumFirst),
        })
    }

    fn get(&self, search: MtuSearch) -> ClientConfig {
        match search {
            MtuSearch::Bisection => self.bisection.clone(),
            MtuSearch::MaximumFirst => self.maximum_first.clone(),
        }
    }
}

/// The configurations of a listener, and of the connections that it accepts.
pub(crate) struct ServerConfigs {
    listening: ServerConfig,
    congestion: CongestionControl,
}

impl ServerConfigs {
    pub(crate) fn new(tls: &Tls, settings: &Settings, extra: ExtraSettings) -> Result<Self> {
        let mut server = rustls::ServerConfig::clone(tls.server());
        if !settings.resumption {
            server.send_tls13_tickets = 0;
        }
        if extra.early_bytes > 0 {
            // QUIC allows no other value (RFC 9001, section 4.6.1). Its own flow control is the limit.
            server.max_early_data_size = u32::MAX;
        }
        let crypto = QuicServerConfig::try_from(server).map_err(no_suite)?;
        let mut config = ServerConfig::with_crypto(Arc::new(crypto));
        config
            .max_incoming(MAX_INCOMING)
            .incoming_buffer_size(INCOMING_BYTES)
            .incoming_buffer_size_total(INCOMING_BYTES_TOTAL);
        Ok(Self { listening: config, congestion: extra.congestion })
    }

    /// Returns the configuration of the listener's socket.
    pub(crate) fn listening(&self) -> ServerConfig {
        self.listening.clone()
    }

    /// Returns the configuration of an accepted connection, whose peer may open `conns` conns at first.
    pub(crate) fn accepted(
        &self,
        settings: &Settings,
        conns: u32,
        search: MtuSearch,
    ) -> Arc<ServerConfig> {
        let mut config = self.listening();
        config.transport_config(Arc::new(transport(settings, self.congestion, conns, search)));
        Arc::new(config)
    }
}

/// Returns the configuration of the socket at `local`.
pub(crate) fn endpoint(
    settings: &Settings,
    resets: &ResetSecret,
    local: SocketAddr,
    is_listener: bool,
) -> io::Result<EndpointConfig> {
    let ids = resets.ids(local);
    let mut config = EndpointConfig::new(resets.token_key(local));
    config
        .cid_generator(move || Box::new(ids.clone()))
        .max_udp_payload_size(settings.mtu.max(ETHERNET))
        .map_err(|e| io::Error::new(io::ErrorKind::InvalidInput, e))?;
    if is_listener {
        // All peers of a restarted listener learn of it at once. A socket that only dials keeps
        // quinn's limit, since it resets whatever looks like a dialer.
        config.min_reset_interval(Duration::ZERO);
    }
    Ok(config)
}

fn transport(
    settings: &Settings,
    congestion: CongestionControl,
    conns: u32,
    search: MtuSearch,
) -> TransportConfig {
    let mut config = transport_config(congestion);
    config
        .max_concurrent_bidi_streams(conns.into())
        .max_concurrent_uni_streams(0u32.into())
        .datagram_receive_buffer_size(None)
        .stream_receive_window(settings.conn_window.into())
        .receive_window(settings.peer_window.into())
        .send_window(settings.send_window.into())
        .max_idle_timeout(IdleTimeout::try_from(settings.idle).ok())
        .keep_alive_interval(settings.keep_alive_interval())
        .mtu_discovery_config(discovery(settings.mtu, search));
    config
}

fn discovery(mtu: u16, search: MtuSearch) -> Option<MtuDiscoveryConfig> {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(mtu);
    if search == MtuSearch::MaximumFirst {
        // quinn tries the upper bound if the middle is nearer than this.
        discovery.minimum_change(mtu.saturating_sub(MIN_MTU) / 2 + 1);
    }
    (MIN_MTU < mtu).then_some(discovery)
}

fn no_suite(_: NoInitialCipherSuite) -> Error {
    Error::unsupported(
        "QUIC without AES-128-GCM",
        "build rustls with a provider that has TLS13_AES_128_GCM_SHA256",
    )
}

/// First packets of dialers that may wait to be handled, at most 1.5 KiB each. Further ones are
/// ignored.
const MAX_INCOMING: usize = 4096;
/// Bytes that are buffered for a dialer before its first packet has been handled.
const INCOMING_BYTES: u64 = 16 << 10;
/// The same for all dialers together.
const INCOMING_BYTES_TOTAL: u64 = 4 << 20;
/// The largest UDP payload in an Ethernet frame with IPv4. Peers may send it whatever our own MTU
/// is.
const ETHERNET: u16 = 1472;
/// The smallest UDP payload that every QUIC path supports.
const MIN_MTU: u16 = 1200;

#[cfg(test)]
mod tests {
    use quinn::{Endpoint, congestion::Bbr};
    use rumormill_identity::{SecretKey, tls::Sessions};
    use rumormill_testkit::soon;
    use rumormill_transport_api::{Context, Options, Target};

    use super::*;

    #[tokio::test]
    async fn both_sides_use_bbr_only_with_the_option() {
        assert_eq!(soon(use_bbr(Options::default())).await, [false, false]);
        let options = [("congestion", "bbr")].into_iter().collect();
        assert_eq!(soon(use_bbr(options)).await, [true, true]);
    }

    /// Returns whether a dialled and an accepted connection use BBR.
    async fn use_bbr(options: Options) -> [bool; 2] {
        let settings = Settings::default().with(&options).unwrap();
        let extra = ExtraSettings::default().with(&options).unwrap();
        let credentials = Some(Arc::new(SecretKey::generate().credentials()));
        let context = Context { credentials, ..Context::default() };
        let tls = Tls::new(&context, PROTOCOL, Sessions::Never).unwrap();
        let servers = ServerConfigs::new(&tls, &settings, extra).unwrap();
        let clients = ClientConfigs::new(&tls, &settings, extra.congestion).unwrap();

        let endpoint =
            Endpoint::server(servers.listening(), "127.0.0.1:0".parse().unwrap()).unwrap();
        let to = endpoint.local_addr().unwrap();
        let target = Target::new(format!("quic://{to}").parse().unwrap());
        let name = tls.server_name(&target, "", to).unwrap();
        let dialling =
            endpoint.connect_with(clients.usual(MtuSearch::Bisection), to, &name).unwrap();
        let config = servers.accepted(&settings, 1, MtuSearch::Bisection);
        let accepting = endpoint.accept().await.unwrap().accept_with(config).unwrap();
        [dialling.await, accepting.await]
            .map(|connection| connection.unwrap().congestion_state().into_any().is::<Bbr>())
    }
}
