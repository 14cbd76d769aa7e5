//! Which options name a certificate that is missing.

#[cfg(feature = "identity")]
use rumormill_identity::tls;

/// Names the options for what the library says of missing certificates. `peer` is what was dialled.
#[cfg(feature = "identity")]
pub(crate) fn with_options(problem: &str, peer: &str) -> String {
    let needed = format!("the peer refused: {}", tls::CERTIFICATE_NEEDED);
    problem
        .replace(&needed, &format!("{peer} asks for a certificate: --ca, --cert, --key"))
        .replace(tls::UNKNOWN_AUTHORITY, "no authority in --ca has signed its certificate")
}

/// Returns the problem as it is, since no transport of this build checks certificates.
#[cfg(not(feature = "identity"))]
pub(crate) fn with_options(problem: &str, _: &str) -> String {
    problem.into()
}
