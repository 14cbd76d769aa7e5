//! The certificate that a listener shows to browsers, from files that are replaced before it expires.

use std::{path::PathBuf, sync::Arc};

use rumormill_identity::{
    ExpiryMonitor, Timestamp,
    tls::{CertificateFiles, CertificatePaths, NamedServer, check_dates},
};
use rumormill_transport_api::{Credentials, Error, Options, Result};
use rustls::{ServerConfig, server::ServerSessionMemoryCache, version::TLS13};

/// The files of a certificate that browsers accept, in PEM.
// Complete: a server needs a certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebFiles {
    /// The certificate, followed by those between it and the authority.
    pub cert: PathBuf,
    /// The secret key; only its owner may access the file, and its group if the owner is root.
    pub key: PathBuf,
}

impl WebFiles {
    /// Returns the files that the options `cert` and `key` name. Without these options they are
    /// `current`, and with an empty one there are none.
    ///
    /// # Errors
    /// [`Error::Option`] if only one of the two is named.
    pub fn overridden(current: Option<&Self>, options: &Options) -> Result<Option<Self>> {
        let path = |key| options.get(key).map(|path| Some(path).filter(|it| !it.is_empty()));
        match (path("cert"), path("key")) {
            (None, None) => Ok(current.cloned()),
            (Some(None), None | Some(None)) | (None, Some(None)) => Ok(None),
            (Some(Some(cert)), Some(Some(key))) => {
                Ok(Some(Self { cert: cert.into(), key: key.into() }))
            }
            (Some(Some(_)), _) => Err(Error::option("key", "is missing; cert needs it")),
            (_, Some(Some(_))) => Err(Error::option("cert", "is missing; key needs it")),
        }
    }
}

/// A certificate for clients that show none, and its files.
#[derive(Debug)]
pub struct WebCertificate {
    files: Arc<CertificateFiles<Arc<ServerConfig>>>,
}

impl WebCertificate {
    /// Reads the files. `protocol` is the name that both sides agree on (ALPN, RFC 7301).
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) if TLS cannot use them.
    pub fn load(files: WebFiles, protocol: &[u8]) -> Result<Self> {
        let paths = CertificatePaths { certificate: Some((files.cert, files.key)), ca: None };
        let protocol = protocol.to_vec();
        let files = CertificateFiles::load(paths, move |read| server(read, &protocol))?;
        Ok(Self { files })
    }

    /// Reports the expiry of the certificate to `monitor`, until this is dropped.
    #[must_use]
    pub fn monitored_by(self, monitor: &ExpiryMonitor) -> Self {
        monitor.add(&self.files);
        self
    }

    /// Returns the configuration for the next handshake. A thread reads the files again about a second
    /// after a change. Until they can be used, the old certificate stays.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.files.get()
    }
}

fn server(credentials: &Credentials, protocol: &[u8]) -> Result<Arc<ServerConfig>> {
    let named = NamedServer::new(&[&TLS13], credentials)?;
    check_dates(credentials, Timestamp::now())?;
    let mut server = ServerConfig::clone(named.config());
    server.alpn_protocols = vec![protocol.to_vec()];
    // Clients prove nothing, so a session cannot outlive a proof.
    server.session_storage = ServerSessionMemoryCache::new(MAX_SESSIONS);
    server.send_tls13_tickets = 2;
    Ok(server.into())
}

/// How many sessions clients can resume. Beyond it, the oldest are dropped.
const MAX_SESSIONS: usize = 256;
