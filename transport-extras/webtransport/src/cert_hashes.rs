//! The hashes of certificates, by which dialers know a listener.

use std::{fmt, str::FromStr, sync::Arc};

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use ring::digest::{SHA256, digest};
use rumormill_transport_api::{Error, excerpt};

/// The SHA-256 hashes of the certificates that a listener may show, as `cert_hash` in its address
/// has them: in hexadecimal, and separated by commas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertHashes(Arc<[CertHash]>);

pub(crate) type CertHash = [u8; 32];

impl CertHashes {
    pub(crate) fn new(hashes: impl Into<Arc<[CertHash]>>) -> Self {
        Self(hashes.into())
    }

    /// Whether one of the hashes is that of a certificate (DER).
    pub(crate) fn contains(&self, certificate: &[u8]) -> bool {
        self.0.contains(&hash(certificate))
    }
}

/// Returns the hash of a certificate (DER).
pub(crate) fn hash(certificate: &[u8]) -> CertHash {
    let digest = digest(&SHA256, certificate);
    digest.as_ref().try_into().expect("invariant: SHA-256 has 32 bytes")
}

impl FromStr for CertHashes {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let hashes = text.split(',').map(|hash| {
            let problem = "has '{}', which is no SHA-256 in 64 hexadecimal digits";
            let problem = || Error::option("cert_hash", problem.replace("{}", &excerpt(hash)));
            parse(hash).ok_or_else(problem)
        });
        let hashes = hashes.take(MAX_HASHES + 1).collect::<Result<Vec<_>, _>>()?;
        if MAX_HASHES < hashes.len() {
            return Err(Error::option("cert_hash", format!("has more than {MAX_HASHES} hashes")));
        }
        Ok(Self::new(hashes))
    }
}

fn parse(text: &str) -> Option<CertHash> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?.try_into().ok()
}

impl fmt::Display for CertHashes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hashes: Vec<_> = self.0.iter().map(|hash| HEXLOWER.encode(hash)).collect();
        f.write_str(&hashes.join(","))
    }
}

/// A listener has two certificates, and an address with more hashes would be too long.
const MAX_HASHES: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_written_as_they_are_read() {
        let text = format!("{},{}", "0123456789abcdef".repeat(4), "ff".repeat(32));
        assert_eq!(text.parse::<CertHashes>().unwrap().to_string(), text);
        // `openssl x509 -outform DER | sha256sum` prints the same.
        assert!(
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
                .parse::<CertHashes>()
                .unwrap()
                .contains(b"abc")
        );
    }

    #[test]
    fn other_texts_are_refused() {
        let long = vec!["00".repeat(32); MAX_HASHES + 1].join(",");
        for text in ["", "00", &"+0".repeat(32), &"é".repeat(32), &"00".repeat(33), &long] {
            let error = text.parse::<CertHashes>().unwrap_err().to_string();
            assert!(error.starts_with("option 'cert_hash' has"), "{error}");
        }
    }
}
