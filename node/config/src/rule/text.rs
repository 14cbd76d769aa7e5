//! Rules for keywords, text, and values that are parsed from text.

use std::{
    net::SocketAddr,
    path::{Component, Path, PathBuf},
};

use rumormill_endpoint::IpNetwork;
use rumormill_endpoint::Secret;
use rumormill_identity::PublicKey;
use rumormill_transport_api::{self as api, Addr, NodeId};

use super::{InvalidValue, Rule};
use crate::{
    pasted,
    problem::{Fault, MISPLACED_SECRET},
    ticket_text::has_secret,
    value::{RawValue, Value},
};

/// One of some keywords in any case, each of which stands for a value.
pub(crate) struct OneOf<T: 'static>(pub(crate) &'static [(&'static str, T)]);

/// Text with a minimum and a maximum length in bytes.
pub(crate) struct Text {
    pub(crate) min: usize,
    pub(crate) max: usize,
    pub(crate) letters: Letters,
}

/// The characters that a text may have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Letters {
    Any,
    /// No control characters, since terminals show the text.
    Printable,
}

/// A value that is parsed from text.
pub(crate) struct ValueParser<T> {
    /// A name for one such value, with its article.
    pub(crate) one: &'static str,
    pub(crate) many: &'static str,
    pub(crate) example: &'static str,
    /// Returns the value, or what is wrong with the text, to follow "which".
    pub(crate) parse: fn(&str) -> Result<T, String>,
    pub(crate) show: fn(&T) -> String,
}

impl<T: Copy + PartialEq + Sync> OneOf<T> {
    fn parse_raw(&self, from: &RawValue) -> Result<T, InvalidValue> {
        let known = self.0.iter().find(|(word, _)| from.is_keyword(word));
        known.map(|(_, value)| *value).ok_or_else(|| InvalidValue::malformed(from, self))
    }
}

impl<T: Copy + PartialEq + Sync> Rule for OneOf<T> {
    type Value = T;

    fn takes(&self) -> String {
        let words: Vec<_> = self.0.iter().map(|(word, _)| format!("\"{word}\"")).collect();
        match &*words {
            [word] => word.clone(),
            words => format!("one of {}", words.join(", ")),
        }
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<T> {
        InvalidValue::ok_or_push(self.parse_raw(from), invalid)
    }

    fn show(&self, value: &T) -> Option<Value> {
        self.0.iter().find(|(_, known)| known == value).map(|(word, _)| Value::text(word))
    }
}

impl Text {
    fn parse_raw(&self, from: &RawValue) -> Result<Box<str>, InvalidValue> {
        let in_quotes = || Fault::Malformed { takes: (self.takes() + ", in quotes").into() };
        let text = from.text().ok_or_else(|| InvalidValue::new(from, in_quotes()))?;
        let is_printable = self.letters == Letters::Any || !text.contains(char::is_control);
        if (self.min..=self.max).contains(&text.len()) && is_printable {
            Ok(text.into())
        } else {
            Err(InvalidValue::malformed(from, self))
        }
    }
}

impl Rule for Text {
    type Value = Box<str>;

    fn takes(&self) -> String {
        let min = self.min;
        let max = self.max;
        let length = if min == 0 { format!("up to {max}") } else { format!("{min} to {max}") };
        match self.letters {
            Letters::Any => format!("text of {length} bytes"),
            Letters::Printable => format!("text of {length} bytes without control characters"),
        }
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Box<str>> {
        InvalidValue::ok_or_push(self.parse_raw(from), invalid)
    }

    fn show(&self, value: &Box<str>) -> Option<Value> {
        Some(Value::text(value))
    }
}

impl<T> ValueParser<T> {
    fn parse_raw(&self, from: &RawValue) -> Result<T, InvalidValue> {
        let text = from.text().ok_or_else(|| InvalidValue::malformed(from, self))?;
        let copied = || from.unwrapped().and_then(|text| (self.parse)(text).ok());
        (self.parse)(text)
            .or_else(|problem| copied().ok_or(problem))
            .map_err(|problem| InvalidValue::refused(from, problem))
    }
}

impl<T> Rule for ValueParser<T> {
    type Value = T;

    fn takes(&self) -> String {
        format!("{}, as in \"{}\"", self.one, self.example)
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<T> {
        InvalidValue::ok_or_push(self.parse_raw(from), invalid)
    }

    fn show(&self, value: &T) -> Option<Value> {
        Some(Value::text((self.show)(value)))
    }
}

pub(crate) const fn address() -> ValueParser<Addr> {
    ValueParser {
        one: "an address",
        many: "addresses",
        example: "tcp://192.0.2.1:7946",
        parse: |text| match text.parse() {
            Err(_) if has_secret(text) => Err(MISPLACED_SECRET.into()),
            parsed => parsed.map_err(problem),
        },
        show: Addr::to_string,
    }
}

#[cfg(feature = "nats")]
pub(crate) const fn hub_address() -> ValueParser<Addr> {
    ValueParser { example: "nats://hub:7422", ..address() }
}

pub(crate) const fn source() -> ValueParser<Addr> {
    ValueParser {
        one: "a source",
        many: "sources",
        example: "srv://_rumormill._tcp.example.com",
        parse: |text| rumormill_discovery::parse(text).map_err(|error| error.to_string()),
        show: Addr::to_string,
    }
}

/// An absolute path without `..`, as [`DialPolicy`](rumormill_endpoint::DialPolicy) needs it.
pub(crate) const fn directory() -> ValueParser<PathBuf> {
    ValueParser {
        one: "the path of a directory",
        many: "directories",
        example: "/run/rumormill",
        parse: |text| {
            let path = Path::new(text);
            let has_parent = path.components().any(|part| part == Component::ParentDir);
            if path.is_absolute() && !has_parent && !text.contains('\0') {
                Ok(path.into())
            } else {
                Err("is no path from the root; write it whole, without `..`".into())
            }
        },
        show: |path| path.to_string_lossy().into_owned(),
    }
}

pub(crate) const fn file(one: &'static str, example: &'static str) -> ValueParser<PathBuf> {
    ValueParser {
        one,
        many: "files",
        example,
        parse: |text| {
            // Spaces may belong to a path; quotes around it do not.
            let is_quoted = text.starts_with(['"', '\'']);
            let text = if is_quoted { pasted::unwrapped(text) } else { text };
            if text.is_empty() || text.contains('\0') {
                Err("is no path; write one, or leave the key out".into())
            } else if cfg!(windows) && text.contains(char::is_control) {
                Err("has a backslash in double quotes, which begins an escape; write / or single quotes".into())
            } else {
                Ok(text.into())
            }
        },
        show: |path| path.to_string_lossy().into_owned(),
    }
}

/// A DNS name or a URI, as certificates have them, with a wildcard where mutual TLS knows one.
pub(crate) const fn certified_name() -> ValueParser<Box<str>> {
    ValueParser {
        one: "a DNS name or a URI",
        many: "DNS names and URIs",
        example: "*.orders.example.com",
        parse: |text| {
            let is_valid = if text.contains("://") {
                let fixed = text.strip_suffix("/*").unwrap_or(text);
                fixed.chars().all(|c| c.is_ascii_graphic() && c != '*')
            } else {
                let fixed = text.strip_prefix("*.").unwrap_or(text);
                let is_part = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
                fixed.chars().all(is_part) && fixed.contains(char::is_alphabetic) || text == "*"
            };
            let problem = "is no DNS name or URI; a * stands alone, for the first label of a DNS \
                           name, or behind the last / of a URI";
            is_valid.then(|| text.into()).ok_or_else(|| problem.into())
        },
        show: |name| name.to_string(),
    }
}

pub(crate) const fn network() -> ValueParser<IpNetwork> {
    ValueParser {
        one: "a network",
        many: "networks",
        example: "10.0.0.0/8",
        parse: |text| text.parse().map_err(|error| format!("cannot be taken: {error}")),
        show: IpNetwork::to_string,
    }
}

pub(crate) const fn node() -> ValueParser<NodeId> {
    ValueParser {
        one: "a node id",
        many: "node ids",
        example: "node1…",
        parse: |text| {
            let node = text.parse().map_err(problem)?;
            let is_key = PublicKey::of(node).is_some();
            is_key.then_some(node).ok_or_else(|| "is no node's key; copy it again".into())
        },
        show: NodeId::to_string,
    }
}

pub(crate) const fn scheme() -> ValueParser<Box<str>> {
    ValueParser {
        one: "a scheme",
        many: "schemes",
        example: "tcp",
        // Checks only the syntax. The registry knows which schemes there are.
        parse: |text| Addr::new(text, "").map(|_| text.into()).map_err(problem),
        show: |scheme| scheme.to_string(),
    }
}

pub(crate) const fn socket() -> ValueParser<SocketAddr> {
    ValueParser {
        one: "an IP address with a port",
        many: "IP addresses with ports",
        example: "127.0.0.1:7947",
        parse: |text| {
            let problem = || "is no IP address with a port, such as 127.0.0.1:7947 or [::1]:7947";
            text.parse().map_err(|_| problem().into())
        },
        show: SocketAddr::to_string,
    }
}

/// An IP address, with the default port of brokers unless it has one.
#[cfg(feature = "broker")]
pub(crate) const fn broker_socket() -> ValueParser<SocketAddr> {
    ValueParser {
        one: "an IP address with or without a port",
        many: "IP addresses with or without ports",
        example: "127.0.0.1:4322",
        parse: |text| {
            use rumormill_primitives::BareIpv6;

            const PORT: u16 = 4322;
            match BareIpv6::parse(text, PORT) {
                Some(BareIpv6::WithPort(socket)) => return Ok(socket),
                Some(BareIpv6::Ambiguous(_)) => {
                    return Err("may end with a port; write the IPv6 address in brackets".into());
                }
                _ => (),
            }
            let problem = || "is no IP address, such as 127.0.0.1, 127.0.0.1:4322 or [::1]:4322";
            let socket = text.parse().or_else(|_| format!("{text}:{PORT}").parse());
            let socket = socket.or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, PORT)));
            socket.map_err(|_| problem().into())
        },
        show: SocketAddr::to_string,
    }
}

/// One secret of the cluster, or a list of them. They are read and never shown.
pub(crate) struct Secrets;

impl Rule for Secrets {
    type Value = Vec<Secret>;

    fn takes(&self) -> String {
        format!("a list of up to {MAX_SECRETS} secrets, as in [\"rmsecret1…\"]")
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Vec<Secret>> {
        let items = from.list().unwrap_or_else(|| vec![from.clone()]);
        let parse = |item: &RawValue| {
            let parsed = item.text().unwrap_or_default().parse();
            parsed.map_err(|error| InvalidValue::refused(from, format!("is invalid: {error}")))
        };
        let secrets = if items.len() > MAX_SECRETS {
            Err(InvalidValue::out_of_range(from, self))
        } else {
            items.iter().map(parse).collect()
        };
        InvalidValue::ok_or_push(secrets, invalid)
    }

    fn show(&self, secrets: &Vec<Secret>) -> Option<Value> {
        let hidden = |secret: &Secret| Value::text(format!("hidden {}", secret.fingerprint()));
        (!secrets.is_empty()).then(|| Value::List(secrets.iter().map(hidden).collect()))
    }
}

/// The origin of a web page, as browsers send it: in lower case, without a path.
pub(crate) const fn page_origin() -> ValueParser<Box<str>> {
    ValueParser {
        one: "the origin of a web page",
        many: "origins of web pages",
        example: "https://ops.example.com",
        parse: |text| {
            let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
            let is_part = |c: char| {
                c.is_ascii_lowercase()
                    || c.is_ascii_digit()
                    || matches!(c, '.' | ':' | '-' | '[' | ']')
            };
            let is_origin = host.is_some_and(|host| !host.is_empty() && host.chars().all(is_part));
            let problem = "is no origin; write scheme, host and port as browsers send them, in lower \
                           case and without a path";
            is_origin.then(|| text.into()).ok_or_else(|| problem.into())
        },
        show: |origin| origin.to_string(),
    }
}

/// Returns the problem of an error about a text, without the text.
fn problem(error: api::Error) -> String {
    match error {
        api::Error::Address { problem, .. } | api::Error::Node { problem, .. } => problem.into(),
        error => error.to_string(),
    }
}

pub(crate) const MAX_SECRETS: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_has_no_path_and_no_capitals() {
        let parse = |text| (page_origin().parse)(text).is_ok();
        assert!(
            ["https://ops.example.com", "http://[::1]:8080", "http://a"].map(parse) == [true; 3]
        );
        for wrong in ["", "*", "null", "https://", "https://a/", "https://A", "ftp://a", "a.com"] {
            assert!(!parse(wrong), "{wrong}");
        }
    }
}
