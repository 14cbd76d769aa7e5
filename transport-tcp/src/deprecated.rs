//! Names of version 0.1, for programs that were written with them.

/// [`TcpListener`](crate::TcpListener).
#[doc(hidden)]
#[deprecated(note = "renamed to `TcpListener`")]
pub type TcpPort = crate::TcpListener;

/// What [`tls`](crate::tls) had under other names.
#[cfg(feature = "tls")]
pub(crate) mod tls {
    /// [`TlsListener`](crate::tls::TlsListener).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `TlsListener`")]
    pub type TlsPort = crate::tls::TlsListener;
}
