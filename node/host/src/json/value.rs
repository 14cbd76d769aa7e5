//! Times and payloads, which several responses have.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::{Engine, engine::general_purpose::STANDARD};
use rumormill_identity::Timestamp;
use rumormill_transport_api::Addr;
use serde::{Deserialize, Serialize};

/// A time by the clock of the node, in two forms.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Time {
    /// In milliseconds since 1970.
    pub at_ms: u64,
    /// As in RFC 3339, in UTC.
    pub time: String,
}

/// Bytes of another node. One of the fields has them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Payload {
    /// The bytes, if they are UTF-8.
    pub text: Option<String>,
    /// The bytes in base64, if they are not.
    pub base64: Option<String>,
}

impl From<SystemTime> for Time {
    fn from(at: SystemTime) -> Self {
        let since_epoch = at.duration_since(UNIX_EPOCH).unwrap_or_default();
        let second = Timestamp(since_epoch.as_secs()).to_string();
        Self {
            at_ms: u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX),
            time: format!("{}.{:03}Z", second.trim_end_matches('Z'), since_epoch.subsec_millis()),
        }
    }
}

impl Payload {
    /// Encodes bytes.
    pub fn new(bytes: &[u8]) -> Self {
        Self::start(bytes, usize::MAX)
    }

    /// Decodes the bytes. Returns `None` unless one of the fields has them.
    pub fn bytes(&self) -> Option<Vec<u8>> {
        match (&self.text, &self.base64) {
            (Some(text), None) => Some(text.clone().into()),
            (None, Some(base64)) => STANDARD.decode(base64).ok(),
            _ => None,
        }
    }

    /// Encodes the first bytes, at most `max`. Text ends with a whole character.
    pub(super) fn start(bytes: &[u8], max: usize) -> Self {
        let start = &bytes[..max.min(bytes.len())];
        let text = match str::from_utf8(bytes) {
            Ok(text) => (0..=start.len()).rev().find_map(|end| text.get(..end)),
            Err(_) => str::from_utf8(start).ok(),
        };
        Self {
            base64: text.is_none().then(|| STANDARD.encode(start)),
            text: text.map(String::from),
        }
    }
}

pub(crate) fn texts(addresses: &[Addr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_time_has_two_forms() {
        let Time { at_ms, time } = (UNIX_EPOCH + Duration::from_millis(86_400_007)).into();
        assert_eq!((at_ms, &*time), (86_400_007, "1970-01-02T00:00:00.007Z"));
    }

    #[test]
    fn payload_is_text_if_it_is_utf8() {
        let text = |text: &str| Payload { text: Some(text.into()), base64: None };
        let base64 = |text: &str| Payload { text: None, base64: Some(text.into()) };
        assert_eq!(Payload::new(b"caf\xc3\xa9"), text("café"));
        assert_eq!(Payload::new(b"\xff\x00"), base64("/wA="));
        assert_eq!(Payload::new(b""), text(""));
        let starts = [0, 4, 5, 99].map(|max| Payload::start("café".as_bytes(), max));
        assert_eq!(starts, ["", "caf", "café", "café"].map(text));
        assert_eq!(Payload::start(b"\xff\x00", 1), base64("/w=="));
    }
}
