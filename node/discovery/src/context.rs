//! The input from which a source is built.

use rumormill_transport_api::{self as api, Addr, Options};

use crate::{Error, Template};

/// The input from which a source is built: the text that names it, and what is known of the node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Context {
    /// The source as the configuration names it.
    pub source: Addr,
    /// The name of the cluster. `rumormill discover` may have none.
    pub cluster: Option<Box<str>>,
    /// The addresses at which the node listens, as configured.
    pub listen: Vec<Addr>,
}

impl Context {
    /// Returns the context of the source that `text` names, without a node.
    ///
    /// # Errors
    /// As [`parse`].
    pub fn new(text: &str) -> Result<Self, Error> {
        parse(text).map(Self::from)
    }

    /// Returns the part of the source between `://` and `?`.
    pub fn rest(&self) -> &str {
        self.source.rest()
    }

    /// Returns the options of the source. All of them are known to its factory.
    pub fn options(&self) -> &Options {
        self.source.options()
    }

    /// Returns the scheme and the port for hosts that the source finds without them: the options
    /// [`SCHEME`](crate::SCHEME) and [`PORT`](crate::PORT), or else those at which the node listens.
    ///
    /// # Errors
    /// [`Error::Config`] if one of the options is invalid.
    pub fn template(&self) -> Result<Template, Error> {
        let port = self.options().number("port", 1..=u16::MAX)?;
        Template::new(self.options().get("scheme"), port, &self.listen)
    }
}

impl From<Addr> for Context {
    fn from(source: Addr) -> Self {
        Self { source, cluster: None, listen: Vec::new() }
    }
}

/// Parses the text that names a source. It has the syntax of an [`Addr`], but spaces need no encoding,
/// and `mdns` is short for `mdns://`.
///
/// # Errors
/// [`Error::Config`], whose text is a predicate without its subject: "is no source; write …".
pub fn parse(text: &str) -> Result<Addr, Error> {
    let text = text.trim();
    if !text.contains("://") {
        let problem = "is no source; write scheme://…, as in file:///etc/rumormill/peers";
        let is_word = text.chars().all(|c| c.is_ascii_alphanumeric());
        return Addr::new(text, "").ok().filter(|_| is_word).ok_or_else(|| Error::config(problem));
    }
    text.replace(' ', "%20").parse().map_err(|error| match error {
        api::Error::Address { problem, .. } => Error::config(problem),
        error => error.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_written_as_people_write_them() {
        assert_eq!(parse(" mdns ").unwrap().to_string(), "mdns://");
        assert_eq!(parse("exec://ls?args=-l a").unwrap().options().get("args"), Some("-l a"));
        assert_eq!(parse("kubernetes://a=b,c in (d)").unwrap().rest(), "a=b,c in (d)");
        for wrong in ["", "/etc/peers", "peers.txt", "10.0.0.1:7946", "file://a?b", "FILE://a"] {
            assert!(parse(wrong).unwrap_err().to_string().contains("write "), "{wrong}");
        }
    }
}
