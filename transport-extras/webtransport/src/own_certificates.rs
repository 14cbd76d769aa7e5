//! The certificates that a listener makes itself, and replaces before they expire.
//!
//! Browsers accept the hash of a certificate instead of an authority only if the certificate has an
//! ECDSA key and is valid for at most 14 days. So there are always two: the one that is in use, and
//! the one after it. Addresses have the hashes of both, and are valid until the second one expires.

use std::sync::Arc;

use rumormill_identity::{
    SecretKey, Timestamp,
    tls::{EcdsaCertificate, listener_provider},
};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Error, Result};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer},
    server::NoServerSessionStorage,
};

use crate::{
    cert_hashes::{CertHash, CertHashes, hash},
    config::HTTP3,
};

/// The certificates that all listeners of a transport share. The first one that needs them makes them.
#[derive(Debug, Default)]
pub(crate) struct OwnCertificates {
    /// The key of the node, which vouches for them.
    key: Option<SecretKey>,
    pair: Mutex<Option<Pair>>,
}

#[derive(Clone, Debug)]
struct Pair {
    current: OwnCertificate,
    next: OwnCertificate,
}

#[derive(Clone, Debug)]
struct OwnCertificate {
    /// When it is used first.
    from: Timestamp,
    hash: CertHash,
    server: Arc<ServerConfig>,
}

impl OwnCertificates {
    pub(crate) fn new(key: Option<SecretKey>) -> Self {
        Self { key, pair: Mutex::default() }
    }

    /// Returns the configuration for a handshake at this time.
    pub(crate) fn server(&self, now: Timestamp) -> Result<Arc<ServerConfig>> {
        Ok(self.at(now)?.current.server)
    }

    /// Returns the hashes of the certificates that are used from this time on.
    pub(crate) fn hashes(&self, now: Timestamp) -> Result<CertHashes> {
        let Pair { current, next } = self.at(now)?;
        Ok(CertHashes::new([current.hash, next.hash]))
    }

    fn at(&self, now: Timestamp) -> Result<Pair> {
        let mut pair = self.pair.lock();
        let renewed = match pair.take() {
            Some(pair) => pair.renewed(now, self.key.as_ref())?,
            None => Pair::new(now, self.key.as_ref())?,
        };
        Ok(pair.insert(renewed).clone())
    }
}

impl Pair {
    fn new(now: Timestamp, node: Option<&SecretKey>) -> Result<Self> {
        let current = OwnCertificate::new(now, node)?;
        Ok(Self { next: OwnCertificate::new(current.until(), node)?, current })
    }

    /// Returns the certificates to use at this time. The clock may have been set since the last call.
    fn renewed(self, now: Timestamp, node: Option<&SecretKey>) -> Result<Self> {
        if self.current.is_usable(now) {
            Ok(self)
        } else if self.next.is_usable(now) {
            Ok(Self { next: OwnCertificate::new(self.next.until(), node)?, current: self.next })
        } else {
            tracing::warn!(
                before = %self.current.from,
                %now,
                "the clock was set, and the certificates are not valid any more; \
                 clients need the new address"
            );
            Self::new(now, node)
        }
    }
}

impl OwnCertificate {
    fn new(from: Timestamp, node: Option<&SecretKey>) -> Result<Self> {
        let valid = Timestamp(from.0.saturating_sub(CLOCK_TOLERANCE))
            ..Timestamp(from.0 + PERIOD + CLOCK_TOLERANCE);
        let made = EcdsaCertificate::endorsed("rumormill", valid, node);
        let unusable = |problem: String| Error::option("cert", problem);
        let key = PrivateKeyDer::try_from(made.key.as_slice());
        let key = key.map_err(|problem| unusable(problem.into()))?.clone_key();
        let hash = hash(&made.certificate);
        let server = ServerConfig::builder_with_provider(listener_provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .and_then(|builder| {
                let chain = vec![CertificateDer::from(made.certificate)];
                builder.with_no_client_auth().with_single_cert(chain, key)
            });
        let mut server = server.map_err(|error| unusable(error.to_string()))?;
        server.alpn_protocols = vec![HTTP3.to_vec()];
        // A browser that accepts a hash resumes no sessions.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Self { from, hash, server: server.into() })
    }

    fn until(&self) -> Timestamp {
        Timestamp(self.from.0 + PERIOD)
    }

    /// Whether peers accept it at this time, also those whose clock is a little wrong.
    fn is_usable(&self, now: Timestamp) -> bool {
        (self.from.0.saturating_sub(CLOCK_TOLERANCE / 2)..self.until().0).contains(&now.0)
    }
}

/// How long a certificate is used, in seconds: 11 days.
const PERIOD: u64 = 11 * DAY;
/// How far the clocks of peers may differ, in seconds.
const CLOCK_TOLERANCE: u64 = DAY;
const DAY: u64 = 24 * 60 * 60;

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_800_000_000;

    fn hashes(certificates: &OwnCertificates, now: u64) -> [String; 2] {
        let hashes = certificates.hashes(Timestamp(now)).unwrap().to_string();
        let (current, next) = hashes.split_once(',').unwrap();
        [current.into(), next.into()]
    }

    #[test]
    fn a_certificate_is_announced_a_period_before_it_is_used() {
        let certificates = OwnCertificates::default();
        let [first, second] = hashes(&certificates, START);
        assert_eq!(hashes(&certificates, START + PERIOD - 1), [first, second.clone()]);
        let [current, third] = hashes(&certificates, START + PERIOD);
        assert_eq!(current, second);
        assert_eq!(hashes(&certificates, START + 2 * PERIOD)[0], third);
    }

    #[test]
    fn a_clock_that_jumps_gives_valid_certificates() {
        let certificates = OwnCertificates::default();
        let [first, _] = hashes(&certificates, START);
        assert_eq!(hashes(&certificates, START - 60)[0], first, "a corrected clock keeps them");
        let [earlier, _] = hashes(&certificates, START - 100 * DAY);
        assert_ne!(earlier, first);
        let [later, _] = hashes(&certificates, START + 100 * DAY);
        assert_ne!(later, earlier);
    }

    #[test]
    fn browsers_accept_the_lifetime() {
        const { assert!(PERIOD + 2 * CLOCK_TOLERANCE < 14 * DAY) };
    }
}
