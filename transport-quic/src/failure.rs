//! Translates errors of quinn into the terms of the transport contract. The texts that peers send
//! are left out.

use std::io;

use quinn::{
    ConnectError, ConnectionError, ReadError, StoppedError, TransportErrorCode, VarInt, WriteError,
};
use rumormill_identity::tls::{self, quic_alert as alert};
use rumormill_transport_api::{Addr, Error};
use rustls::AlertDescription as Alert;

/// A half or a connection was dropped, or closed normally.
pub(crate) const GONE: VarInt = VarInt::from_u32(0);
/// A writer was dropped before it was closed.
pub(crate) const CUT: VarInt = VarInt::from_u32(1);
/// A conn was refused because the listener is dropped.
pub(crate) const UNWANTED: VarInt = VarInt::from_u32(2);
/// A connection was refused because the listener has the maximum number.
pub(crate) const FULL: VarInt = VarInt::from_u32(3);
/// A connection was refused because its certificate proves no identity.
pub(crate) const UNPROVEN: VarInt = VarInt::from_u32(4);

/// Returns the error for a dial to `addr` that could not be started.
pub(crate) fn of_connect(addr: &Addr, error: &ConnectError) -> Error {
    match error {
        ConnectError::InvalidRemoteAddress(_) => addr.malformed("cannot be dialled"),
        ConnectError::CidsExhausted => Error::Busy { what: "the socket".into() },
        other => Error::io(format!("dialling {addr}"), io::Error::other(other.to_string())),
    }
}

/// Returns the error for a dial to `addr` whose handshake failed.
pub(crate) fn of_dial(addr: &Addr, error: &ConnectionError) -> Error {
    use ConnectionError as Lost;
    match error {
        Lost::VersionMismatch => Error::protocol("it speaks another version of QUIC"),
        Lost::TransportError(error) => match alert(error.code) {
            Some(alert) => tls::quic_check_error(addr, alert, &error.reason),
            None => Error::protocol(format!("its QUIC is wrong: {}", error.code)),
        },
        Lost::ConnectionClosed(close) if has_no_room(close.error_code) => busy(),
        Lost::ApplicationClosed(close) if close.error_code == FULL => busy(),
        Lost::ApplicationClosed(close) if close.error_code == UNPROVEN => {
            tls::alert_error(Alert::BadCertificate)
        }
        Lost::ConnectionClosed(close) => match alert(close.error_code) {
            Some(alert) => tls::alert_error(alert),
            None => Error::protocol(format!("it ended the handshake: {}", close.error_code)),
        },
        Lost::CidsExhausted => Error::Busy { what: "the socket".into() },
        Lost::ApplicationClosed(_) | Lost::Reset | Lost::TimedOut | Lost::LocallyClosed => {
            Error::Unreachable { addr: addr.clone(), source: of_connection(error) }
        }
    }
}

/// Returns the error of a half whose connection has ended.
pub(crate) fn of_connection(error: &ConnectionError) -> io::Error {
    use ConnectionError as Lost;
    let (kind, problem) = match error {
        Lost::ConnectionClosed(close) if has_no_room(close.error_code) => {
            return io::Error::other(busy());
        }
        Lost::ConnectionClosed(close) => match alert(close.error_code) {
            Some(alert) => return io::Error::other(tls::alert_error(alert)),
            None => (
                io::ErrorKind::ConnectionReset,
                format!("the peer gave the connection up: {}", close.error_code),
            ),
        },
        Lost::ApplicationClosed(close) if close.error_code == FULL => {
            return io::Error::other(busy());
        }
        Lost::ApplicationClosed(close) if close.error_code == UNPROVEN => {
            return io::Error::other(tls::alert_error(Alert::BadCertificate));
        }
        Lost::ApplicationClosed(_) => {
            (io::ErrorKind::ConnectionReset, "the peer has closed the connection".into())
        }
        Lost::Reset => {
            (io::ErrorKind::ConnectionReset, "the peer knows nothing of the connection".into())
        }
        Lost::TimedOut => (io::ErrorKind::TimedOut, "nothing was heard for too long".into()),
        Lost::TransportError(error) => {
            (io::ErrorKind::ConnectionAborted, format!("the connection failed: {}", error.code))
        }
        Lost::LocallyClosed | Lost::CidsExhausted | Lost::VersionMismatch => {
            (io::ErrorKind::ConnectionAborted, error.to_string())
        }
    };
    io::Error::new(kind, problem)
}

/// Returns the error of a reader.
pub(crate) fn of_read(error: ReadError) -> io::Error {
    match error {
        ReadError::ConnectionLost(error) => of_connection(&error),
        ReadError::Reset(UNWANTED) => {
            io::Error::new(io::ErrorKind::ConnectionRefused, "the peer accepts no conns any more")
        }
        ReadError::Reset(_) => {
            io::Error::new(io::ErrorKind::ConnectionReset, "the peer has dropped its writer")
        }
        other => io::Error::new(io::ErrorKind::NotConnected, other.to_string()),
    }
}

/// Returns the error of a writer.
pub(crate) fn of_write(error: WriteError) -> io::Error {
    match error {
        WriteError::ConnectionLost(error) => of_connection(&error),
        WriteError::Stopped(UNWANTED) => {
            io::Error::new(io::ErrorKind::ConnectionRefused, "the peer accepts no conns any more")
        }
        WriteError::Stopped(_) => {
            io::Error::new(io::ErrorKind::BrokenPipe, "the peer has dropped its reader")
        }
        other => io::Error::new(io::ErrorKind::NotConnected, other.to_string()),
    }
}

/// Returns the result of a `close` whose end was not acknowledged. With nothing left to send, it
/// does not matter that the peer has dropped its reader.
pub(crate) fn of_end(error: StoppedError) -> io::Result<()> {
    match error {
        StoppedError::ConnectionLost(ConnectionError::ApplicationClosed(close))
            if close.error_code == GONE =>
        {
            Ok(())
        }
        StoppedError::ConnectionLost(error) => Err(of_connection(&error)),
        StoppedError::ZeroRttRejected => Err(io::ErrorKind::ConnectionReset.into()),
    }
}

/// Whether the listener refused the dialer, or aborted the handshake for another. QUIC hides the
/// error codes of programs until the handshake is done (RFC 9000, section 10.2.3).
fn has_no_room(code: TransportErrorCode) -> bool {
    matches!(code, TransportErrorCode::CONNECTION_REFUSED | TransportErrorCode::APPLICATION_ERROR)
}

fn busy() -> Error {
    Error::Busy { what: "the listener".into() }
}
