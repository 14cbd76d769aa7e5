//! The parameters of a request.

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use percent_encoding::percent_decode_str;
use rumormill_transport_api::{Options, excerpt};

use crate::admin::response::HttpError;

/// The parameters of a query. Reading one removes it.
pub(super) struct Query<'a>(BTreeMap<Cow<'a, str>, String>);

impl<'a> Query<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, HttpError> {
        let mut pairs = BTreeMap::new();
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = percent_decode_str(value).decode_utf8();
            let value = value
                .map_err(|_| HttpError::bad_request(format!("{} is not UTF-8", excerpt(name))))?;
            if pairs.insert(name.into(), value.into_owned()).is_some() {
                return Err(HttpError::bad_request(format!("{} is given twice", excerpt(name))));
            }
        }
        Ok(Self(pairs))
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
            None | Some("false") => Ok(false),
            Some("true" | "") => Ok(true),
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
        let Some(text) = self.0.remove(DEADLINE_NAME) else { return Ok(DEFAULT_DEADLINE) };
        let options: Options = [(DEADLINE_NAME, &*text)].into_iter().collect();
        let deadline = options.duration(DEADLINE_NAME).ok().flatten();
        let deadline = deadline.filter(|deadline| (MIN_DEADLINE..=MAX_DEADLINE).contains(deadline));
        deadline.ok_or_else(|| {
            HttpError::bad_request("deadline is a duration such as 500ms, 5s or 2m, up to 10m")
        })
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

const DEADLINE_NAME: &str = "deadline";
const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
const MIN_DEADLINE: Duration = Duration::from_millis(1);
const MAX_DEADLINE: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    fn query(text: &str) -> Query<'_> {
        Query::parse(text).unwrap()
    }

    #[test]
    fn values_are_decoded_or_have_their_default() {
        assert_eq!(query("to=a%20b%C3%A9").required("to").unwrap(), "a bé");
        assert_eq!(query("&to=a+b&").required("to").unwrap(), "a+b");
        assert_eq!(query("to=a").deadline().unwrap(), DEFAULT_DEADLINE);
        assert_eq!(query("deadline=250ms&to=a").deadline().unwrap(), Duration::from_millis(250));
        assert!(query("dry_run=true").boolean("dry_run").unwrap());
        assert!(!query("").boolean("dry_run").unwrap());
        assert_eq!(query("history=100").number("history", 0).unwrap(), 100);
        assert_eq!(query("").number("history", 7).unwrap(), 7);
    }
}
