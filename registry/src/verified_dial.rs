//! The rule by which a client verifies its server.
//!
//! Any host on the path can make a key, so encryption to an unknown key protects nothing. Nodes need
//! no such rule, since they prove themselves in a handshake of their own.

use rumormill_transport_api::{
    AddrInfo, AnyConn, AnyTransport, Error, Expect, HostPort, PeerIdentity, Result, Target,
    Transport, canonical, unspecified_to_loopback,
};

/// A dial of a client, which refuses an encrypted conn to a server that it cannot verify.
///
/// The caller dials [`target`](Self::target), and passes the result to [`finish`](Self::finish).
#[derive(Debug)]
pub struct VerifiedDial {
    target: Target,
    check: Check,
}

/// What is left to do after the dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    /// The transport does all that is needed.
    Nothing,
    /// The transport would accept any server, so it is asked for a certificate of the host's name. Most
    /// refuse that before they open anything, and one for the web tries the authorities of the system.
    ByName { remedy: &'static str },
    /// The transport has not said whether it verifies, so the conn has to show it.
    OfProof,
}

impl VerifiedDial {
    /// Prepares a dial of `target`, whose address may name the server's id in the option `expect`.
    ///
    /// # Errors
    /// [`Error::Option`] if that option is no node id, or contradicts [`Target::expect`].
    pub fn new(transport: &AnyTransport, target: &Target) -> Result<Self> {
        let mut target = target.clone().with_expected_of_addr()?;
        // The dial reports a malformed address.
        let info = transport.describe_addr(&target.addr).ok();
        let info = info.filter(|_| target.expect == Expect::Any);
        let check = match info.as_ref().and_then(|info| Some((info, remote_host(&target, info)?))) {
            None => Check::Nothing,
            Some((info, host)) => match info.unverified() {
                Some(remedy) => {
                    tracing::debug!(addr = %target.addr, "the server has to prove its name");
                    target.expect = Expect::Name(host.into());
                    Check::ByName { remedy }
                }
                // An address in a syntax of its own may be a key.
                None if transport.caps().secure && info.syntax().is_some() => Check::OfProof,
                None => Check::Nothing,
            },
        };
        Ok(Self { target, check })
    }

    /// The target to dial.
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// Whether a request may be sent with the dial, before [`finish`](Self::finish).
    pub fn allows_request(&self) -> bool {
        self.check == Check::Nothing
    }

    /// Returns the conn, if its server is verified or need not be.
    ///
    /// # Errors
    /// [`Error::Unverified`], and those of the dial.
    pub fn finish(&self, dialled: Result<AnyConn>) -> Result<AnyConn> {
        let unverified = |remedy, source| Err(Error::Unverified { remedy, source });
        match (self.check, dialled) {
            (Check::ByName { remedy }, Err(Error::Unsupported { .. })) => unverified(remedy, None),
            (Check::ByName { remedy }, Err(error)) if is_of_certificate(&error) => {
                unverified(remedy, Some(Box::new(error)))
            }
            (Check::OfProof, Ok(conn))
                if matches!(conn.info.proof, Some(PeerIdentity::Node(_))) =>
            {
                unverified(AddrInfo::USE_AUTHORITY, None)
            }
            (_, dialled) => dialled,
        }
    }
}

/// Returns the first host of an address that is neither a loopback address nor `localhost`. What a name
/// resolves to does not count, since an attacker may answer the look-up.
fn remote_host(target: &Target, info: &AddrInfo) -> Option<String> {
    let is_localhost = |name: &str| name.trim_end_matches('.').eq_ignore_ascii_case("localhost");
    if let Some(name) = target.addr.name() {
        return (!is_localhost(name)).then(|| name.trim_end_matches('.').into());
    }
    let is_remote = |host: &&HostPort| match host {
        HostPort::Name { host, .. } => !is_localhost(host),
        // A listener prints `0.0.0.0`, and a dial of that goes to the loopback.
        HostPort::Socket(socket) => !unspecified_to_loopback(canonical(*socket)).ip().is_loopback(),
    };
    info.hosts().iter().find(is_remote).map(HostPort::certificate_name)
}

/// Whether the server's certificate was refused, or the system has no authorities.
fn is_of_certificate(error: &Error) -> bool {
    match error {
        Error::Option { key, .. } => &**key == "ca",
        error => matches!(error, Error::Unproven { .. }),
    }
}
