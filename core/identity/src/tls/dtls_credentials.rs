//! What DTLS shows to peers, and what their certificates prove.

use std::{fmt, net::SocketAddr, sync::Arc};

use ring::{
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, KeyPair,
    },
};
use rumormill_transport_api::{Context, Credentials, Error, Expect, PeerIdentity, Result, Target};
use rustls::{
    client::danger::ServerCertVerifier,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::ClientCertVerifier,
};
use zeroize::Zeroizing;

use super::{
    Trust,
    algorithms::unsupported_signature,
    authority_verifier::{AuthorityVerifier, dns_name},
    client_verifier, expected_name, handshake_error, server_verifier, session_certificate,
    unusable,
};
use crate::{
    SecretKey,
    certificate::{SEQUENCE, der},
};

/// The certificate and key with which a node takes part in DTLS handshakes, and the checks of those of its
/// peers.
///
/// DTLS takes ECDSA keys only. With [`Credentials`] without authorities, the node makes a key, and vouches
/// for it with its own. With authorities, the certificate must be one for such a key. Only that one
/// certificate is shown, so a listed authority must have issued it.
pub struct DtlsCredentials {
    certificate: Vec<u8>,
    key: Zeroizing<Vec<u8>>,
    verifiers: Option<Verifiers>,
}

/// The checks of certificates of authorities.
struct Verifiers {
    listener: AuthorityVerifier,
    dialer: Arc<dyn ClientCertVerifier>,
}

impl DtlsCredentials {
    /// Takes over the credentials of `context`.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the context has none, [`Error::Option`] if DTLS cannot use them.
    pub fn new(context: &Context) -> Result<Self> {
        let credentials = super::credentials(context)?;
        match Trust::of(credentials) {
            Trust::Nodes => Self::of_node(credentials),
            Trust::Names => Self::of_authority(credentials),
        }
    }

    fn of_node(credentials: &Credentials) -> Result<Self> {
        let node_key = SecretKey::from_der(&credentials.key)
            .ok_or_else(|| Error::option("key", "is not the key of a node"))?;
        let key =
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new())
                .map_err(|_| {
                    Error::option("key", "cannot be made without randomness of the system")
                })?;
        let public_key =
            key_pair(key.as_ref()).and_then(|pair| pair.public_key().as_ref().try_into().ok());
        let public_key = public_key.expect("invariant: a key that was made has this form");
        let certificate = session_certificate::create(&node_key, &public_key);
        Ok(Self { certificate, key: key.as_ref().to_vec().into(), verifiers: None })
    }

    pub(super) fn of_authority(credentials: &Credentials) -> Result<Self> {
        let key = pkcs8(&credentials.key);
        let pair = key_pair(&key).ok_or_else(|| Error::option("key", NO_ECDSA_KEY))?;
        let certificate = credentials.chain.first().cloned().unwrap_or_default();
        let der = CertificateDer::from(certificate.as_slice());
        let parsed = webpki::EndEntityCert::try_from(&der).map_err(|e| unusable("cert", &e))?;
        if !parsed.subject_public_key_info().as_ref().ends_with(pair.public_key().as_ref()) {
            return Err(unusable("cert", &"it is the certificate of another key"));
        }
        let listener = server_verifier(&credentials.authorities)?;
        let verifiers = Some(Verifiers { listener, dialer: client_verifier(credentials)? });
        Ok(Self { certificate, key, verifiers })
    }

    /// The certificate to show, in DER.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Its secret key, in PKCS#8.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the name that the peer must prove, if authorities prove names. `host` is the name in the
    /// address that is dialed.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for an expectation that the credentials cannot prove.
    pub fn server_name(&self, target: &Target, host: &str, remote: SocketAddr) -> Result<String> {
        expected_name(self.trust(), target, host, remote)
    }

    /// Returns the identity that a dialed peer has proven with this certificate. `server_name` is what
    /// [`server_name`](Self::server_name) has returned.
    ///
    /// # Errors
    /// [`Error::Unproven`] if it is not the peer that `target` expects.
    pub fn listener_identity(
        &self,
        target: &Target,
        server_name: &str,
        certificate: &[u8],
    ) -> Result<PeerIdentity> {
        let unproven = |problem: String| Error::Unproven {
            addr: target.addr.clone(),
            problem: problem.into(),
        };
        let Some(Verifiers { listener, .. }) = &self.verifiers else {
            let node = session_certificate::node(certificate);
            let node = node.ok_or_else(|| unproven("it showed no node's certificate".into()))?;
            return match target.expect {
                Expect::Node(expected) if expected != node => {
                    Err(unproven(format!("it proved to be {node}")))
                }
                _ => Ok(PeerIdentity::Node(node)),
            };
        };
        let name = ServerName::try_from(server_name).map_err(|e| unproven(e.to_string()))?;
        let certificate = CertificateDer::from(certificate);
        let verified = listener.verify_server_cert(&certificate, &[], &name, &[], UnixTime::now());
        verified.map_err(|error| handshake_error(&target.addr, &error))?;
        Ok(PeerIdentity::Name(server_name.into()))
    }

    /// Returns the identity that an accepted peer has proven with this certificate.
    ///
    /// # Errors
    /// [`Error::Protocol`] if it has proven none.
    pub fn dialer_identity(&self, certificate: &[u8]) -> Result<PeerIdentity> {
        let der = CertificateDer::from(certificate);
        match &self.verifiers {
            None => session_certificate::node(certificate).map(PeerIdentity::Node),
            Some(Verifiers { dialer, .. }) => {
                let verified = dialer.verify_client_cert(&der, &[], UnixTime::now());
                verified.map_err(|error| match unsupported_signature(&error) {
                    Some(unsupported) => Error::protocol(unsupported.to_string()),
                    None => Error::protocol(format!("its certificate is refused: {error}")),
                })?;
                dns_name(&der).map(PeerIdentity::Name)
            }
        }
        .ok_or_else(|| Error::protocol("a dialer shows a certificate that proves who it is"))
    }

    /// Whether certificates prove nodes, not names.
    pub fn proves_nodes(&self) -> bool {
        self.trust() == Trust::Nodes
    }

    fn trust(&self) -> Trust {
        if self.verifiers.is_some() { Trust::Names } else { Trust::Nodes }
    }
}

impl fmt::Debug for DtlsCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DtlsCredentials").field("trust", &self.trust()).finish_non_exhaustive()
    }
}

/// Reads an ECDSA key in PKCS#8, on a curve that DTLS takes.
fn key_pair(pkcs8: &[u8]) -> Option<EcdsaKeyPair> {
    [&ECDSA_P256_SHA256_ASN1_SIGNING, &ECDSA_P384_SHA384_ASN1_SIGNING]
        .into_iter()
        .find_map(|curve| EcdsaKeyPair::from_pkcs8(curve, pkcs8, &SystemRandom::new()).ok())
}

/// Returns a key in PKCS#8, which may be in the form of SEC 1 that `openssl ecparam -genkey` writes.
fn pkcs8(key: &[u8]) -> Zeroizing<Vec<u8>> {
    let of_curve = |curve| der(SEQUENCE, &[VERSION, curve, &der(OCTET_STRING, &[key])]).into();
    let wrapped = [P256, P384].into_iter().map(of_curve);
    let found = wrapped.into_iter().find(|key: &Zeroizing<Vec<u8>>| key_pair(key).is_some());
    found.unwrap_or_else(|| key.to_vec().into())
}

const NO_ECDSA_KEY: &str = "is no ECDSA key on the curve P-256 or P-384, and DTLS takes no other; \
    `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256` makes one";
const OCTET_STRING: u8 = 0x04;
/// The version of PKCS#8.
const VERSION: &[u8] = &[0x02, 0x01, 0x00];
/// The algorithms of keys: elliptic curve, P-256 and P-384.
const P256: &[u8] = session_certificate::P256;
const P384: &[u8] = &[
    0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04,
    0x00, 0x22,
];
