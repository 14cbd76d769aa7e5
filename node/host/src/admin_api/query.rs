//! The parameters of a request.

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use hyper::HeaderMap;
use percent_encoding::percent_decode_str;
use rumormill_protocol::Metadata;
use rumormill_state::Selector;
use rumormill_transport_api::{Options, excerpt};
use serde_json::{Map, Value};
use tracing::debug;

use crate::admin::response::HttpError;

/// The parameters of a query. Reading one removes it.
pub(super) struct Query<'a>(BTreeMap<Cow<'a, str>, String>);

impl<'a> Query<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, HttpError> {
        // The parser would replace such bytes, and the request would then name another key.
        if percent_decode_str(text).decode_utf8().is_err() {
            return Err(HttpError::bad_request("the query is not UTF-8"));
        }
        let mut query = Self(BTreeMap::new());
        for (name, value) in form_urlencoded::parse(text.as_bytes()) {
            query.insert(name, value.into_owned())?;
        }
        Ok(query)
    }

    /// Adds the fields of a body, which is empty or an object of JSON.
    pub(super) fn add_body(&mut self, body: &[u8]) -> Result<(), HttpError> {
        if body.trim_ascii().is_empty() {
            return Ok(());
        }
        let invalid = || {
            let body = excerpt(&String::from_utf8_lossy(body));
            HttpError::bad_request(format!(
                "this path takes no body such as '{body}'; give its parameters in the query, or as a JSON object"
            ))
        };
        let fields: Option<Map<_, _>> = serde_json::from_slice(body).map_err(|_| invalid())?;
        fields.into_iter().flatten().try_for_each(|(name, value)| match value {
            Value::String(text) => self.insert(name.into(), text),
            Value::Bool(_) | Value::Number(_) => self.insert(name.into(), value.to_string()),
            _ => Err(HttpError::bad_request(format!(
                "{} is a string, a number or a boolean",
                excerpt(&name)
            ))),
        })
    }

    fn insert(&mut self, name: Cow<'a, str>, value: String) -> Result<(), HttpError> {
        if self.has(&name) {
            return Err(HttpError::bad_request(format!("{} is given twice", excerpt(&name))));
        }
        self.0.insert(name, value);
        Ok(())
    }

    /// Reads the parameters `metadata.KEY`, and the headers that the clients of tracing libraries add by themselves.
    pub(super) fn metadata(&mut self, headers: &HeaderMap) -> Result<Metadata, HttpError> {
        let mut metadata = Metadata::new();
        for (name, value) in &self.0 {
            if let Some(key) = name.strip_prefix(METADATA) {
                metadata.insert(key, value).map_err(HttpError::bad_request)?;
            }
        }
        for name in ["traceparent", "tracestate", "baggage"] {
            let values = Vec::from_iter(
                headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes())),
            );
            if !values.is_empty()
                && metadata.get(name).is_none()
                && let Err(error) = metadata.insert(name, &values.join(","))
            {
                // The program has not asked for it, and tracing must not fail a call.
                debug!(name, %error, "a header is left out of the metadata");
            }
        }
        self.0.retain(|name, _| !name.starts_with(METADATA));
        Ok(metadata)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn optional(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    pub(super) fn required(&mut self, name: &str) -> Result<String, HttpError> {
        let value = self.0.remove(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| HttpError::bad_request(format!("{name} is missing; write ?{name}=…")))
    }

    pub(super) fn boolean(&mut self, name: &str) -> Result<bool, HttpError> {
        match self.0.remove(name).as_deref() {
            None | Some("false" | "False") => Ok(false),
            Some("true" | "True" | "") => Ok(true),
            Some(_) => Err(HttpError::bad_request(format!("{name} is true or false"))),
        }
    }

    pub(super) fn number(&mut self, name: &str, default: usize) -> Result<usize, HttpError> {
        Ok(self.optional_number(name)?.unwrap_or(default))
    }

    pub(super) fn optional_number(&mut self, name: &str) -> Result<Option<usize>, HttpError> {
        self.0
            .remove(name)
            .map(|text| text.parse())
            .transpose()
            .map_err(|_| HttpError::bad_request(format!("{name} is a whole number, such as 100")))
    }

    /// How long to wait for the reply.
    pub(super) fn deadline(&mut self) -> Result<Duration, HttpError> {
        Ok(self.duration("deadline", MAX_DEADLINE, "10m")?.unwrap_or(DEFAULT_DEADLINE))
    }

    /// Reads a duration of at most `max`, which errors call `max_text`.
    pub(super) fn duration(
        &mut self,
        name: &str,
        max: Duration,
        max_text: &str,
    ) -> Result<Option<Duration>, HttpError> {
        let Some(text) = self.0.remove(name) else { return Ok(None) };
        let options: Options = [(name, &*text)].into_iter().collect();
        let duration = options.duration(name).ok().flatten();
        let duration = duration.filter(|duration| (MIN_DURATION..=max).contains(duration));
        duration.map(Some).ok_or_else(|| {
            HttpError::bad_request(format!(
                "{name} is a duration such as 500ms, 5s or 2m, up to {max_text}"
            ))
        })
    }

    /// The parameter `among`.
    pub(super) fn selector(&mut self) -> Result<Option<Selector>, HttpError> {
        self.0.remove("among").map(|text| text.parse()).transpose().map_err(HttpError::bad_request)
    }

    /// Whether all parameters were read.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Refuses parameters that were not read.
    pub(super) fn refuse_unread(&self) -> Result<(), HttpError> {
        let Some(name) = self.0.keys().next() else { return Ok(()) };
        Err(HttpError::bad_request(format!("'{}' is not known here", excerpt(name))))
    }
}

const METADATA: &str = "metadata.";
const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
const MIN_DURATION: Duration = Duration::from_millis(1);
const MAX_DEADLINE: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    fn query(text: &str) -> Query<'_> {
        Query::parse(text).unwrap()
    }

    #[test]
    fn a_plus_is_a_space_in_each_parameter() {
        for (name, value, expected) in [
            ("key", "New+Town%2B", "New Town+"),
            ("prefix", "a+", "a "),
            ("placement", "my+towns", "my towns"),
            ("among", "city%3DNew+York", "city=New York"),
            ("to", "x+y", "x y"),
            ("node", "x%2By", "x+y"),
            ("node", "no+member", "no member"),
            ("protocol", "c%2B%2B/1", "c++/1"),
        ] {
            assert_eq!(query(&format!("{name}={value}")).required(name).unwrap(), expected);
        }
    }

    #[test]
    fn values_are_decoded_or_have_their_default() {
        assert_eq!(query("to=a%20b%C3%A9").required("to").unwrap(), "a bé");
        assert_eq!(query("&to=a+b&").required("to").unwrap(), "a b");
        assert_eq!(query("to=a").deadline().unwrap(), DEFAULT_DEADLINE);
        assert_eq!(query("deadline=250ms&to=a").deadline().unwrap(), Duration::from_millis(250));
        assert!(query("dry_run=true").boolean("dry_run").unwrap());
        assert!(!query("").boolean("dry_run").unwrap());
        assert_eq!(query("history=100").number("history", 0).unwrap(), 100);
        assert_eq!(query("").number("history", 7).unwrap(), 7);
    }
}
