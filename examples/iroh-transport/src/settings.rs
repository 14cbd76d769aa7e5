//! The options of the transport and of its addresses.

use std::time::Duration;

use iroh::RelayUrl;
use rumormill_transport_api::{Addr, Error, Framing, OptionSpec, Options, Result};

/// The parsed options.
#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) framing: Framing,
    pub(crate) handshake_timeout: Duration,
    pub(crate) relay: Option<RelayUrl>,
    specs: &'static [OptionSpec],
}

impl Settings {
    pub(crate) fn new(specs: &'static [OptionSpec], options: &Options) -> Result<Self> {
        let defaults = Self {
            framing: Framing::default(),
            handshake_timeout: Duration::from_secs(10),
            relay: None,
            specs,
        };
        let mut settings = defaults.with(options)?;
        settings.relay = parse_relay(options)?;
        Ok(settings)
    }

    /// Returns the settings of one dial or listener.
    pub(crate) fn for_addr(&self, addr: &Addr) -> Result<Self> {
        let settings = self.with(addr.options())?;
        if addr.options().get(RELAY.name).is_some() {
            let problem = "applies to all addresses; set `transports.iroh.relay` instead";
            return Err(Error::option(RELAY.name, problem));
        }
        Ok(settings)
    }

    fn with(&self, options: &Options) -> Result<Self> {
        options.check(self.specs)?;
        let range = Duration::from_millis(1)..=Duration::from_secs(3600);
        let handshake_timeout = options.duration_within(HANDSHAKE_TIMEOUT.name, range)?;
        Ok(Self {
            framing: self.framing.with(options)?,
            handshake_timeout: handshake_timeout.unwrap_or(self.handshake_timeout),
            ..self.clone()
        })
    }
}

fn parse_relay(options: &Options) -> Result<Option<RelayUrl>> {
    let Some(text) = options.get(RELAY.name).filter(|text| *text != RELAY.default) else {
        return Ok(None);
    };
    match text.parse::<RelayUrl>() {
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(Some(url)),
        _ => Err(Error::option(RELAY.name, "is no URL; write https://relay.example.com, or off")),
    }
}

pub(crate) const HANDSHAKE_TIMEOUT: OptionSpec =
    OptionSpec::new("handshake_timeout", "10s", "the time to connect to a peer or to the relay");
pub(crate) const RELAY: OptionSpec =
    OptionSpec::new("relay", "off", "the URL of the iroh relay that all nodes use");
