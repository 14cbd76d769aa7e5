//! The certificates with which a broker listens, and which a reload replaces.

use std::time::Duration;

use rumormill_identity::Timestamp;
#[cfg(feature = "identity")]
pub(crate) use rumormill_identity::tls::LiveCredentials as LiveCertificates;

#[cfg(not(feature = "identity"))]
pub(crate) use unavailable::LiveCertificates;

/// The dates of the certificate of a chain that ends first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    /// The last second at which it is valid.
    pub(crate) end: Timestamp,
    /// The seconds from its start to its end.
    pub(crate) lifetime: u64,
}

impl Validity {
    /// Whether the certificate should have been replaced by now: in its last 14 days, or in the last quarter of
    /// a shorter lifetime. The rule in `deploy/alerts.yml` says the same.
    fn is_overdue(self, now: Timestamp) -> bool {
        self.end.0.saturating_sub(now.0) < (self.lifetime / 4).min(14 * DAY)
    }
}

#[cfg(feature = "identity")]
pub(crate) fn validity(certificates: &LiveCertificates) -> Validity {
    use rumormill_transport_api::Credentials;

    let all = certificates.credentials();
    let dates = all.chain.iter().map(|der| {
        let chain = vec![der.clone()];
        let one =
            Credentials { node: all.node, chain, key: Vec::new().into(), authorities: Vec::new() };
        find_dates(|at| rumormill_identity::tls::check_dates(&one, Timestamp(at)).is_ok())
    });
    dates.min_by_key(|dates| dates.end.0).unwrap_or(Validity { end: Timestamp(0), lifetime: 0 })
}

#[cfg(not(feature = "identity"))]
pub(crate) fn validity(certificates: &LiveCertificates) -> Validity {
    match certificates.0 {}
}

/// The verifier compares dates and does not return them, so this bisects. They were valid when read.
#[cfg(feature = "identity")]
fn find_dates(is_valid: impl Fn(u64) -> bool) -> Validity {
    let now = Timestamp::now().0;
    let mut earlier = (0..32).map(|bit| now.saturating_sub((1 << bit) - 1));
    let within = earlier.find(|at| is_valid(*at)).unwrap_or(0);
    let last_valid_towards = |mut invalid: u64| {
        let mut valid = within;
        while valid.abs_diff(invalid) > 1 {
            let middle = valid.midpoint(invalid);
            if is_valid(middle) { valid = middle } else { invalid = middle }
        }
        valid
    };
    let end = last_valid_towards(1 << 38);
    Validity { end: Timestamp(end), lifetime: end - last_valid_towards(0) }
}

/// Warns while a certificate is overdue: daily, or more often if its lifetime is short.
pub(crate) async fn warn_of_expiry(certificates: LiveCertificates) {
    loop {
        let validity = validity(&certificates);
        if validity.is_overdue(Timestamp::now()) {
            let end = validity.end;
            tracing::warn!(
                "the certificate of the broker expires at {end}; replace its files, and reload"
            );
        }
        let pause = Duration::from_secs((validity.lifetime / 16).clamp(60, DAY));
        tokio::time::sleep_until(tokio::time::Instant::now() + pause).await;
    }
}

const DAY: u64 = 24 * 3600;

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

    use super::*;

    /// Returns the validity of a chain whose certificates last from one year's beginning to another's.
    fn of_chain(years: &[(i32, i32)]) -> Validity {
        let key = rcgen::KeyPair::generate().expect("a key");
        let certificate = |&(from, to): &(i32, i32)| {
            let mut params =
                rcgen::CertificateParams::new(["broker.example".to_owned()]).expect("a name");
            params.not_before = rcgen::date_time_ymd(from, 1, 1);
            params.not_after = rcgen::date_time_ymd(to, 1, 1);
            params.self_signed(&key).expect("a certificate").der().to_vec()
        };
        let chain: Vec<_> = years.iter().map(certificate).collect();
        let (node, key) = (SecretKey::generate().node(), key.serialize_der().into());
        let credentials = Credentials { node, authorities: chain.clone(), chain, key };
        validity(&LiveCertificates::new(credentials).expect("valid credentials"))
    }

    #[test]
    fn the_dates_of_the_certificate_that_ends_first_are_found_to_the_second() {
        for (years, end, days) in [
            (&[(2000, 2100)][..], "2100-01-01T00:00:00Z", 36_525),
            (&[(1980, 2020)], "2020-01-01T00:00:00Z", 14_610),
            (&[(2020, 2200), (2000, 2100)], "2100-01-01T00:00:00Z", 36_525),
        ] {
            let validity = of_chain(years);
            assert_eq!((&*validity.end.to_string(), validity.lifetime), (end, days * DAY));
        }
    }

    #[test]
    fn a_short_certificate_is_overdue_only_in_its_last_quarter() {
        for (lifetime, left, expected) in
            [(8, 3, false), (8, 1, true), (90, 15, false), (90, 13, true)]
        {
            let validity = Validity { end: Timestamp(100 * DAY), lifetime: lifetime * DAY };
            assert_eq!(validity.is_overdue(Timestamp((100 - left) * DAY)), expected);
        }
    }
}
