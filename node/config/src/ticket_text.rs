//! Invitations and tickets as one line of text, and how secrets are found in a text.

use std::{borrow::Cow, ops::Range};

use bech32::Fe32;
use bytes::Bytes;
use rumormill_endpoint::{
    ParseError,
    text::{Format, MAX_BYTES, MIN_CHARACTERS},
};

pub const INVITATION: Format = Format::new("invitation", "rm", "rumormill invite");
const TICKET: Format = Format::new("ticket", "rmticket", "rumormill ticket issue --text");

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

pub fn is_ticket_text(text: &str) -> bool {
    TICKET.matches(text)
}

/// Returns a text with `(hidden)` in place of each secret and invitation, even one that is cut short.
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
pub fn has_secret(text: &str) -> bool {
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

/// A shorter part of an invitation is not hidden. It lacks a part of the key.
const MIN_INVITATION_CHARACTERS: usize = 32;

#[cfg(test)]
mod tests {
    use rumormill_endpoint::Secret;

    use super::*;

    #[test]
    fn secrets_and_invitations_are_hidden_and_names_are_not() {
        for text in [Secret::generate().reveal().into(), INVITATION.encode(&[1; 200])] {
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
