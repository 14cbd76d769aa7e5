//! Messages over DTLS 1.2 and 1.3: scheme `dtls`, addresses `dtls://host:port`.
//!
//! Each message is one DTLS record in its own datagram. It arrives whole, unaltered and at most
//! once, but it may be delayed or lost. Both sides always authenticate.
//!
//! - **Versions**: a dial uses DTLS 1.3, or 1.2 with the option `version=1.2`. Listeners accept both.
//! - **Cookies**: a listener stores no state for a peer until the peer has returned a cookie, which
//!   proves that it receives packets at its address. No reply to a peer without a cookie is longer
//!   than its request.
//! - **Sockets**: a listener has one, and each dial has its own. So there can be any number of connections between
//!   two peers. A dial cannot come [from](Target::from) a listener.
//! - **Closing** ends both directions ([`End::Whole`](rumormill_transport_api::End)). The close
//!   notification is sent several times, since any datagram may be lost. If all copies are lost, or
//!   if the process is killed, the peer sees only silence, so your protocol needs timeouts.
//! - **Keep reading**: the connection handles some control messages only while you read from it.
//!   The reader answers a peer that retransmits the end of its handshake, and processes the peer's
//!   acks of new keys. DTLS 1.3 renews its keys after about 8 million messages.
//! - **Reconnecting**: if a peer has lost its connection and dials again from the same address, the
//!   new connection replaces the old one. A read from the old one returns
//!   [`Cut`](rumormill_transport_api::Error::Cut). A peer whose address changes has to dial again.
//!
//! # Identity
//!
//! This transport supports only ECDSA keys. A node generates a P-256 key when it starts, and
//! presents a certificate for it that is signed with the node's own key. If you configure
//! certificate authorities, a peer proves a name instead, as over `tls`. Its key must be an ECDSA
//! key on the curve P-256 or P-384, and one of the listed authorities must have issued its
//! certificate directly, since intermediate certificates are not sent.
//!
//! # Sizes
//!
//! A message has at most 16,384 bytes. A message that is larger than [`Caps::packet`] is
//! fragmented, and is lost if any fragment is lost. As over `udp`, an endpoint probes for the
//! packet size of the path.
//!
//! # Limits
//!
//! The socket has the same limits as for `udp`, except that the limit `peers` counts only peers
//! that have returned a cookie. Handshakes are limited by [`Settings::handshakes`] and
//! [`Settings::handshake`].
//!
//! # Other implementations
//!
//! Tested with the client and server of OpenSSL 3.0, which speak DTLS 1.2. DTLS 1.3 has been tested
//! between rumormill's own peers only. A client must send its ClientHello in one datagram, and
//! offer a key for X25519, P-256 or P-384 in it. With DTLS 1.2, it must also offer
//! ChaCha20-Poly1305.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod dial;
mod listener;

mod conn;
mod settings;

mod handshake;

mod client_hello;
mod cookies;
mod crypto;
mod session;

pub use conn::{DtlsConn, DtlsReader, DtlsWriter};
pub use listener::DtlsListener;
pub use rumormill_udp_socket::Settings as UdpSettings;
pub use settings::{Settings, Version};

use std::{fmt, sync::Arc, time::Duration};

use rumormill_identity::tls::LiveDtlsCredentials;
use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Context, Counters, Error, Factory,
    IpProtocol, Result, Target, Transport, inventory,
};

/// Registers this crate under the scheme `dtls`.
pub const FACTORY: Factory = Factory {
    scheme: "dtls",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Dtls::new(settings, context)?))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::HostPort;

/// The DTLS transport.
pub struct Dtls {
    settings: Settings,
    config: Config,
    counters: Arc<Counters>,
}

/// What all handshakes share.
#[derive(Clone)]
struct Config {
    dtls: Arc<dimpl::Config>,
    credentials: Arc<LiveDtlsCredentials>,
}

impl Dtls {
    /// Creates a transport with these settings for the node whose credentials are in `context`.
    /// Options in an address override the settings. The options in `context` are ignored.
    ///
    /// # Errors
    /// [`Error::Unsupported`] without credentials, [`Error::Option`] for credentials that DTLS cannot use.
    pub fn new(settings: Settings, context: &Context) -> Result<Self> {
        let credentials = Arc::new(LiveDtlsCredentials::new(context)?);
        let config = Config { dtls: Arc::new(library_config(MAX_RECORDS_PER_KEY)?), credentials };
        Ok(Self { settings: settings.in_range(), config, counters: context.counters.clone() })
    }
}

fn library_config(max_records_per_key: u64) -> Result<dimpl::Config> {
    dimpl::Config::builder()
        .with_crypto_provider(crypto::provider())
        .flight_start_rto(FIRST_RETRANSMIT)
        .aead_encryption_limit(max_records_per_key)
        .flight_retries(RETRANSMITS)
        .build()
        .map_err(|error| {
            Error::unsupported(format!("DTLS here ({error})"), "use another transport")
        })
}

impl Transport for Dtls {
    type Reader = DtlsReader;
    type Writer = DtlsWriter;
    type Listener = DtlsListener;

    fn caps(&self) -> Caps {
        self.settings.caps_of(settings::CAPS.packet)
    }

    async fn dial(&self, target: &Target) -> Result<DtlsConn> {
        target.refuse_from()?;
        let settings = self.settings.with(target.addr.options())?;
        SYNTAX.parse(&target.addr, AddrUse::Dial)?;
        dial::dial(target, &self.config, settings, self.counters.clone()).await
    }

    async fn listen(&self, addr: &Addr) -> Result<DtlsListener> {
        let settings = self.settings.with(addr.options())?;
        SYNTAX.parse(addr, AddrUse::Listen)?;
        DtlsListener::bind(addr, self.config.clone(), settings, self.counters.clone()).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        let proves_nodes = self.config.credentials.get().proves_nodes();
        let remedy = proves_nodes.then_some(AddrInfo::USE_AUTHORITY);
        Ok(SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Udp).with_unverified(remedy))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        SYNTAX.parse_for_stream(addr, purpose).map(drop)
    }
}

impl fmt::Debug for Dtls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dtls").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// What the fuzz targets call.
#[doc(hidden)]
pub mod __fuzz {
    use crate::client_hello::ClientHello;

    /// Returns a ClientHello without its cookie, and whether it had one.
    pub fn client_hello(datagram: &[u8]) -> Option<(Vec<u8>, bool)> {
        ClientHello::parse(datagram)
            .map(|hello| (hello.first(hello.layout()), hello.cookie.is_some()))
    }
}

/// What the benchmarks call.
#[doc(hidden)]
pub mod __bench {
    /// Returns the cryptography of this crate, for the library alone.
    pub fn provider() -> dimpl::crypto::CryptoProvider {
        crate::crypto::provider()
    }
}

/// Keys are renewed before they have encrypted so many records (RFC 9147, section 4.5.3).
const MAX_RECORDS_PER_KEY: u64 = 1 << 23;
/// When an unanswered message of a handshake is repeated for the first time. Each further time takes twice
/// as long, so that a dial ends after about 20 s without an answer.
const FIRST_RETRANSMIT: Duration = Duration::from_millis(300);
const RETRANSMITS: usize = 5;

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;
    use rumormill_transport_api::{Batch, Conn, Listener, Reader, Writer};
    use tokio::{net::UdpSocket, time::timeout};

    use super::*;

    #[tokio::test]
    async fn a_side_that_only_sends_renews_its_keys() {
        let credentials = Some(SecretKey::generate().credentials().into());
        let context = Context { credentials, ..Context::default() };
        let mut dtls = Dtls::new(Settings::default(), &context).unwrap();
        dtls.config.dtls = library_config(20).unwrap().into();
        let mut listener = dtls.listen(&"dtls://127.0.0.1:0".parse().unwrap()).await.unwrap();
        let relay = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let through = format!("dtls://{}", relay.local_addr().unwrap());
        let to = listener.addr().rest().parse().unwrap();
        let send = async {
            let target = Target::new(through.parse().unwrap());
            let (dialled, accepted) = tokio::join!(dtls.dial(&target), listener.accept());
            let (Conn { mut reader, mut writer, .. }, mut accepted) =
                (dialled.unwrap(), accepted.unwrap());
            tokio::spawn(async move { reader.recv(&mut Vec::new()).await });
            loop {
                writer.send(&mut Batch::from_iter(["message"])).await.unwrap();
                accepted.reader.recv(&mut Vec::new()).await.unwrap();
            }
        };
        // The lowest two bits of an encrypted record are those of its epoch. Messages begin in epoch 3.
        let reach_epoch_5 = async {
            let (mut datagram, mut dialer) = ([0; 2048], to);
            loop {
                let (len, from) = relay.recv_from(&mut datagram).await.unwrap();
                if from != to {
                    dialer = from;
                    if datagram[0] & 0b1110_0011 == 0b0010_0001 {
                        return;
                    }
                }
                relay
                    .send_to(&datagram[..len], if from == to { dialer } else { to })
                    .await
                    .unwrap();
            }
        };
        tokio::select! {
            reached = timeout(Duration::from_secs(30), reach_epoch_5) => reached.unwrap(),
            () = send => (),
        }
    }
}
