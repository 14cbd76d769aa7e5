//! The certificates with which a broker listens, and which a reload replaces.

#[cfg(feature = "identity")]
pub(crate) use rumormill_identity::tls::LiveCredentials as LiveCertificates;

#[cfg(not(feature = "identity"))]
pub(crate) use unavailable::LiveCertificates;

#[cfg(not(feature = "identity"))]
mod unavailable {
    use std::{convert::Infallible, sync::Arc};

    use rumormill_transport_api::Credentials;

    /// There are none: this build reads no certificates.
    #[derive(Clone, Debug)]
    pub(crate) struct LiveCertificates(Infallible);

    impl LiveCertificates {
        pub(crate) fn credentials(&self) -> Arc<Credentials> {
            match self.0 {}
        }

        pub(crate) fn replace_by(&self, _: &Self) {
            match self.0 {}
        }
    }
}
