//! What QUIC reports of the certificates of a handshake.

use quinn::{Connection, ConnectionError};
use rumormill_identity::tls::{alert_error, quic_alert, quic_check_error};
use rumormill_transport_api::{Addr, Error};
use rustls::{AlertDescription, pki_types::CertificateDer};

use crate::session::REQUEST_CANCELLED;

/// Returns the certificates that the peer has shown.
pub(crate) fn certificates(connection: &Connection) -> Vec<CertificateDer<'static>> {
    let identity = connection.peer_identity().and_then(|identity| identity.downcast().ok());
    identity.map_or_else(Vec::new, |certificates| *certificates)
}

/// Returns what cuts a connection whose peer is no longer trusted.
pub(crate) fn distrust(connection: Connection) -> impl FnOnce() {
    move || connection.close(REQUEST_CANCELLED, b"")
}

/// Returns why TLS has ended the connection with the peer at `addr`, on either side.
pub(crate) fn refusal(addr: &Addr, error: &ConnectionError) -> Option<Error> {
    match error {
        // A refusal is final, but another dial may get past an internal error of the server.
        ConnectionError::ConnectionClosed(close) => quic_alert(close.error_code)
            .filter(|it| *it != AlertDescription::InternalError)
            .map(alert_error),
        ConnectionError::TransportError(error) => {
            Some(quic_check_error(addr, quic_alert(error.code)?, &error.reason))
        }
        _ => None,
    }
}
