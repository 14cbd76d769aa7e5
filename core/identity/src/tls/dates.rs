//! Checks the dates of the certificates that this side presents.

use std::time::Duration;

use rumormill_transport_api::{Credentials, Error, Result};
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use crate::{Timestamp, Validity};

/// Checks that all certificates of the chain are valid at this time. Peers refuse others.
///
/// # Errors
/// [`Error::Option`] with the key `cert`, which names the date.
pub fn check_dates(credentials: &Credentials, now: Timestamp) -> Result<()> {
    let problem = credentials.chain.iter().find_map(|der| dates_of(der)?.problem(now));
    problem.map_or(Ok(()), |problem| Err(Error::option("cert", problem)))
}

/// Returns the dates of the certificate of a chain that ends first.
pub fn validity(chain: &[Vec<u8>]) -> Option<Validity> {
    chain.iter().filter_map(|der| dates_of(der)).min_by_key(|dates| dates.end)
}

/// The verifier returns dates only in its errors, and checks them before all else. So this verifies the
/// certificate at the earliest and at the latest time.
pub(super) fn dates_of(der: &[u8]) -> Option<Validity> {
    let der = CertificateDer::from(der);
    let certificate = EndEntityCert::try_from(&der).ok()?;
    let error_at = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        certificate.verify_for_usage(&[], &[], &[], time, KeyUsage::server_auth(), None, None).err()
    };
    let webpki::Error::CertExpired { not_after, .. } = error_at(u64::MAX)? else { return None };
    let start = match error_at(0) {
        Some(webpki::Error::CertNotValidYet { not_before, .. }) => not_before.as_secs(),
        _ => 0,
    };
    Some(Validity { start: Timestamp(start), end: Timestamp(not_after.as_secs()) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecretKey;

    /// Returns a certificate that lasts from one year's beginning to another's.
    fn lasting(from: i32, to: i32) -> Vec<u8> {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new(["a.example".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(from, 1, 1);
        params.not_after = rcgen::date_time_ymd(to, 1, 1);
        params.self_signed(&key).unwrap().der().to_vec()
    }

    #[test]
    fn the_dates_of_the_certificate_that_ends_first_are_found_to_the_second() {
        for (chain, end, days) in [
            (vec![lasting(2000, 2100)], "2100-01-01T00:00:00Z", 36_525),
            (vec![lasting(1980, 2020)], "2020-01-01T00:00:00Z", 14_610),
            (vec![lasting(2020, 2200), lasting(2000, 2100)], "2100-01-01T00:00:00Z", 36_525),
        ] {
            let dates = validity(&chain).unwrap();
            assert_eq!((&*dates.end.to_string(), dates.lifetime()), (end, days * 86_400));
        }
    }

    #[test]
    fn dates_of_a_chain_are_checked() {
        let mut credentials = SecretKey::generate().credentials();
        credentials.chain.push(lasting(2001, 2002));
        let check = |now| check_dates(&credentials, Timestamp(now)).map_err(|it| it.to_string());
        assert_eq!(check(1_000_000_000), Ok(()));
        let expired = "option 'cert' has expired at 2002-01-01T00:00:00Z; renew it";
        assert_eq!(check(1_100_000_000), Err(expired.into()));
        let early = check(900_000_000).unwrap_err();
        assert!(early.contains("is valid from 2001-01-01T00:00:00Z on"), "{early}");
    }
}
