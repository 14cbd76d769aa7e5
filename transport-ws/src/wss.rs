//! Messages over WebSocket over TLS 1.3: scheme `wss`, addresses `wss://host:port/path`.
//!
//! - **Between nodes** both sides authenticate as over `tls`, with the node's
//!   [`Credentials`]: by node id, or by a name that an authority has certified.
//! - **Browsers and other clients** have no such certificate. A listener admits them if the options
//!   `cert` and `key` name a certificate that they accept. It is read again when its files have changed.
//!   Such a client proves no identity.
//! - **A dialer that reaches a web server**, such as a reverse proxy that decrypts, verifies the host name
//!   in the address by the authorities of the system, or by those in the option `ca`. A node whose
//!   credentials have authorities trusts only these, unless it has the option.
//! - **An address without a port**, such as `wss://example.com/events`, has to lead to a web server, as in a
//!   browser. With a port, the listener may also be any node, unless the target expects a certain one.
//!   `ca=system` rules that out.
//!
//! Everything else is as for `ws`: see [the crate](crate). The fields of [`Settings`] document all
//! settings. The same names are options in addresses and configuration.

mod config;
mod dial;
mod listen;
mod settings;

pub use listen::WssListener;
pub use rumormill_web_listener::WebFiles;
pub use settings::Settings;

use std::sync::Arc;

use rumormill_tcp_socket::tls::{ReadHalf, WriteHalf};
use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Conn, Context, Counters, Credentials, Factory, HostPort,
    Result, Target, Transport, inventory,
};
use rumormill_web_listener::WebCertificate;

use self::config::{HTTP, TlsConfig};
use crate::{WsReader, WsWriter, settings::CAPS};

/// A WebSocket conn over TLS.
pub type WssConn = Conn<WsReader<ReadHalf, WriteHalf>, WsWriter<WriteHalf>>;

/// Registers this module under the scheme `wss`.
pub const FACTORY: Factory = Factory {
    scheme: "wss",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Caps { secure: true, ..CAPS },
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Wss::build(settings, context)?))
    },
};

inventory::submit! { FACTORY }

/// The transport of WebSocket over TLS.
#[derive(Clone, Debug)]
pub struct Wss {
    settings: Settings,
    config: Arc<TlsConfig>,
    counters: Arc<Counters>,
}

impl Wss {
    /// Creates a transport for the node with these credentials. Options in an address override the
    /// settings.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error) if TLS cannot use the credentials.
    pub fn new(settings: Settings, credentials: Arc<Credentials>) -> Result<Self> {
        Self::build(settings, &Context { credentials: Some(credentials), ..Context::default() })
    }

    fn build(settings: Settings, context: &Context) -> Result<Self> {
        let config = TlsConfig::new(context)?.into();
        Ok(Self { settings, config, counters: context.counters.clone() })
    }
}

impl Transport for Wss {
    type Reader = WsReader<ReadHalf, WriteHalf>;
    type Writer = WsWriter<WriteHalf>;
    type Listener = WssListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<WssConn> {
        target.refuse_from()?;
        let settings = self.settings.for_addr(&target.addr)?;
        dial::dial(target, &self.config, &settings).await
    }

    async fn listen(&self, addr: &Addr) -> Result<WssListener> {
        let settings = self.settings.for_addr(addr)?;
        WssListener::bind(addr, self.config.clone(), settings, self.counters.clone()).await
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.settings.for_addr(addr)?;
        HostPort::parse_for_stream(addr, purpose).map(drop)
    }

    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        let Settings { ca, web, .. } = self.settings.for_addr(addr)?;
        if purpose == AddrUse::Listen {
            web.map_or(Ok(()), |files| WebCertificate::load(files, HTTP).map(drop))
        } else {
            ca.map_or(Ok(()), |ca| self.config.web_servers(&ca).map(drop))
        }
    }
}
