//! Verifies a chain of certificates outside of a handshake.

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::{provider, roots};
use crate::Timestamp;

/// The side of a conn that shows a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Dialer,
    Listener,
}

/// Returns why a handshake would refuse the chain now, whatever its names are. The text continues "the certificate".
pub(super) fn chain_problem(
    chain: &[Vec<u8>],
    authorities: &[Vec<u8>],
    side: Side,
) -> Option<String> {
    let (usage, usage_name) = match side {
        Side::Dialer => (KeyUsage::client_auth(), "clientAuth"),
        Side::Listener => (KeyUsage::server_auth(), "serverAuth"),
    };
    let ders: Vec<_> = chain.iter().map(|der| CertificateDer::from(&der[..])).collect();
    let (first, intermediates) = ders.split_first()?;
    let roots = roots(authorities).unwrap_or_else(|_| rustls::RootCertStore::empty().into());
    let algorithms = provider().signature_verification_algorithms.all;
    let verified = EndEntityCert::try_from(first).and_then(|first| {
        let now = UnixTime::now();
        first
            .verify_for_usage(algorithms, &roots.roots, intermediates, now, usage, None, None)
            .map(drop)
    });
    Some(match verified.err()? {
        // As in `accept_authority`.
        Error::CaUsedAsEndEntity if authorities.contains(&chain[0]) => return None,
        Error::CertExpired { not_after, .. } => {
            format!("has expired at {}", Timestamp(not_after.as_secs()))
        }
        Error::RequiredEkuNotFoundContext(_) => {
            format!("lacks the extended key usage {usage_name}")
        }
        Error::CaUsedAsEndEntity | Error::InvalidSignatureForPublicKey | Error::UnknownIssuer => {
            "is signed by no authority that this side trusts".into()
        }
        error => format!("is invalid ({error})"),
    })
}
