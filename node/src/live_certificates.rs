//! The certificates with which a broker listens, and which a reload replaces.

#[cfg(feature = "identity")]
pub(crate) use rumormill_identity::tls::LiveCredentials as LiveCertificates;
use rumormill_identity::{Expiring, ExpiryWarning, Timestamp, Validity};
use rumormill_transport_api::sync::Mutex;

#[cfg(not(feature = "identity"))]
pub(crate) use unavailable::LiveCertificates;

/// The certificates of a running broker.
pub(crate) struct BrokerCertificates {
    pub(crate) live: LiveCertificates,
    warning: Mutex<ExpiryWarning>,
}

impl BrokerCertificates {
    pub(crate) fn new(live: LiveCertificates) -> Self {
        Self { live, warning: Mutex::default() }
    }
}

impl Expiring for BrokerCertificates {
    fn check_expiry(&self) -> Option<Validity> {
        let dates = validity(&self.live)?;
        if self.warning.lock().take_due(dates, Timestamp::now()) {
            let end = dates.end;
            tracing::warn!(
                "the certificate of the broker expires at {end}; replace its files, and reload"
            );
        }
        Some(dates)
    }
}

#[cfg(feature = "identity")]
fn validity(certificates: &LiveCertificates) -> Option<Validity> {
    rumormill_identity::tls::validity(&certificates.credentials().chain)
}

#[cfg(not(feature = "identity"))]
fn validity(certificates: &LiveCertificates) -> Option<Validity> {
    match certificates.0 {}
}

#[cfg(not(feature = "identity"))]
mod unavailable {
    use std::convert::Infallible;

    use rumormill_transport_api::Context;

    /// There are none: this build reads no certificates.
    #[derive(Clone, Debug)]
    pub(crate) struct LiveCertificates(pub(super) Infallible);

    impl LiveCertificates {
        pub(crate) fn add_to(&self, _: &mut Context) {
            match self.0 {}
        }

        pub(crate) fn replace_by(&self, _: &Self) {
            match self.0 {}
        }
    }
}
