//! The options of a client's `CONNECT`.

use serde_json::{Map, Value};

use super::client_error::ClientError;

/// What a client wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ClientOptions {
    /// Its own messages, too.
    pub(super) echo: bool,
    pub(super) headers: bool,
    /// A status at once for a request that no subscriber gets.
    pub(super) no_responders: bool,
    /// An error for each invalid subject.
    pub(super) pedantic: bool,
    /// Another `INFO` when that has changed.
    pub(super) updates: bool,
    /// `+OK` for each operation.
    pub(super) verbose: bool,
}

/// The name, the language and the version of a client, by their keys.
pub(super) type Description = Vec<(&'static str, Box<str>)>;

/// A parsed `CONNECT`.
pub(super) struct Connect(Map<String, Value>);

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            echo: true,
            headers: false,
            no_responders: false,
            pedantic: true,
            updates: false,
            verbose: true,
        }
    }
}

impl Connect {
    pub(super) fn parse(json: &[u8]) -> Result<Self, ClientError> {
        serde_json::from_slice(json).map(Self).map_err(|_| ClientError::Connect)
    }

    /// Returns the options of a client that had `before`.
    pub(super) fn options(&self, before: ClientOptions) -> Result<ClientOptions, ClientError> {
        let flag = |key, before| self.get(key, Value::as_bool).map(|flag| flag.unwrap_or(before));
        let options = ClientOptions {
            echo: flag("echo", before.echo)?,
            headers: flag("headers", before.headers)?,
            no_responders: flag("no_responders", before.no_responders)?,
            pedantic: flag("pedantic", before.pedantic)?,
            updates: match self.get("protocol", Value::as_i64)? {
                None => before.updates,
                Some(protocol @ 0..=1) => protocol == 1,
                Some(_) => return Err(ClientError::Protocol),
            },
            verbose: flag("verbose", before.verbose)?,
        };
        if options.no_responders && !options.headers {
            return Err(ClientError::NoResponders);
        }
        Ok(options)
    }

    /// Returns what the client says about itself, for the monitoring routes.
    pub(super) fn description(&self) -> Description {
        let text = |key| Some((key, self.text(key).ok()??.chars().take(MAX_TEXT_LEN).collect()));
        ["name", "lang", "version"].into_iter().filter_map(text).collect()
    }

    /// Returns a text, unless it is empty.
    pub(super) fn text(&self, key: &str) -> Result<Option<&str>, ClientError> {
        Ok(self.get(key, Value::as_str)?.filter(|text| !text.is_empty()))
    }

    fn get<'a, T>(
        &'a self,
        key: &str,
        convert: fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, ClientError> {
        let value = self.0.get(key).filter(|value| !value.is_null());
        value.map(|value| convert(value).ok_or(ClientError::Connect)).transpose()
    }
}

/// The characters of a description that are kept.
const MAX_TEXT_LEN: usize = 256;
