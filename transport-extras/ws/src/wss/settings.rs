//! Settings of WebSocket conns and listeners over TLS.

use std::path::PathBuf;

use rumormill_transport_api::{
    Addr, Caps, OptionSpec, Options, Result, option_table::optional_path,
};
use rumormill_web_listener::{UrlPath, WebFiles};

use super::FACTORY;

/// Settings of a [`Wss`](super::Wss) transport, or of one listener or dial.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The authorities of web servers, in PEM, for dialing. One of them must have certified the host
    /// name in the address. `system` stands for those of the system. For `None`, see [the module](super).
    pub ca: Option<PathBuf>,
    /// The certificate that a listener shows to browsers, and its secret key. `None`: only nodes can
    /// connect.
    pub web: Option<WebFiles>,
    /// Settings of the WebSocket and of the TCP conn below.
    pub ws: crate::Settings,
}

rumormill_transport_api::option_table! {
    Settings { web: None, ws: crate::Settings::default(), .. }

    pub(crate) const OPTIONS = [
        ..crate::Settings::OPTIONS;
        ca = "", optional_path, "file of authorities, or system, to dial only a web server";
        ..[OptionSpec::new("cert", "", "file of the certificate that a listener shows to browsers")];
        ..[OptionSpec::new("key", "", "file of the secret key of cert")];
    ];
}

impl Settings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for an unknown key, or a value that is
    /// malformed or out of range.
    pub fn with(&self, options: &Options) -> Result<Self> {
        if options.is_empty() {
            return Ok(self.clone());
        }
        options.check(Self::OPTIONS)?;
        Ok(Self {
            web: WebFiles::overridden(self.web.as_ref(), options)?,
            ws: self.ws.overridden(options)?,
            ..self.clone().with_rows(options)?
        })
    }

    /// Returns these settings, overridden by the options and the path of `addr`.
    pub(super) fn for_addr(&self, addr: &Addr) -> Result<Self> {
        let mut settings = self.with(addr.options())?;
        settings.ws.path = UrlPath::of(addr)?.unwrap_or(settings.ws.path);
        Ok(settings)
    }

    pub(super) fn caps(&self) -> Caps {
        FACTORY.caps.with_max_message(self.ws.tcp.framing.max_message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(options: &[(&str, &str)]) -> Result<Settings> {
        Settings::default().with(&options.iter().copied().collect())
    }

    #[test]
    fn options_override_settings() {
        let all = [("ca", "a.pem"), ("cert", "b.pem"), ("key", "c.pem"), ("path", "/x")];
        let settings = with(&all).unwrap();
        assert_eq!(settings.ca, Some("a.pem".into()));
        assert_eq!(settings.web, Some(WebFiles { cert: "b.pem".into(), key: "c.pem".into() }));
        assert_eq!(settings.ws.path.as_str(), "/x");
        assert_eq!(settings.with(&[("path", "/x")].into_iter().collect()).unwrap(), settings);
    }

    #[test]
    fn documented_defaults_are_the_defaults() {
        let documented: Options =
            Settings::OPTIONS.iter().map(|option| (option.name, option.default)).collect();
        assert_eq!(documented.iter().count(), Settings::OPTIONS.len());
        assert_eq!(Settings::default().with(&documented).unwrap(), Settings::default());
    }

    #[test]
    fn a_certificate_needs_its_key() {
        for (given, missing) in [("cert", "key"), ("key", "cert")] {
            let error = with(&[(given, "a.pem")]).unwrap_err().to_string();
            assert!(error.contains(&format!("option '{missing}' is missing")), "{error}");
        }
    }
}
