//! The clients that may connect, and what they show.

use std::collections::{HashMap, HashSet};

use blake3::{Hash, hash};
use data_encoding::{BASE64_NOPAD, BASE64URL_NOPAD};
use rumormill_identity::PublicKey;
use rumormill_transport_api::{NodeId, PeerIdentity};

use super::{client_error::ClientError, connect::Connect, nkey::parse_nkey};

/// The clients that may connect. Secrets are compared by their hashes, so that the time of a
/// comparison tells nothing about them.
#[derive(Default)]
pub(super) struct Accounts {
    tokens: HashSet<Hash>,
    passwords: HashMap<Box<str>, Hash>,
    nkeys: HashSet<NodeId>,
}

/// What a client has shown in its `CONNECT`.
#[derive(Default)]
pub(super) struct Credentials {
    token: Option<Hash>,
    user: Option<(Box<str>, Hash)>,
    /// The key with which it has signed the nonce.
    nkey: Option<NodeId>,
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
        self.tokens.is_empty() && self.passwords.is_empty() && self.nkeys.is_empty()
    }

    fn add(&mut self, line: &str) -> Result<(), &'static str> {
        if line.is_empty() || line.starts_with('#') {
            return Ok(());
        }
        let words: Vec<_> = line.split_whitespace().collect();
        match (&*words.first().copied().unwrap_or_default().to_ascii_lowercase(), &*words) {
            ("token", [_, token]) => _ = self.tokens.insert(secret(token)?),
            ("user", [_, name, password]) => {
                // Topics compare names without regard to the case of letters.
                if self.passwords.keys().any(|other| other.eq_ignore_ascii_case(name)) {
                    return Err("names a user that is listed already; keep one of them");
                }
                self.passwords.insert((*name).into(), secret(password)?);
            }
            ("nkey", [_, key]) => {
                let key = parse_nkey(key).or_else(|| key.parse().ok());
                self.nkeys.insert(key.ok_or(NO_NKEY)?);
            }
            _ => return Err("is none of `token SECRET`, `user NAME PASSWORD` and `nkey KEY`"),
        }
        Ok(())
    }
}

impl Credentials {
    /// Returns what a client shows.
    ///
    /// # Errors
    /// If it names an nkey that has not signed the nonce.
    pub(super) fn of(connect: &Connect, nonce: &str) -> Result<Self, ClientError> {
        let (user, password) = (connect.text("user")?, connect.text("pass")?);
        let signature = connect.text("sig")?.unwrap_or_default();
        let nkey = connect.text("nkey")?.map(|nkey| verify(nkey, nonce, signature));
        Ok(Self {
            token: connect.text("auth_token")?.map(|token| hash(token.as_bytes())),
            user: user
                .zip(password)
                .map(|(user, password)| (user.into(), hash(password.as_bytes()))),
            nkey: nkey.map(|key| key.ok_or(ClientError::Authorization)).transpose()?,
        })
    }

    /// Returns the identities that a client has proven. Without accounts, all clients may connect.
    pub(super) fn check(
        &self,
        accounts: Option<&Accounts>,
    ) -> Result<Vec<PeerIdentity>, ClientError> {
        let Self { token, user, nkey } = self;
        let node = nkey.map(PeerIdentity::Node);
        let Some(accounts) = accounts else { return Ok(node.into_iter().collect()) };
        let name = match user {
            Some((name, password)) if accounts.passwords.get(name) == Some(password) => {
                Some(PeerIdentity::Name(name.clone()))
            }
            _ if token.is_some_and(|token| accounts.tokens.contains(&token)) => None,
            _ if nkey.is_some_and(|nkey| accounts.nkeys.contains(&nkey)) => None,
            _ => return Err(ClientError::Authorization),
        };
        Ok(name.into_iter().chain(node).collect())
    }
}

fn secret(text: &str) -> Result<Hash, &'static str> {
    if ["$2a$", "$2b$", "$2y$"].iter().any(|prefix| text.starts_with(prefix)) {
        Err("has a hash of bcrypt; write the secret itself")
    } else if text.starts_with(['"', '\'', '“', '‘']) && text.ends_with(['"', '\'', '”', '’'])
    {
        Err("has quotes around its secret; leave them out")
    } else {
        Ok(hash(text.as_bytes()))
    }
}

/// Returns the key that has signed the nonce.
fn verify(nkey: &str, nonce: &str, signature: &str) -> Option<NodeId> {
    let text = signature.trim_end_matches('=').as_bytes();
    let signature = BASE64URL_NOPAD.decode(text).or_else(|_| BASE64_NOPAD.decode(text)).ok()?;
    let key = PublicKey::of(parse_nkey(nkey)?)?;
    key.verifies_foreign(nonce.as_bytes(), &signature.try_into().ok()?).then(|| key.node())
}

const NO_NKEY: &str =
    "has no public nkey of a user; write the one that begins with U, not the seed";

#[cfg(test)]
mod tests {
    use super::*;

    fn check(file: &str, json: &str) -> Option<Vec<PeerIdentity>> {
        let (accounts, connect) = (Accounts::parse(file).unwrap(), Connect::parse(json.as_bytes()));
        Credentials::of(&connect.unwrap(), "nonce").ok()?.check(Some(&accounts)).ok()
    }

    #[test]
    fn only_listed_clients_may_connect() {
        let file = "# Clients\r\n\r\n  token t#1\r\nUser\talice  secret \r\n";
        assert_eq!(check(file, r#"{"auth_token":"t#1"}"#), Some(vec![]));
        let alice = vec![PeerIdentity::Name("alice".into())];
        assert_eq!(check(file, r#"{"user":"alice","pass":"secret"}"#), Some(alice));
        // A token does not prove the name beside it.
        assert_eq!(check(file, r#"{"user":"alice","pass":"x","auth_token":"t#1"}"#), Some(vec![]));
        for json in ["{}", r#"{"auth_token":"secret"}"#, r#"{"user":"alice"}"#] {
            assert_eq!(check(file, json), None, "{json}");
        }
    }

    #[test]
    fn a_listed_nkey_needs_a_signature() {
        let key = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4";
        for signature in [String::new(), "A".repeat(86)] {
            let json = format!(r#"{{"nkey":"{key}","sig":"{signature}"}}"#);
            assert_eq!(check(&format!("nkey {key}"), &json), None);
        }
    }

    #[test]
    fn an_error_names_the_line_and_no_secret() {
        for (file, wanted) in [
            ("\r\n\r\nhunter2", "line 3 is none of"),
            ("user a hunter2\nuser A hunter2", "line 2 names a user that is listed"),
            ("token \"hunter2\"", "line 1 has quotes"),
            ("user a $2a$11$hunter2", "line 1 has a hash of bcrypt"),
            ("nkey SUhunter2", "line 1 has no public nkey"),
        ] {
            let error = Accounts::parse(file).err().unwrap();
            assert!(error.starts_with(wanted) && !error.contains("hunter2"), "{error}");
        }
    }
}
