//! What a client shows to be admitted.

use data_encoding::{BASE64_NOPAD, BASE64URL_NOPAD};
use rumormill_identity::PublicKey;
use rumormill_transport_api::NodeId;

use super::{
    certificate::CertificateName, client_error::ClientError, connect::Connect, nkey::parse_nkey,
};

/// What a client has shown in its `CONNECT` and by TLS. It is kept, to be checked again when the
/// accounts change.
#[derive(Default)]
pub(super) struct Credentials {
    pub(super) token: Option<Box<str>>,
    pub(super) user: Option<Box<str>>,
    pub(super) password: Option<Box<str>>,
    /// The key with which it has signed the nonce.
    pub(super) nkey: Option<NodeId>,
    pub(super) has_jwt: bool,
    pub(super) certificate: Vec<CertificateName>,
}

impl Credentials {
    /// Returns what a client shows in its `CONNECT`.
    ///
    /// # Errors
    /// If it names an nkey that has not signed the nonce.
    pub(super) fn of(connect: &Connect, nonce: &str) -> Result<Self, ClientError> {
        let signature = connect.text("sig")?.unwrap_or_default();
        let nkey = connect.text("nkey")?.map(|nkey| verify(nkey, nonce, signature));
        Ok(Self {
            token: connect.text("auth_token")?.map(Box::from),
            user: connect.text("user")?.map(Box::from),
            password: connect.text("pass")?.map(Box::from),
            nkey: nkey.map(|key| key.ok_or(ClientError::Authorization)).transpose()?,
            has_jwt: connect.text("jwt").is_ok_and(|jwt| jwt.is_some()),
            certificate: Vec::new(),
        })
    }

    /// Returns whether an eavesdropper could log in with what the client has sent.
    pub(super) fn has_secret(&self) -> bool {
        self.token.is_some() || self.password.is_some()
    }

    /// Returns the error for a client that no account admits.
    pub(super) fn refusal(&self) -> ClientError {
        let has_login =
            self.token.is_some() || self.user.is_some() || self.nkey.is_some() || self.has_jwt;
        if has_login { ClientError::Authorization } else { ClientError::NoCredentials }
    }
}

/// Returns the key that has signed the nonce.
fn verify(nkey: &str, nonce: &str, signature: &str) -> Option<NodeId> {
    let text = signature.trim_end_matches('=').as_bytes();
    let signature = BASE64URL_NOPAD.decode(text).or_else(|_| BASE64_NOPAD.decode(text)).ok()?;
    let key = PublicKey::of(parse_nkey(nkey)?)?;
    key.verifies_foreign(nonce.as_bytes(), &signature.try_into().ok()?).then(|| key.node())
}
