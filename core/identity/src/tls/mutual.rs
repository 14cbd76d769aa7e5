//! Mutual TLS between nodes, with the certificates of the operator's authority.
//!
//! Nodes dial IP addresses, so both sides check a certificate against a list of names instead of the address. Such a
//! certificate proves no node id, whatever its key is. The handshake of the endpoint proves that inside, and encrypts.

use std::sync::Arc;

use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::{self as api, Addr, Context, Credentials, PeerIdentity, excerpt};
use rustls::{
    CertificateError, Error, RootCertStore,
    client::verify_server_cert_signed_by_trust_anchor,
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, UnixTime},
    server::ParsedCertificate,
};
use tokio::time::Instant;
use tracing::warn;

use super::{
    LiveCredentials,
    algorithms::name_algorithm,
    authority_verifier::accept_authority,
    chain::{Side, chain_problem},
    provider, roots, validity,
};
use crate::{PkiFiles, Timestamp, x509};

/// In the extensions of a transport, this takes the place of the node's key in TLS.
#[derive(Clone, Debug)]
pub struct MutualTls {
    live: LiveCredentials,
    log: RefusalLog,
}

/// Strangers cause the warnings of refusals, so their number is limited.
type RefusalLog = Arc<Mutex<LogLimiter<String>>>;

/// Checks the names of peers, and the chains of listeners. rustls checks those only together with one name.
#[derive(Debug)]
pub(super) struct PeerVerifier {
    patterns: Vec<Box<str>>,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    credentials: Arc<Credentials>,
    log: RefusalLog,
}

impl MutualTls {
    /// Reads and follows the files. Peers need a name that matches one of `patterns`. If there is none, they need
    /// the first name of this side's certificate. If this side `listens`, its certificate has to serve that, too.
    ///
    /// # Errors
    /// As for [`LiveCredentials::from_files`].
    pub fn from_files(files: &PkiFiles, patterns: &[Box<str>], listens: bool) -> api::Result<Self> {
        let log = Arc::new(Mutex::new(LogLimiter::new(MAX_LOGGED_KINDS)));
        let patterns = patterns.to_vec();
        let shared = log.clone();
        let mut in_use: Option<Arc<Credentials>> = None;
        let peers = move |own: Arc<Credentials>| {
            let problem_of = |chain| Self::refusal(chain, &own.authorities, &patterns, listens);
            // The check of the configuration has warned of the first certificate.
            if let Some(old) = &in_use
                && let Some(problem) = problem_of(&own.chain)
            {
                if problem_of(&old.chain).is_none() {
                    return Err(api::Error::option(
                        "cert",
                        format!("is not used, because {problem}"),
                    ));
                }
                // It is no error, since peers may have other settings.
                warn!("{problem}");
            }
            let verifier = PeerVerifier::new(own.clone(), &patterns, shared.clone())?;
            in_use = Some(own);
            Ok(verifier)
        };
        Ok(Self { live: LiveCredentials::with_peers(files, peers)?, log })
    }

    /// Returns why peers that have these authorities and patterns would refuse this side's `chain`.
    pub fn refusal(
        chain: &[Vec<u8>],
        authorities: &[Vec<u8>],
        patterns: &[Box<str>],
        listens: bool,
    ) -> Option<String> {
        let sides = [Some(Side::Dialer), listens.then_some(Side::Listener)];
        let problem = sides.into_iter().find_map(|side| chain_problem(chain, authorities, side?));
        let problem =
            problem.or_else(|| name_problem(chain.first()?, &or_own_name(patterns, chain)))?;
        Some(format!("peers with the same [tls] will refuse the certificate, since it {problem}"))
    }

    /// Whether this side's certificate has expired.
    pub fn has_expired(&self) -> bool {
        validity(&self.live.credentials().chain).is_some_and(|dates| dates.end < Timestamp::now())
    }

    /// Returns the context from which TLS is configured in place of `of_node`.
    pub(super) fn context(&self, of_node: &Context) -> Context {
        let mut context = of_node.clone();
        context.extensions.remove::<Self>();
        self.live.add_to(&mut context);
        context
    }

    pub(super) fn log_refusal(&self, addr: &Addr, error: &api::Error) {
        let (what, problem) = match error {
            api::Error::Refused { problem } => ("a peer has refused our certificate", problem),
            api::Error::Unproven { problem, .. } => ("refused the certificate of a peer", problem),
            _ => return,
        };
        // Each dial has another port, and a problem may end with the time.
        let host = addr.to_string().rsplit_once(':').map(|(host, _)| host.to_owned());
        let kind = format!("{host:?} {problem:.30}");
        if let Some(unlogged) = self.log.lock().admit(kind, Instant::now()) {
            warn!(%addr, "{what}: {problem}{unlogged}");
        }
    }
}

impl PeerVerifier {
    fn new(
        credentials: Arc<Credentials>,
        patterns: &[Box<str>],
        log: RefusalLog,
    ) -> api::Result<Self> {
        let patterns = or_own_name(patterns, &credentials.chain);
        let roots = roots(&credentials.authorities)?;
        let algorithms = provider().signature_verification_algorithms;
        Ok(Self { patterns, roots, algorithms, credentials, log })
    }

    pub(super) fn verify_listener(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )
        .or_else(|error| accept_authority(error, certificate, &self.credentials.authorities))
        .map_err(name_algorithm)?;
        self.verify_names(certificate)
    }

    pub(super) fn verify_names(&self, certificate: &[u8]) -> Result<(), Error> {
        let Some(problem) = name_problem(certificate, &self.patterns) else { return Ok(()) };
        // Only this error tells the peer the reason, and it has no room for the names.
        let names = names(certificate);
        if let Some(unlogged) = self.log.lock().admit(names.concat(), Instant::now()) {
            let accepted = &self.patterns;
            warn!(
                ?names,
                ?accepted,
                "tls.names accepts no name in a peer's certificate, which {problem}{unlogged}"
            );
        }
        Err(CertificateError::ApplicationVerificationFailure.into())
    }
}

/// Returns the name that a verified certificate proves: the `expected` one if it has that, or else its first.
pub(super) fn identity(
    certificates: &[CertificateDer<'_>],
    expected: Option<&str>,
) -> Option<PeerIdentity> {
    let mut names = names(certificates.first()?).into_iter();
    names.find(|name| expected.is_none_or(|it| matches(it, name))).map(PeerIdentity::Name)
}

fn or_own_name(patterns: &[Box<str>], own: &[Vec<u8>]) -> Vec<Box<str>> {
    if !patterns.is_empty() {
        return patterns.to_vec();
    }
    // Further names, such as localhost, may be in the certificates of other services, too.
    own.first().into_iter().flat_map(|own| claimed_names(own)).take(1).collect()
}

/// Returns why no pattern accepts the certificate. The text continues "the certificate".
fn name_problem(certificate: &[u8], patterns: &[Box<str>]) -> Option<String> {
    let names = names(certificate);
    if names.iter().any(|name| patterns.iter().any(|pattern| matches(pattern, name))) {
        return None;
    }
    Some(match (svid_problem(certificate), names.first()) {
        (Some(problem), _) => format!("proves no SPIFFE ID, because it {problem}"),
        (None, Some(name)) => format!("is for {}, a name outside of tls.names", excerpt(name)),
        (None, None) => "has no DNS name and no URI".into(),
    })
}

/// Returns why a certificate with a SPIFFE ID is no X509-SVID of a workload (sections 2 and 5.2).
fn svid_problem(certificate: &[u8]) -> Option<&'static str> {
    let uris = || {
        let all = x509::extension(certificate, x509::SUBJECT_ALT_NAME);
        x509::tagged(all.unwrap_or_default(), x509::URI)
    };
    let constraints = x509::extension(certificate, BASIC_CONSTRAINTS);
    let usages = x509::extension(certificate, KEY_USAGE).and_then(|bits| bits.get(1));
    if !uris().any(is_spiffe_id) {
        None
    } else if uris().count() > 1 {
        Some("has more than one URI")
    } else if constraints.is_some_and(|it| it.starts_with(IS_AUTHORITY))
        || usages.is_some_and(|usages| usages & SIGNS_CERTIFICATES_OR_LISTS != 0)
    {
        Some("may sign certificates or revocation lists")
    } else {
        None
    }
}

fn is_spiffe_id(uri: &[u8]) -> bool {
    uri.get(..SPIFFE.len()).is_some_and(|scheme| scheme.eq_ignore_ascii_case(SPIFFE))
}

/// Returns the names that a certificate proves.
pub(super) fn names(certificate: &[u8]) -> Vec<Box<str>> {
    let mut names = claimed_names(certificate);
    if svid_problem(certificate).is_some() {
        names.retain(|name| !is_spiffe_id(name.as_bytes()));
    }
    names
}

/// Returns the URIs of a certificate, and then its DNS names.
fn claimed_names(certificate: &[u8]) -> Vec<Box<str>> {
    let der = CertificateDer::from(certificate);
    let Ok(certificate) = webpki::EndEntityCert::try_from(&der) else { return Vec::new() };
    // Any text can be a URI here. Without a scheme it would pass as a DNS name, and evade an authority's constraints.
    let uris = certificate.valid_uri_names().filter(|uri| uri.contains("://"));
    uris.chain(certificate.valid_dns_names()).map(Into::into).collect()
}

/// A `*` stands for any name, for the first label of a DNS name, or for the rest of a URI's path.
fn matches(pattern: &str, name: &str) -> bool {
    if pattern == "*" {
        true
    } else if name.contains(':') {
        pattern.strip_suffix('*').map_or(pattern == name, |start| {
            let rest =
                name.strip_prefix(start).filter(|rest| start.ends_with('/') && !rest.is_empty());
            rest.is_some_and(|rest| rest.split('/').all(|segment| segment != ".."))
        })
    } else if let Some(domain) = pattern.strip_prefix("*.") {
        name.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
    } else {
        pattern.eq_ignore_ascii_case(name)
    }
}

/// How many peers the log tells apart.
const MAX_LOGGED_KINDS: usize = 256;
const SPIFFE: &[u8] = b"spiffe://";
/// The object identifiers of extensions, and what they begin with for an authority (RFC 5280, section 4.2.1).
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const IS_AUTHORITY: &[u8] = &[0x01, 0x01, 0xff];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
const SIGNS_CERTIFICATES_OR_LISTS: u8 = 0b110;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uri_without_a_scheme_is_no_name() {
        let mut params = rcgen::CertificateParams::default();
        let uris = ["a.example", "https://corp/a"];
        params.subject_alt_names =
            uris.map(|it| rcgen::SanType::URI(it.try_into().unwrap())).into();
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        assert_eq!(names(certificate.der()), ["https://corp/a".into()]);
    }

    #[test]
    fn a_wildcard_stands_for_one_label_or_the_rest_of_a_path() {
        for (pattern, name, expected) in [
            ("a.example", "A.Example", true),
            ("a.example", "*.example", false),
            ("*.example", "*.example", true),
            ("*.example", "a.example", true),
            ("*.example", "a.b.example", false),
            ("*.example", "example", false),
            ("*.example", "spiffe://other/a.example", false),
            ("spiffe://corp/orders", "spiffe://corp/orders", true),
            ("spiffe://corp/orders", "spiffe://corp/Orders", false),
            ("spiffe://corp/orders", "spiffe://corp/orders/a", false),
            ("spiffe://corp/orders/*", "spiffe://corp/orders/a/b", true),
            ("spiffe://corp/orders/*", "spiffe://corp/orders/", false),
            ("spiffe://corp/orders/*", "spiffe://corp/orders2/a", false),
            ("spiffe://corp/orders/*", "spiffe://corp/orders/../mail", false),
            ("spiffe://corp*", "spiffe://corp.other/a", false),
            ("*", "spiffe://corp/a", true),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} and {name}");
        }
    }
}
