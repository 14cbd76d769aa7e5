//! The certificates with which a broker listens, if this build has TLS.

#[cfg(feature = "identity")]
pub(crate) use rumormill_identity::tls::LiveCredentials as LiveCertificates;
#[cfg(not(feature = "identity"))]
pub(crate) use unavailable::LiveCertificates;

#[cfg(not(feature = "identity"))]
mod unavailable {
    use std::convert::Infallible;

    use rumormill_identity::{ExpiryMonitor, PkiFiles};
    use rumormill_transport_api::{Context, Result};

    /// There are none: this build reads no certificates.
    #[derive(Clone, Debug)]
    pub(crate) struct LiveCertificates(Infallible);

    impl LiveCertificates {
        pub(crate) fn add_to(&self, _: &mut Context) {
            match self.0 {}
        }

        pub(crate) fn following(&self, _: &PkiFiles) -> Self {
            match self.0 {}
        }

        pub(crate) fn report_to(&self, _: &ExpiryMonitor) {
            match self.0 {}
        }

        pub(crate) fn take_renewal(&self) -> Option<Result<()>> {
            match self.0 {}
        }

        pub(crate) fn replace_by(&self, _: &Self) {
            match self.0 {}
        }
    }
}
