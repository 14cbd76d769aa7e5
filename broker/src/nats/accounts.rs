//! The clients that may connect.

mod secret;

use std::collections::{HashMap, HashSet};

use blake3::{Hash, hash};
use rumormill_transport_api::NodeId;

use self::secret::Secret;
use super::{
    certificate::CertificateName, client_error::ClientError, credentials::Credentials,
    nkey::parse_nkey,
};

/// The clients that may connect.
#[derive(Default)]
pub(super) struct Accounts {
    tokens: HashSet<Hash>,
    /// There is one at most, since a client does not say which token it shows.
    bcrypt_token: Option<Secret>,
    passwords: HashMap<Box<str>, Secret>,
    nkeys: HashSet<NodeId>,
    /// Users by a name in their certificate.
    certificates: HashMap<CertificateName, Box<str>>,
    /// The user of clients without credentials.
    anonymous: Option<Box<str>>,
}

impl Accounts {
    /// Parses a file. The error has no text of it, which may be a secret.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut accounts = Self::default();
        for (line, number) in text.replace("\r\n", "\n").split(['\n', '\r']).zip(1..) {
            accounts.add(line.trim()).map_err(|problem| format!("line {number} {problem}"))?;
        }
        Ok(accounts)
    }

    pub(super) fn is_empty(&self) -> bool {
        let Self { tokens, bcrypt_token, passwords, nkeys, certificates, anonymous } = self;
        tokens.len() + passwords.len() + nkeys.len() + certificates.len() == 0
            && bcrypt_token.is_none()
            && anonymous.is_none()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = NodeId> {
        self.nkeys.iter().copied()
    }

    /// Like [`user_of`](Self::user_of), but a client without credentials may be the anonymous user.
    pub(super) async fn user_or_anonymous(
        &self,
        shown: &Credentials,
    ) -> Result<Option<&str>, ClientError> {
        match (self.user_of(shown).await, &self.anonymous) {
            (Err(ClientError::NoCredentials), Some(user)) => Ok(Some(user)),
            (user, _) => user,
        }
    }

    /// Returns `None` for a client that is admitted without being a user. Cancel-safe.
    pub(super) async fn user_of(&self, shown: &Credentials) -> Result<Option<&str>, ClientError> {
        if let (Some(user), Some(password)) = (&shown.user, &shown.password)
            && let Some((user, secret)) = self.passwords.get_key_value(user)
            && secret.matches(password).await
        {
            return Ok(Some(user));
        }
        if let Some(user) = shown.certificate.iter().find_map(|it| self.certificates.get(it)) {
            return Ok(Some(user));
        }
        if shown.nkey.is_some_and(|nkey| self.nkeys.contains(&nkey)) || self.has_token(shown).await
        {
            return Ok(None);
        }
        Err(shown.refusal())
    }

    async fn has_token(&self, shown: &Credentials) -> bool {
        match (&shown.token, &self.bcrypt_token) {
            (Some(token), _) if self.tokens.contains(&hash(token.as_bytes())) => true,
            (Some(token), Some(secret)) => secret.matches(token).await,
            _ => false,
        }
    }

    fn add(&mut self, line: &str) -> Result<(), &'static str> {
        if line.is_empty() || line.starts_with('#') {
            return Ok(());
        }
        let words: Vec<_> = line.split_whitespace().collect();
        match (&*words.first().copied().unwrap_or_default().to_ascii_lowercase(), &*words) {
            ("token", [_, token]) => self.add_token(Secret::parse(token)?),
            ("user", [_, name, password]) => self.add_user(name, password),
            ("nkey", [_, key]) => {
                let key = parse_nkey(key).or_else(|| key.parse().ok());
                self.nkeys.insert(key.ok_or(NO_NKEY)?);
                Ok(())
            }
            ("certificate", [_, user]) => self.add_certificate(user, user),
            ("certificate", [_, user, name @ ..]) => self.add_certificate(user, &name.join(" ")),
            ("anonymous", [_, user]) => match self.anonymous.replace((*user).into()) {
                Some(_) => Err("is the second one with `anonymous`; keep one of them"),
                None => Ok(()),
            },
            _ => Err(UNKNOWN_LINE),
        }
    }

    fn add_token(&mut self, token: Secret) -> Result<(), &'static str> {
        match token {
            Secret::Plain(hash) => _ = self.tokens.insert(hash),
            Secret::Bcrypt(_) if self.bcrypt_token.is_none() => self.bcrypt_token = Some(token),
            Secret::Bcrypt(_) => return Err("is the second token with bcrypt; make them users"),
        }
        Ok(())
    }

    fn add_user(&mut self, name: &str, password: &str) -> Result<(), &'static str> {
        // Topics compare names without regard to the case of letters.
        if self.passwords.keys().any(|other| other.eq_ignore_ascii_case(name)) {
            return Err("names a user that is listed already; keep one of them");
        }
        self.passwords.insert(name.into(), Secret::parse(password)?);
        Ok(())
    }

    fn add_certificate(&mut self, user: &str, name: &str) -> Result<(), &'static str> {
        let name = CertificateName::parse(name).filter(|_| !user.contains('='));
        match self.certificates.insert(name.ok_or(NO_CERTIFICATE_NAME)?, user.into()) {
            Some(_) => Err("names a certificate that is listed already; keep one of them"),
            None => Ok(()),
        }
    }
}

const UNKNOWN_LINE: &str = "is none of `token SECRET`, `user NAME PASSWORD`, `nkey KEY`, \
    `certificate USER NAME` and `anonymous USER`";
const NO_NKEY: &str =
    "has no public nkey of a user; write the one that begins with U, not the seed";
const NO_CERTIFICATE_NAME: &str = "is malformed; write a user, and then a DNS name, an email \
    address, a URI or a subject, as in `certificate billing CN=billing,O=Acme`";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nats::connect::Connect;

    /// The hash of `U*U`.
    const BCRYPT: &str = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";

    /// Returns the user, which is empty for a client that is admitted without one.
    async fn check_with(file: &str, json: &str, certificate: &[&str]) -> Option<String> {
        let (accounts, connect) = (Accounts::parse(file).unwrap(), Connect::parse(json.as_bytes()));
        let mut shown = Credentials::of(&connect.unwrap(), "nonce").ok()?;
        shown.certificate.extend(certificate.iter().map(|it| CertificateName::parse(it).unwrap()));
        Some(accounts.user_or_anonymous(&shown).await.ok()?.unwrap_or_default().into())
    }

    async fn check(file: &str, json: &str) -> Option<String> {
        check_with(file, json, &[]).await
    }

    #[tokio::test]
    async fn only_listed_clients_may_connect() {
        let file = "# Clients\r\n\r\n  token t#1\r\nUser\talice  secret \r\n";
        assert_eq!(check(file, r#"{"auth_token":"t#1"}"#).await.unwrap(), "");
        assert_eq!(check(file, r#"{"user":"alice","pass":"secret"}"#).await.unwrap(), "alice");
        // A token does not prove the name beside it.
        let json = r#"{"user":"alice","pass":"x","auth_token":"t#1"}"#;
        assert_eq!(check(file, json).await.unwrap(), "");
        for json in ["{}", r#"{"auth_token":"secret"}"#, r#"{"user":"alice"}"#] {
            assert_eq!(check(file, json).await, None, "{json}");
        }
    }

    #[tokio::test]
    async fn a_hash_of_bcrypt_admits_its_secret_and_not_itself() {
        let file = format!("token {BCRYPT}\nuser alice {BCRYPT}");
        for (secret, is_right) in [("U*U", true), ("U*", false), (BCRYPT, false)] {
            let token = format!(r#"{{"auth_token":"{secret}"}}"#);
            for json in [token, format!(r#"{{"user":"alice","pass":"{secret}"}}"#)] {
                assert_eq!(check(&file, &json).await.is_some(), is_right, "{json}");
            }
        }
    }

    #[tokio::test]
    async fn wrong_credentials_do_not_make_a_client_anonymous() {
        let file = "anonymous guest\nuser alice secret";
        assert_eq!(check(file, r#"{"user":"","pass":""}"#).await.unwrap(), "guest");
        assert_eq!(check(file, r#"{"user":"alice","pass":"secret"}"#).await.unwrap(), "alice");
        for json in [r#"{"user":"alice"}"#, r#"{"auth_token":"x"}"#, r#"{"jwt":"x"}"#] {
            assert_eq!(check(file, json).await, None, "{json}");
        }
    }

    #[tokio::test]
    async fn the_first_listed_name_of_a_certificate_decides() {
        let file = "certificate a.example\ncertificate billing O=Acme Inc,CN=b";
        let subject = "CN=b,O=Acme Inc";
        assert_eq!(check_with(file, "{}", &["a.example", subject]).await.unwrap(), "a.example");
        assert_eq!(check_with(file, "{}", &["b.example", subject]).await.unwrap(), "billing");
        assert_eq!(check_with(file, r#"{"user":"billing"}"#, &["billing", "CN=b"]).await, None);
    }

    #[tokio::test]
    async fn a_listed_nkey_needs_a_signature() {
        let key = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4";
        for signature in [String::new(), "A".repeat(86)] {
            let json = format!(r#"{{"nkey":"{key}","sig":"{signature}"}}"#);
            assert_eq!(check(&format!("nkey {key}"), &json).await, None);
        }
    }

    #[test]
    fn an_error_names_the_line_and_no_secret() {
        for (file, wanted) in [
            ("\r\n\r\nhunter2", "line 3 is none of"),
            ("user a hunter2\nuser A hunter2", "line 2 names a user that is listed"),
            ("token \"hunter2\"", "line 1 has quotes"),
            ("user a $2a$11$hunter2", "line 1 has a malformed hash of bcrypt"),
            (
                &format!("token {}", BCRYPT.replace("$05", "$31")),
                "line 1 has a hash of bcrypt whose",
            ),
            (&format!("token {BCRYPT}\ntoken {BCRYPT}"), "line 2 is the second token"),
            ("nkey SUhunter2", "line 1 has no public nkey"),
            ("certificate CN=hunter2", "line 1 is malformed"),
            ("certificate a\ncertificate b A", "line 2 names a certificate that is listed"),
            ("anonymous a\nanonymous b", "line 2 is the second one"),
        ] {
            let error = Accounts::parse(file).err().unwrap();
            assert!(error.starts_with(wanted) && !error.contains("hunter2"), "{error}");
        }
    }
}
