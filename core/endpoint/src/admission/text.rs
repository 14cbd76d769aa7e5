//! Secrets, invitations and tickets as one line of text: a prefix, the bytes, and a checksum (Bech32m).

use bech32::{Bech32m, Hrp, primitives::decode::CheckedHrpstring};
use zeroize::Zeroizing;

/// Why a text is no secret, invitation or ticket. It never contains the text.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ParseError {
    /// The checksum is wrong.
    #[error("the {what} is cut short or mistyped; copy the whole line again")]
    Checksum {
        /// What was expected.
        what: &'static str,
    },
    /// The checksum is right, and the contents are unknown.
    #[error("the {what} was made by a newer version; update this program")]
    Contents {
        /// What was expected.
        what: &'static str,
    },
    /// The text is something else, such as a password.
    #[error("the text is no {what}, which begins with {prefix}1; `{command}` prints one")]
    Prefix {
        /// What was expected.
        what: &'static str,
        /// How that begins.
        prefix: &'static str,
        /// The command that makes one.
        command: &'static str,
    },
}

rumormill_primitives::readable_debug!(ParseError);

/// A kind of text.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    what: &'static str,
    prefix: &'static str,
    command: &'static str,
}

impl Format {
    /// Creates the format of `what`, whose text begins with `prefix`, and which `command` prints.
    pub const fn new(what: &'static str, prefix: &'static str, command: &'static str) -> Self {
        Self { what, prefix, command }
    }

    /// Encodes at most [`MAX_BYTES`].
    pub fn encode(self, bytes: &[u8]) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(MAX_CHARACTERS));
        let prefix = Hrp::parse_unchecked(self.prefix);
        let encoded = bech32::encode_lower_to_fmt::<Bech32m, _>(&mut *text, prefix, bytes);
        encoded.expect("invariant: the callers limit the length");
        text
    }

    /// Returns the bytes of a text.
    ///
    /// # Errors
    /// [`ParseError`].
    pub fn decode(self, text: &str) -> Result<Zeroizing<Vec<u8>>, ParseError> {
        let (Self { what, prefix, command }, text) = (self, compact(text));
        if !self.is_prefix_of(&text) {
            return Err(ParseError::Prefix { what, prefix, command });
        }
        let checked = CheckedHrpstring::new::<Bech32m>(&text).ok();
        let checked = checked.filter(|checked| checked.hrp() == Hrp::parse_unchecked(prefix));
        Ok(Zeroizing::new(checked.ok_or(ParseError::Checksum { what })?.byte_iter().collect()))
    }

    /// Whether a text is of this kind, even if it is cut short, and not the name of a host or a file.
    pub fn matches(self, text: &str) -> bool {
        let text = compact(text);
        let is_word = text.bytes().all(|byte| byte.is_ascii_alphanumeric());
        self.is_prefix_of(&text) && is_word && text.len() >= MIN_CHARACTERS
    }

    /// Returns the error for bytes that this version cannot read.
    pub fn unknown_contents(self) -> ParseError {
        ParseError::Contents { what: self.what }
    }

    fn is_prefix_of(self, text: &str) -> bool {
        text.strip_prefix(self.prefix).is_some_and(|rest| rest.starts_with('1'))
    }
}

/// Removes what terminals, editors and chats add to a line: line breaks, quotes and invisible characters.
fn compact(text: &str) -> Zeroizing<String> {
    let is_added = |c: &char| {
        c.is_whitespace()
            || matches!(c, '"' | '\'' | '`' | '\u{200b}'..='\u{201f}' | '\u{2060}' | '\u{feff}')
    };
    Zeroizing::new(text.chars().filter(|c| !is_added(c)).map(|c| c.to_ascii_lowercase()).collect())
}

/// The longest text whose checksum Bech32m defines.
const MAX_CHARACTERS: usize = 1023;
/// The bytes that fit into it with any prefix.
pub const MAX_BYTES: usize = 620;
/// Shorter words are taken for names, such as that of a host `rm1a`.
pub const MIN_CHARACTERS: usize = 16;
