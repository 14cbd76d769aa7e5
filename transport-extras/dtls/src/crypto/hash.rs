//! Hashes and message authentication codes.

use std::{cell::Cell, fmt};

use dimpl::{
    CryptoError, HashAlgorithm,
    crypto::{Buf, HashContext, HashProvider, HmacProvider},
};
use ring::{digest, hmac};

/// The hashes of the cipher suites.
#[derive(Debug)]
pub(crate) struct Hashes;

struct Context(digest::Context);

/// Runs `handle`, in which the library has to find this cookie in a ClientHello, or puts it into its
/// request for one.
///
/// The library would make a secret for each conn, and not include the address of the peer. So it could
/// check no cookie before it has a conn.
pub(crate) fn with_cookie<T>(cookie: [u8; 32], handle: impl FnOnce() -> T) -> T {
    COOKIE.set(Some(cookie));
    let result = handle();
    COOKIE.set(None);
    result
}

thread_local! {
    static COOKIE: Cell<Option<[u8; 32]>> = const { Cell::new(None) };
}

impl HmacProvider for Hashes {
    /// Only cookies are made with this method.
    fn hmac_sha256(&self, key: &[u8], data: &[u8]) -> Result<[u8; 32], CryptoError> {
        if let Some(cookie) = COOKIE.get() {
            return Ok(cookie);
        }
        let mut out = [0; 32];
        self.hmac(HashAlgorithm::SHA256, key, data, &mut out).map(|_| out)
    }

    fn hmac(
        &self,
        hash: HashAlgorithm,
        key: &[u8],
        data: &[u8],
        out: &mut [u8],
    ) -> Result<usize, CryptoError> {
        let algorithm = match hash {
            HashAlgorithm::SHA256 => hmac::HMAC_SHA256,
            HashAlgorithm::SHA384 => hmac::HMAC_SHA384,
            _ => return Err(CryptoError::UnsupportedHmacHash(hash)),
        };
        let tag = hmac::sign(&hmac::Key::new(algorithm, key), data);
        let tag = tag.as_ref();
        out[..tag.len()].copy_from_slice(tag);
        Ok(tag.len())
    }
}

impl HashProvider for Hashes {
    fn create_hash(&self, algorithm: HashAlgorithm) -> Box<dyn HashContext> {
        // All cipher suites have one of these two.
        let algorithm = match algorithm {
            HashAlgorithm::SHA384 => &digest::SHA384,
            _ => &digest::SHA256,
        };
        Box::new(Context(digest::Context::new(algorithm)))
    }
}

impl HashContext for Context {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn clone_and_finalize(&self, out: &mut Buf) {
        out.clear();
        out.extend_from_slice(self.0.clone().finish().as_ref());
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").finish_non_exhaustive()
    }
}
