//! The credentials that a broker shows to its hub.

use std::path::Path;

use data_encoding::BASE64URL_NOPAD;
use ed25519_dalek::{Signer, SigningKey};
use rumormill_identity::read_secret_text;
use rumormill_transport_api::{Error, Result, with_causes};
use serde_json::Value;

use crate::nats::nkey;

/// The content of the file of the option `auth`.
pub(super) enum Login {
    Anonymous,
    Token(String),
    User { name: String, password: String },
    Nkey { key: Box<SigningKey>, jwt: Option<String> },
}

impl Login {
    pub(super) fn load(path: Option<&Path>) -> Result<Self> {
        let Some(path) = path else { return Ok(Self::Anonymous) };
        let text =
            read_secret_text(path).map_err(|error| Error::option("auth", with_causes(&error)))?;
        let located = |problem| Error::option("auth", format!("{}: {problem}", path.display()));
        Self::parse(&text).map_err(located)
    }

    /// Adds its fields to a `CONNECT`.
    pub(super) fn add_to(&self, connect: &mut Value, nonce: &str) {
        match self {
            Self::Anonymous => (),
            Self::Token(token) => connect["auth_token"] = token.as_str().into(),
            Self::User { name, password } => {
                connect["user"] = name.as_str().into();
                connect["pass"] = password.as_str().into();
            }
            Self::Nkey { key, jwt } => {
                let signature = key.sign(nonce.as_bytes()).to_bytes();
                connect["sig"] = BASE64URL_NOPAD.encode(&signature).into();
                match jwt {
                    Some(jwt) => connect["jwt"] = jwt.as_str().into(),
                    None => connect["nkey"] = nkey::encode(key.verifying_key().as_bytes()).into(),
                }
            }
        }
    }

    fn parse(text: &str) -> std::result::Result<Self, &'static str> {
        let lines = text.lines().map(str::trim);
        let lines: Vec<_> = lines.filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
        if let Some(seed) = lines.iter().find(|line| line.starts_with("SU") && !line.contains(' '))
        {
            let seed = nkey::parse_seed(seed).ok_or("has a malformed seed; copy it again")?;
            let jwt = lines.iter().find(|line| line.starts_with("eyJ")).map(|&jwt| jwt.into());
            return Ok(Self::Nkey { key: SigningKey::from_bytes(&seed).into(), jwt });
        }
        let [line] = *lines else { return Err(UNKNOWN_CONTENT) };
        match *line.split_whitespace().collect::<Vec<_>>() {
            ["token", token] => Ok(Self::Token(token.into())),
            ["user", name, password] => {
                Ok(Self::User { name: name.into(), password: password.into() })
            }
            _ => Err(UNKNOWN_CONTENT),
        }
    }
}

const UNKNOWN_CONTENT: &str = "needs one line `user NAME PASSWORD` or `token SECRET`, the seed of a \
    user's nkey (SU…), or the credentials that `nsc` writes";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::nats::{connect::Connect, credentials::Credentials};

    const SEED: &str = "SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY";

    fn fields(file: &str) -> Value {
        let mut connect = json!({});
        Login::parse(file).unwrap().add_to(&mut connect, "nonce");
        connect
    }

    #[test]
    fn a_seed_signs_the_nonce() {
        let connect = fields(&format!("{SEED}\r\n"));
        assert_eq!(connect["nkey"], "UCFIRY65OQE7DFP5KLNS2PF2LVZMUZYJX4OZIEQ36N2IQANUB5XVZ45L");
        let parsed = Connect::parse(connect.to_string().as_bytes()).unwrap();
        assert!(Credentials::of(&parsed, "nonce").unwrap().nkey.is_some());
        let file = format!(
            "-----BEGIN NATS USER JWT-----\neyJ0.a.b\n------END NATS USER JWT------\n\n\
             *** IMPORTANT ***\n-----BEGIN USER NKEY SEED-----\n{SEED}\n------END USER NKEY SEED------\n"
        );
        assert_eq!(fields(&file), json!({ "jwt": "eyJ0.a.b", "sig": connect["sig"] }));
    }

    #[test]
    fn a_file_has_one_user_or_one_token() {
        assert_eq!(fields("# Ours\r\n user  a b\r\n"), json!({ "user": "a", "pass": "b" }));
        assert_eq!(fields("token SUt"), json!({ "auth_token": "SUt" }));
        for file in ["", "hunter2", "user a", "token a\ntoken b", &SEED.replace('Y', "Z")] {
            assert!(Login::parse(file).is_err(), "{file}");
        }
    }
}
