//! The certificates with which a broker listens, and which a reload replaces.

use std::time::Duration;

use rumormill_identity::Timestamp;
#[cfg(feature = "identity")]
pub(crate) use rumormill_identity::tls::LiveCredentials as LiveCertificates;

#[cfg(not(feature = "identity"))]
pub(crate) use unavailable::LiveCertificates;

/// Returns the last second at which all certificates of the chain are valid.
#[cfg(feature = "identity")]
pub(crate) fn expires(certificates: &LiveCertificates) -> Timestamp {
    let credentials = certificates.credentials();
    let is_valid = |at| rumormill_identity::tls::check_dates(&credentials, Timestamp(at)).is_ok();
    // The verifier compares dates and does not return them, so this bisects. They were valid when read.
    let now = Timestamp::now().0;
    let earlier = (0..32).map(|bit| now.saturating_sub((1 << bit) - 1));
    let mut valid = earlier.into_iter().find(|at| is_valid(*at)).unwrap_or(0);
    let mut expired = 1_u64 << 38;
    while valid + 1 < expired {
        let middle = valid.midpoint(expired);
        if is_valid(middle) { valid = middle } else { expired = middle }
    }
    Timestamp(valid)
}

#[cfg(not(feature = "identity"))]
pub(crate) fn expires(certificates: &LiveCertificates) -> Timestamp {
    match certificates.0 {}
}

/// Warns once a day in the last two weeks of a certificate.
pub(crate) async fn warn_of_expiry(certificates: LiveCertificates) {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let mut ticks = tokio::time::interval(DAY);
    loop {
        ticks.tick().await;
        let end = expires(&certificates);
        if end.0 < Timestamp::now().0 + 14 * DAY.as_secs() {
            tracing::warn!(
                "the certificate of the broker expires at {end}; replace its files, and reload"
            );
        }
    }
}

#[cfg(not(feature = "identity"))]
mod unavailable {
    use std::{convert::Infallible, sync::Arc};

    use rumormill_transport_api::Credentials;

    /// There are none: this build reads no certificates.
    #[derive(Clone, Debug)]
    pub(crate) struct LiveCertificates(pub(super) Infallible);

    impl LiveCertificates {
        pub(crate) fn credentials(&self) -> Arc<Credentials> {
            match self.0 {}
        }

        pub(crate) fn replace_by(&self, _: &Self) {
            match self.0 {}
        }
    }
}

#[cfg(all(test, feature = "identity"))]
mod tests {
    use rumormill_identity::SecretKey;
    use rumormill_transport_api::Credentials;

    use super::{LiveCertificates, expires};

    #[test]
    fn the_end_of_a_certificate_is_found_to_the_second() {
        for (year, expected) in [(2100, "2100-01-01T00:00:00Z"), (2020, "2020-01-01T00:00:00Z")] {
            let mut params = rcgen::CertificateParams::new(["broker.example".to_owned()]).unwrap();
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            let key = rcgen::KeyPair::generate().unwrap();
            let chain = vec![params.self_signed(&key).unwrap().der().to_vec()];
            let (node, key) = (SecretKey::generate().node(), key.serialize_der().into());
            let credentials = Credentials { node, authorities: chain.clone(), chain, key };
            assert_eq!(expires(&LiveCertificates::new(credentials).unwrap()).to_string(), expected);
        }
    }
}
