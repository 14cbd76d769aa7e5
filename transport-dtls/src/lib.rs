//! Messages over DTLS 1.2 and 1.3: scheme `dtls`, addresses `dtls://host:port`.
//!
//! Each message is a record in a datagram of its own. It arrives whole and unaltered, at most once, perhaps
//! late, or not at all. Both sides always authenticate.
//!
//! - **Versions**: a dial uses DTLS 1.3, or 1.2 with the option `version=1.2`. Listeners accept both.
//! - **Cookies**: a listener keeps nothing for a peer until that has shown that it receives what is sent to
//!   its address. No reply to a peer without a cookie is longer than its request.
//! - **Sockets**: a listener has one, and each dial has its own. So there can be any number of connections between
//!   two peers. A dial cannot come [from](Target::from) a listener.
//! - **Closing** ends both directions ([`End::Whole`](rumormill_transport_api::End)). The peer is told
//!   several times, since any datagram may be lost. If all are, or if the program is killed, the peer is only
//!   silent: protocols above need timeouts.
//! - **Keep reading**: only the reader answers when the peer repeats the end of a handshake.
//! - **Peers that begin again** at the same address, after they have lost the conn, replace it: it is
//!   [`Cut`](rumormill_transport_api::Error::Cut), if it is still read. A peer whose address changes has to
//!   dial again.
//!
//! # Identity
//!
//! DTLS takes ECDSA keys only. A node makes one on the curve P-256 when it starts, and shows a certificate for
//! it that the node's own key has signed: see [`DtlsCredentials`]. With authorities, a peer proves a name, as
//! over `tls`. Its key must be an ECDSA key on the curve P-256 or P-384, and one of the listed authorities must
//! have issued its certificate, since no others are sent.
//!
//! # Sizes
//!
//! A message has at most 16,384 bytes. Those that are longer than [`Caps::packet`] are fragmented, and lost
//! with any fragment, as over `udp`.
//!
//! # Limits
//!
//! Those of the socket are the same as for `udp`, and the limit `peers` counts only peers that have returned a
//! cookie. Handshakes are limited by [`Settings::handshakes`] and [`Settings::handshake`].
//!
//! # Other implementations
//!
//! Tested with the client and server of OpenSSL 3.0, which speak DTLS 1.2. DTLS 1.3 has been tested between
//! rumormill's own peers only. A client must send its ClientHello in one datagram, offer a key for X25519,
//! P-256 or P-384 in it, and, with DTLS 1.2, ChaCha20-Poly1305.

mod dial;
mod listener;

mod conn;
mod settings;

mod closing;
mod handshake;
mod restarts;

mod client_hello;
mod cookies;
mod crypto;
mod session;

pub use conn::{DtlsConn, DtlsReader, DtlsWriter};
pub use listener::DtlsListener;
pub use rumormill_udp_socket::Settings as UdpSettings;
pub use settings::{Settings, Version};

use std::{fmt, sync::Arc, time::Duration};

use rumormill_identity::tls::DtlsCredentials;
use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Context, Counters, Error, Factory, HostPort, Result, Target,
    Transport, inventory,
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
    credentials: Arc<DtlsCredentials>,
}

impl Dtls {
    /// Creates a transport with these settings for the node whose credentials are in `context`.
    /// Options in an address override the settings. The options in `context` are ignored.
    ///
    /// # Errors
    /// [`Error::Unsupported`] without credentials, [`Error::Option`] for credentials that DTLS cannot use.
    pub fn new(settings: Settings, context: &Context) -> Result<Self> {
        let credentials = Arc::new(DtlsCredentials::new(context)?);
        let config = Config { dtls: Arc::new(library_config()?), credentials };
        Ok(Self { settings: settings.in_range(), config, counters: context.counters.clone() })
    }
}

fn library_config() -> Result<dimpl::Config> {
    dimpl::Config::builder()
        .with_crypto_provider(crypto::provider())
        .flight_start_rto(FIRST_RETRANSMIT)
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
        dial::dial(target, &self.config, settings, self.counters.clone()).await
    }

    async fn listen(&self, addr: &Addr) -> Result<DtlsListener> {
        let settings = self.settings.with(addr.options())?;
        DtlsListener::bind(addr, self.config.clone(), settings, self.counters.clone()).await
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.with(addr.options())?;
        HostPort::parse_for_stream(addr, purpose).map(drop)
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
        ClientHello::parse(datagram).map(|hello| (hello.first(), hello.cookie.is_some()))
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

/// When an unanswered message of a handshake is repeated for the first time. Each further time takes twice
/// as long, so that a dial ends after about 20 s without an answer.
const FIRST_RETRANSMIT: Duration = Duration::from_millis(300);
const RETRANSMITS: usize = 5;
