//! TLS with the keys of nodes, or with the certificates of an authority.
//!
//! [`LiveCredentials`] gives certificates to a pool or to a broker's client. [`Tls`] is for the authors of transports.

pub use rumormill_identity::tls::{
    CertificateWatch, LiveCredentials, Sessions, Tls, WatchGuard, alert_error, handshake_error,
    node_of, provider,
};
