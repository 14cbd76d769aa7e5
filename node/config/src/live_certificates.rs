//! The certificates of a broker or a node, if this build has TLS.

#[cfg(feature = "identity")]
pub use rumormill_identity::tls::{LiveCredentials as LiveCertificates, MutualTls};
#[cfg(not(feature = "identity"))]
pub use unavailable::{LiveCertificates, MutualTls};

#[cfg(not(feature = "identity"))]
#[expect(missing_docs, reason = "the types that these stand for have the docs")]
mod unavailable {
    use std::convert::Infallible;

    use rumormill_identity::{ExpiryMonitor, PkiFiles};
    use rumormill_transport_api::{Context, Error, Result};

    /// There are none: this build reads no certificates.
    #[derive(Clone, Debug)]
    pub struct LiveCertificates(Infallible);

    #[derive(Clone, Debug)]
    pub struct MutualTls(());

    impl MutualTls {
        pub fn from_files(_: &PkiFiles, _: &[Box<str>], _: bool) -> Result<Self> {
            Err(Error::unsupported("mutual TLS", "enable the cargo feature `tls` or `quic`"))
        }

        pub fn has_expired(&self) -> bool {
            false
        }
    }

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
