//! Names of version 0.1, for programs that were written with them.

/// [`SIGNATURE_LEN`](crate::SIGNATURE_LEN).
#[doc(hidden)]
#[deprecated(note = "renamed to `SIGNATURE_LEN`")]
pub const SIGNATURE: usize = crate::SIGNATURE_LEN;

/// What [`tls`](crate::tls) had under other names.
#[cfg(feature = "tls")]
pub(crate) mod tls {
    use rumormill_transport_api::{Addr, Error, PeerIdentity, Result, Target};
    use rustls::{AlertDescription, pki_types::CertificateDer};

    use crate::tls::{Tls, alert_error, handshake_error};

    /// [`handshake_error`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake_error`")]
    pub fn failed(addr: &Addr, error: &rustls::Error) -> Error {
        handshake_error(addr, error)
    }

    /// [`alert_error`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `alert_error`")]
    pub fn refused(alert: AlertDescription) -> Error {
        alert_error(alert)
    }

    impl Tls {
        /// [`listener_identity`](Self::listener_identity).
        ///
        /// # Errors
        /// As there.
        #[doc(hidden)]
        #[deprecated(note = "renamed to `listener_identity`")]
        pub fn proof_of_listener(
            &self,
            target: &Target,
            server_name: &str,
            shown: &[CertificateDer<'_>],
        ) -> Result<PeerIdentity> {
            self.listener_identity(target, server_name, shown)
        }

        /// [`dialer_identity`](Self::dialer_identity).
        ///
        /// # Errors
        /// As there.
        #[doc(hidden)]
        #[deprecated(note = "renamed to `dialer_identity`")]
        pub fn proof_of_dialer(&self, shown: &[CertificateDer<'_>]) -> Result<PeerIdentity> {
            self.dialer_identity(shown)
        }
    }
}
