//! The certificate that a listener shows to browsers, from files that are replaced before it expires.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use rumormill_identity::{read_certificate_key, read_certificates, tls::provider};
use rumormill_transport_api::{Error, Result, sync::Mutex, with_causes};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer},
};
use tokio::time::Instant;

use crate::WebFiles;

/// A certificate for clients that show none, and its files.
#[derive(Debug)]
pub struct WebCertificate {
    files: WebFiles,
    protocol: Box<[u8]>,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    server: Arc<ServerConfig>,
    modified: Option<SystemTime>,
    checked: Instant,
}

impl WebCertificate {
    /// Reads the files. `protocol` is the name that both sides agree on (ALPN, RFC 7301).
    ///
    /// # Errors
    /// [`Error::Option`] if TLS cannot use them.
    pub fn load(files: WebFiles, protocol: &[u8]) -> Result<Self> {
        let current = Current {
            modified: modified(&files.cert),
            server: server(&files, protocol)?,
            checked: Instant::now(),
        };
        Ok(Self { files, protocol: protocol.into(), current: Mutex::new(current) })
    }

    /// Returns the configuration for the next handshake. Once a minute, it is read again if the file
    /// of the certificate has changed. If the new one cannot be used, the old one stays.
    pub fn server(&self) -> Arc<ServerConfig> {
        let mut current = self.current.lock();
        let now = Instant::now();
        if current.checked + CHECK_INTERVAL < now {
            current.checked = now;
            let modified = modified(&self.files.cert);
            if modified != current.modified {
                current.modified = modified;
                match server(&self.files, &self.protocol) {
                    Ok(server) => current.server = server,
                    Err(error) => {
                        let (path, problem) = (self.files.cert.display(), with_causes(&error));
                        tracing::warn!(%path, problem, "the earlier certificate stays in use");
                    }
                }
            }
        }
        current.server.clone()
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}

fn server(files: &WebFiles, protocol: &[u8]) -> Result<Arc<ServerConfig>> {
    let unusable =
        |option, error: &dyn std::error::Error| Error::option(option, with_causes(error));
    let chain = read_certificates(&files.cert).map_err(|error| unusable("cert", &error))?;
    let key = read_certificate_key(&files.key).map_err(|error| unusable("key", &error))?;
    let key = PrivateKeyDer::try_from(key.as_slice());
    let key = key.map_err(|problem| Error::option("key", problem))?.clone_key();
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| unusable("cert", &error))?;
    let chain = chain.into_iter().map(CertificateDer::from).collect();
    let server = builder.with_no_client_auth().with_single_cert(chain, key);
    let mut server = server.map_err(|error| unusable("cert", &error))?;
    server.alpn_protocols = vec![protocol.to_vec()];
    Ok(server.into())
}

/// How often the files are looked at.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
