//! The configuration of QUIC connections.

use std::sync::Arc;

use quinn::{
    ClientConfig, IdleTimeout, ServerConfig, TransportConfig,
    crypto::rustls::{NoInitialCipherSuite, QuicClientConfig, QuicServerConfig},
};
use rumormill_quic_socket::transport_config;
use rumormill_transport_api::{Error, Result};

use crate::Settings;

/// The protocol that both sides must negotiate (ALPN, RFC 9114).
pub(crate) const HTTP3: &[u8] = b"h3";

pub(crate) fn client(tls: rustls::ClientConfig, settings: &Settings) -> Result<ClientConfig> {
    let crypto = QuicClientConfig::try_from(tls).map_err(no_suite)?;
    let mut config = ClientConfig::new(Arc::new(crypto));
    config.transport_config(Arc::new(transport(settings, 0)));
    Ok(config)
}

pub(crate) fn server(tls: Arc<rustls::ServerConfig>, settings: &Settings) -> Result<ServerConfig> {
    let crypto = QuicServerConfig::try_from(tls).map_err(no_suite)?;
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    config
        .transport_config(Arc::new(transport(settings, MAX_STREAMS)))
        .max_incoming(MAX_INCOMING)
        .incoming_buffer_size(INCOMING_BYTES)
        .incoming_buffer_size_total(INCOMING_BYTES_TOTAL);
    Ok(config)
}

fn transport(settings: &Settings, streams: u32) -> TransportConfig {
    let mut config = transport_config(settings.congestion);
    config
        .max_concurrent_bidi_streams(streams.into())
        .max_concurrent_uni_streams(MAX_CONTROL_STREAMS.into())
        .datagram_receive_buffer_size(Some(if settings.datagrams {
            DATAGRAM_BYTES
        } else {
            1 << 16
        }))
        .datagram_send_buffer_size(DATAGRAM_BYTES)
        .stream_receive_window(STREAM_WINDOW.into())
        .receive_window((2 * STREAM_WINDOW).into())
        .send_window(SEND_WINDOW)
        .max_idle_timeout(IdleTimeout::try_from(settings.idle).ok())
        // Two of them may get lost.
        .keep_alive_interval(Some(settings.idle / 3));
    config
}

fn no_suite(_: NoInitialCipherSuite) -> Error {
    Error::unsupported(
        "QUIC without AES-128-GCM",
        "build rustls with a provider that has TLS13_AES_128_GCM_SHA256",
    )
}

/// The streams that a dialer may open: the request for the session, and the conn.
const MAX_STREAMS: u32 = 2;
/// The streams in one direction that HTTP/3 needs (RFC 9114, section 6.2). Peers cannot open others.
const MAX_CONTROL_STREAMS: u32 = 3;
/// Bytes that a peer may send on a stream before they are read.
const STREAM_WINDOW: u32 = 1 << 20;
/// Bytes that may be sent and not yet acknowledged. Beyond it writers wait.
const SEND_WINDOW: u64 = 4 << 20;
/// Bytes of datagrams that may wait to be sent, and to be read. Older ones are dropped for newer ones.
const DATAGRAM_BYTES: usize = 1 << 20;
/// First packets of dialers that may wait to be handled, at most 1.5 KiB each. Further ones are
/// ignored.
const MAX_INCOMING: usize = 4096;
/// Bytes that are buffered for a dialer before its first packet has been handled.
const INCOMING_BYTES: u64 = 16 << 10;
/// The same for all dialers together.
const INCOMING_BYTES_TOTAL: u64 = 4 << 20;

#[cfg(test)]
mod tests {
    use quinn::{Endpoint, congestion::Bbr};
    use rumormill_identity::{
        SecretKey,
        tls::{Sessions, Tls},
    };
    use rumormill_testkit::soon;
    use rumormill_transport_api::{Context, Options, Target};

    use super::*;

    #[tokio::test]
    async fn both_sides_use_bbr_only_with_the_option() {
        assert_eq!(soon(use_bbr(Options::default())).await, [false, false]);
        let options = [("congestion", "bbr")].into_iter().collect();
        assert_eq!(soon(use_bbr(options)).await, [true, true]);
    }

    /// Returns whether an accepted and a dialled connection use BBR.
    async fn use_bbr(options: Options) -> [bool; 2] {
        let settings = Settings::default().with(&options).unwrap();
        let credentials = Some(Arc::new(SecretKey::generate().credentials()));
        let context = Context { credentials, ..Context::default() };
        let tls = Tls::new(&context, HTTP3, Sessions::Never).unwrap();
        let server = server(tls.server().clone(), &settings).unwrap();
        let client = client(rustls::ClientConfig::clone(tls.client()), &settings).unwrap();

        let endpoint = Endpoint::server(server, "127.0.0.1:0".parse().unwrap()).unwrap();
        let to = endpoint.local_addr().unwrap();
        let target = Target::new(format!("wt://{to}").parse().unwrap());
        let name = tls.server_name(&target, "", to).unwrap();
        let dialling = endpoint.connect_with(client, to, &name).unwrap();
        let accepting = endpoint.accept().await.unwrap();
        [accepting.await, dialling.await]
            .map(|connection| connection.unwrap().congestion_state().into_any().is::<Bbr>())
    }
}
