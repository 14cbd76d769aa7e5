//! Converts errors of the TLS handshake into errors of the transport API.
//!
//! A record that does not decrypt is `Cut`, which is retryable, since it was altered on its way.
//! Bytes that are not TLS are `Protocol`.

use rumormill_transport_api::{Addr, Error, excerpt};
use rustls::{AlertDescription, CertificateError, PeerIncompatible};

use super::algorithms::SIGNATURES;
use crate::Timestamp;

/// Converts the error of a handshake with the listener at `addr`.
pub fn handshake_error(addr: &Addr, error: &rustls::Error) -> Error {
    use rustls::Error as Tls;
    let unproven =
        |problem: String| Error::Unproven { addr: addr.clone(), problem: problem.into() };
    match error {
        Tls::AlertReceived(alert) => alert_error(*alert),
        Tls::InvalidCertificate(CertificateError::Other(error)) => unproven(error.0.to_string()),
        Tls::InvalidCertificate(CertificateError::ExpiredContext { time, not_after }) => {
            unproven(format!(
                "its certificate has expired at {}, and this machine's clock says {}; renew it, or set \
                 the clock that is wrong",
                Timestamp(not_after.as_secs()),
                Timestamp(time.as_secs())
            ))
        }
        Tls::InvalidCertificate(CertificateError::NotValidYetContext { time, not_before }) => {
            unproven(format!(
                "its certificate is valid from {} on, and this machine's clock says {}; set the clock \
                 that is wrong",
                Timestamp(not_before.as_secs()),
                Timestamp(time.as_secs())
            ))
        }
        Tls::InvalidCertificate(CertificateError::UnknownIssuer) => {
            unproven(UNKNOWN_AUTHORITY.into())
        }
        Tls::InvalidCertificate(CertificateError::ApplicationVerificationFailure) => {
            unproven(OTHER_NAMES.into())
        }
        Tls::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => {
            unproven(ONLY_NODE_KEYS.into())
        }
        Tls::InvalidCertificate(problem) => unproven(problem.to_string()),
        Tls::NoCertificatesPresented => unproven("it showed no certificate".into()),
        Tls::InvalidMessage(_) => Error::protocol("it answers with something that is no TLS"),
        Tls::NoApplicationProtocol => Error::protocol(OTHER_PROTOCOL),
        Tls::PeerIncompatible(
            PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig,
        ) => Error::protocol(OLD),
        other => Error::protocol(format!("the TLS handshake failed: {other}")),
    }
}

/// Converts the alert with which a peer ended the conn (RFC 8446, section 6.2).
pub fn alert_error(alert: AlertDescription) -> Error {
    use AlertDescription as Alert;
    let refused = |problem: &str| Error::Refused { problem: problem.into() };
    match alert {
        Alert::AccessDenied => refused(
            "it denies access; if it is a node, its tls.names accepts no name in our certificate",
        ),
        Alert::BadCertificate | Alert::CertificateUnknown => refused(
            "it takes no certificate like ours, and its log has the reason; nodes with and without an authority do not mix",
        ),
        // TLS has the same alert for a certificate that is not valid yet.
        Alert::CertificateExpired => refused(&format!(
            "our certificate has expired by its clock, or is not valid yet; renew it, or set the \
             clock that is wrong (this machine's says {})",
            Timestamp::now()
        )),
        Alert::CertificateRequired => refused("it wants a certificate, and got none"),
        Alert::CertificateRevoked => refused("our certificate was revoked"),
        // TLS has the same alert for an algorithm that the peer lacks.
        Alert::DecryptError => refused(&format!(
            "it could not verify our signature, or that of our authority; if that uses ECDSA-SHA512 or \
             P-521, which are not supported, use {SIGNATURES}"
        )),
        Alert::UnsupportedCertificate => refused(
            "our certificate does not serve this purpose; it needs a DNS name (or a URI, between \
             nodes), and if it lists purposes, clientAuth to dial and serverAuth to listen",
        ),
        Alert::UnknownCA => refused("it does not know the authority of our certificate"),
        Alert::HandshakeFailure => refused(CERTIFICATE_NEEDED),
        Alert::NoApplicationProtocol => Error::protocol(OTHER_PROTOCOL),
        Alert::ProtocolVersion => Error::protocol(OLD),
        other => refused(&format!("it sent the TLS alert {other:?}")),
    }
}

/// Returns the TLS alert in a QUIC error code (RFC 9001, section 4.8).
pub fn quic_alert(code: impl Into<u64>) -> Option<AlertDescription> {
    u8::try_from(code.into().checked_sub(0x100)?).ok().map(AlertDescription::from)
}

/// Converts the alert and the reason with which this side has aborted a QUIC handshake with the peer at `addr`.
pub fn quic_check_error(addr: &Addr, alert: AlertDescription, reason: &str) -> Error {
    use AlertDescription as Alert;
    let unproven = |problem: &str| Error::Unproven { addr: addr.clone(), problem: problem.into() };
    let reason = without_wrapping(reason);
    match alert {
        Alert::AccessDenied => unproven(OTHER_NAMES),
        Alert::HandshakeFailure if reason.ends_with("NoSignatureSchemesInCommon") => {
            unproven(ONLY_NODE_KEYS)
        }
        Alert::NoApplicationProtocol => alert_error(alert),
        Alert::UnknownCA => unproven(UNKNOWN_AUTHORITY),
        Alert::BadCertificate
        | Alert::CertificateExpired
        | Alert::CertificateRequired
        | Alert::CertificateRevoked
        | Alert::CertificateUnknown
        | Alert::DecryptError
        | Alert::UnsupportedCertificate => unproven(&long_excerpt(reason)),
        _ => Error::protocol(format!("the TLS handshake failed: {}", excerpt(reason))),
    }
}

/// Returns the text of the verifier without the wrapping of rustls, since QUIC passes errors as
/// text.
fn without_wrapping(reason: &str) -> &str {
    let reason = reason.strip_prefix("invalid peer certificate: ").unwrap_or(reason);
    let text = reason.strip_prefix("Other(OtherError(").and_then(|text| text.strip_suffix("))"));
    text.unwrap_or(reason)
}

/// Returns an excerpt of a text of our own verifier, which names a node and is longer than
/// [`excerpt`] allows.
fn long_excerpt(reason: &str) -> String {
    let escape =
        |c: char| if c.is_control() { c.escape_debug().to_string() } else { c.to_string() };
    reason.chars().take(MAX_REASON_CHARS).map(escape).collect()
}

/// The problem of [`Error::Refused`] if the listener has a certificate of an authority, and expects
/// one from the dialer, which has only the key of a node.
pub const CERTIFICATE_NEEDED: &str =
    "it asks for a certificate of an authority, and this side has none";
/// The problem of [`Error::Unproven`] if none of the authorities that the dialer trusts has signed the
/// certificate of the listener.
pub const UNKNOWN_AUTHORITY: &str = "no authority that this side trusts has signed its certificate";

const MAX_REASON_CHARS: usize = 200;
const ONLY_NODE_KEYS: &str =
    "it has no certificate of an authority, and knows only the keys of nodes";
const OTHER_NAMES: &str = "tls.names accepts no name in its certificate; the log has the names";
const OTHER_PROTOCOL: &str = "it speaks TLS, but not for rumormill (ALPN)";
const OLD: &str = "it does not speak TLS 1.3";
