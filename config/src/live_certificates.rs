//! The certificates with which a broker listens, if this build has TLS.

#[cfg(feature = "identity")]
pub use rumormill_identity::tls::LiveCredentials as LiveCertificates;
#[cfg(not(feature = "identity"))]
pub use unavailable::LiveCertificates;

#[cfg(not(feature = "identity"))]
mod unavailable {
    use std::convert::Infallible;

    use rumormill_identity::{ExpiryMonitor, PkiFiles};
    use rumormill_transport_api::{Context, Result};

    /// There are none: this build reads no certificates.
    #[derive(Clone, Debug)]
    #[doc(hidden)]
    pub struct LiveCertificates(Infallible);

    impl LiveCertificates {
        pub fn add_to(&self, _: &mut Context) {
            match self.0 {}
        }

        pub fn following(&self, _: &PkiFiles) -> Self {
            match self.0 {}
        }

        pub fn report_to(&self, _: &ExpiryMonitor) {
            match self.0 {}
        }

        pub fn take_renewal(&self) -> Option<Result<()>> {
            match self.0 {}
        }

        pub fn replace_by(&self, _: &Self) {
            match self.0 {}
        }
    }
}
