//! Secrets, invitations and tickets as one line of text: a prefix, the bytes, and a checksum (Bech32m).

use std::{borrow::Cow, ops::Range};

use bech32::{Bech32m, Fe32, Hrp, primitives::decode::CheckedHrpstring};
use bytes::Bytes;
use zeroize::Zeroizing;

/// Why a text is no secret, invitation or ticket. It never contains the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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

/// A kind of text.
#[derive(Clone, Copy)]
pub(super) struct Format {
    what: &'static str,
    prefix: &'static str,
    command: &'static str,
}

pub(super) const INVITATION: Format =
    Format { what: "invitation", prefix: "rm", command: "rumormill invite" };
pub(super) const SECRET: Format =
    Format { what: "secret", prefix: "rmsecret", command: "rumormill secret" };
const TICKET: Format =
    Format { what: "ticket", prefix: "rmticket", command: "rumormill ticket issue --text" };

/// Returns a signed ticket as a line that can be pasted; `None` if it is too long to be one.
pub fn ticket_to_text(ticket: &[u8]) -> Option<String> {
    (ticket.len() <= MAX_BYTES).then(|| TICKET.encode(ticket).to_string())
}

/// Returns the signed ticket in such a line. Its signature is not verified.
///
/// # Errors
/// [`ParseError`].
pub fn ticket_from_text(text: &str) -> Result<Bytes, ParseError> {
    TICKET.decode(text).map(|bytes| Bytes::copy_from_slice(&bytes))
}

pub(crate) fn is_ticket_text(text: &str) -> bool {
    TICKET.matches(text)
}

/// Returns a text with `(hidden)` in place of each secret and invitation, even one that is cut short.
#[doc(hidden)] // For the program, which prints what it was given in its errors.
pub fn hide_secrets(text: &str) -> Cow<'_, str> {
    let mut shown = String::new();
    let mut rest = text;
    while let Some(secret) = find_secret(rest) {
        shown.extend([&rest[..secret.start], "(hidden)"]);
        rest = &rest[secret.end..];
    }
    if shown.is_empty() { text.into() } else { (shown + rest).into() }
}

/// Whether a text seems to contain a secret or an invitation, and so must not be shown.
pub(crate) fn has_secret(text: &str) -> bool {
    find_secret(text).is_some()
}

/// Also finds one inside a word, as after the escape `\n`.
fn find_secret(text: &str) -> Option<Range<usize>> {
    (0..text.len()).find_map(|start| {
        let rest = &text.as_bytes()[start..];
        let begins =
            |with: &[u8]| rest.get(..with.len()).is_some_and(|it| it.eq_ignore_ascii_case(with));
        let len = || rest.iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
        let is_secret = begins(b"rmsecret1") && len() >= MIN_CHARACTERS;
        // The `q` is a part of the version. Names and Base64 may contain so short a prefix.
        let is_invitation =
            begins(b"rm1q") && rest.get(3..MIN_INVITATION_CHARACTERS).is_some_and(is_bech32);
        (is_secret || is_invitation).then(|| start..start + len())
    })
}

/// Whether the characters are those of Bech32, and have one case.
fn is_bech32(text: &[u8]) -> bool {
    let is_mixed =
        text.iter().any(u8::is_ascii_lowercase) && text.iter().any(u8::is_ascii_uppercase);
    !is_mixed && text.iter().all(|byte| Fe32::from_char(char::from(*byte)).is_ok())
}

impl Format {
    /// Encodes at most [`MAX_BYTES`].
    pub(super) fn encode(self, bytes: &[u8]) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(MAX_CHARACTERS));
        let prefix = Hrp::parse_unchecked(self.prefix);
        let encoded = bech32::encode_lower_to_fmt::<Bech32m, _>(&mut *text, prefix, bytes);
        encoded.expect("invariant: the callers limit the length");
        text
    }

    pub(super) fn decode(self, text: &str) -> Result<Zeroizing<Vec<u8>>, ParseError> {
        let (Self { what, prefix, command }, text) = (self, compact(text));
        if !self.is_prefix_of(&text) {
            return Err(ParseError::Prefix { what, prefix, command });
        }
        let checked = CheckedHrpstring::new::<Bech32m>(&text).ok();
        let checked = checked.filter(|checked| checked.hrp() == Hrp::parse_unchecked(prefix));
        Ok(Zeroizing::new(checked.ok_or(ParseError::Checksum { what })?.byte_iter().collect()))
    }

    /// Whether a text is of this kind, even if it is cut short, and not the name of a host or a file.
    pub(super) fn matches(self, text: &str) -> bool {
        let text = compact(text);
        let is_word = text.bytes().all(|byte| byte.is_ascii_alphanumeric());
        self.is_prefix_of(&text) && is_word && text.len() >= MIN_CHARACTERS
    }

    pub(super) fn unknown_contents(self) -> ParseError {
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
pub(super) const MAX_BYTES: usize = 620;
/// Shorter words are taken for names, such as that of a host `rm1a`.
const MIN_CHARACTERS: usize = 16;
/// A shorter part of an invitation is not hidden. It lacks a part of the key.
const MIN_INVITATION_CHARACTERS: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_and_invitations_are_hidden_and_names_are_not() {
        for text in [SECRET.encode(&[7; 32]), INVITATION.encode(&[1; 200])] {
            let line = format!("tcp://{}:1 ö\\n{}…", *text, text[..40].to_uppercase());
            assert_eq!(hide_secrets(&line), "tcp://(hidden):1 ö\\n(hidden)…");
        }
        for name in [
            "rm1…",
            "rmsecret1…",
            "rm1productionserver01.example",
            "platform1qa",
            "storm1queueconsumerforordersandinvoices",
            "AAxrm1qzXe4Tu8PzXe4Tu8PzXe4Tu8PzXe4Tu8P==",
        ] {
            assert_eq!(hide_secrets(name), name);
        }
    }
}
