//! The path in the URL of a listener.
//!
//! It is an option and not a part of the address, because advertised addresses have only a host and
//! a port, which the limits on dialing check.

use std::{fmt, str::FromStr, sync::Arc};

use rumormill_transport_api::{Addr, Error, excerpt};

/// The path in a URL: `/` and then letters, digits and `-._~!$'()*+,;:@/`.
///
/// Characters that a URL would have to encode are refused, so that there is one way to write a path.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct UrlPath(Arc<str>);

impl UrlPath {
    /// Returns the path of `addr`, which is behind its host or in its option `path`.
    ///
    /// # Errors
    /// [`Error::Address`] for a malformed path behind the host, or for two different paths.
    /// [`Error::Option`] for a malformed option.
    pub fn of(addr: &Addr) -> Result<Option<Self>, Error> {
        match (addr.path(), addr.options().get("path")) {
            (None, _) => Ok(None),
            (Some(path), Some(option)) if path == option => option.parse().map(Some),
            (Some(_), Some(_)) => Err(addr.malformed("has two paths; remove the option 'path'")),
            (Some(path), None) => path.parse().map(Some).map_err(|_| {
                addr.malformed("has characters in its path that a URL encodes; use others")
            }),
        }
    }

    /// Returns the path as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for UrlPath {
    /// Returns `/`.
    fn default() -> Self {
        Self("/".into())
    }
}

impl FromStr for UrlPath {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || "-._~!$'()*+,;:@/".contains(c);
        let shown = excerpt(text);
        if !text.chars().all(is_valid) {
            let problem = "is '{}', which has characters that a URL encodes; use others";
            return Err(Error::option("path", problem.replace("{}", &shown)));
        }
        if !text.starts_with('/') {
            return Err(Error::option("path", format!("is '{shown}'; write /{shown}")));
        }
        Ok(Self(text.into()))
    }
}

impl fmt::Display for UrlPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for UrlPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UrlPath({self})")
    }
}
