//! The operations that a hub sends, and their parser.

use memchr::memchr;

use super::announcer::MAX_GROUPS_LEN;
use crate::nats::op::{ParseError, number};

/// An operation of a hub. Its parts are slices of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::nats) enum Op<'a> {
    /// `-ERR`, with its text.
    Error(&'a [u8]),
    /// `INFO`, with its JSON.
    Info(&'a [u8]),
    /// `LS+` or `LS-`.
    Interest(Interest<'a>),
    /// `LMSG` or `HMSG`.
    Message(Message<'a>),
    Ok,
    Ping,
    Pong,
}

/// A subject for which the hub has subscribers, or has none any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::nats) struct Interest<'a> {
    pub(in crate::nats) subject: &'a [u8],
    pub(in crate::nats) group: Option<&'a [u8]>,
    pub(in crate::nats) is_wanted: bool,
}

/// A message. All parts but the subject may be empty, and none is checked yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::nats) struct Message<'a> {
    pub(in crate::nats) subject: &'a [u8],
    pub(in crate::nats) reply_to: &'a [u8],
    /// The queue groups that are to get it, with spaces between them.
    pub(in crate::nats) groups: &'a [u8],
    pub(in crate::nats) headers: &'a [u8],
    pub(in crate::nats) payload: &'a [u8],
}

/// Returns the first operation of the input and its length in bytes, or `None` if it is not complete.
#[inline]
pub(in crate::nats) fn parse(input: &[u8]) -> Result<Option<(Op<'_>, usize)>, ParseError> {
    let Some(end) = memchr(b'\n', input.get(..MAX_LINE_LEN).unwrap_or(input)) else {
        return if input.len() < MAX_LINE_LEN { Ok(None) } else { Err(ParseError::LineTooLong) };
    };
    let mut line = trim_end(&input[..end]);
    let rest = &input[end + 1..];
    let op = match first_word(&mut line) {
        name @ (b"LMSG" | b"HMSG") => {
            let message = message(line, name == b"HMSG", rest)?;
            return Ok(message.map(|(message, len)| (Op::Message(message), end + 1 + len)));
        }
        b"LS+" => Op::Interest(interest(line, true)?),
        b"LS-" => Op::Interest(interest(line, false)?),
        b"PING" => Op::Ping,
        b"PONG" => Op::Pong,
        b"INFO" => Op::Info(line),
        b"+OK" => Op::Ok,
        b"-ERR" => Op::Error(line),
        _ => return Err(ParseError::Unknown),
    };
    Ok(Some((op, end + 1)))
}

/// Parses `subject [reply | + reply groups.. | '|' groups..] [headers_len] len`. Returns the message, and the
/// length of what follows its line.
#[inline]
fn message<'a>(
    mut arguments: &'a [u8],
    has_headers: bool,
    rest: &'a [u8],
) -> Result<Option<(Message<'a>, usize)>, ParseError> {
    let subject = first_word(&mut arguments);
    let len = number(last_word(&mut arguments))?;
    let headers_len = if has_headers { number(last_word(&mut arguments))? } else { 0 };
    let reply_to = match first_word(&mut arguments) {
        reply_to if arguments.is_empty() => reply_to,
        b"+" => first_word(&mut arguments),
        b"|" => &[],
        _ => return Err(ParseError::Arguments),
    };
    if headers_len > len {
        return Err(ParseError::Arguments);
    }
    if len > MAX_MESSAGE_LEN {
        return Err(ParseError::PayloadTooLong);
    }
    let Some((body, end)) = rest.split_at_checked(len) else { return Ok(None) };
    match end {
        [b'\r', b'\n', ..] => (),
        [] | [b'\r'] => return Ok(None),
        _ => return Err(ParseError::Unknown),
    }
    let (headers, payload) = body.split_at(headers_len);
    Ok(Some((Message { subject, reply_to, groups: arguments, headers, payload }, len + 2)))
}

/// Parses `subject [group [weight]]`.
fn interest(mut arguments: &[u8], is_wanted: bool) -> Result<Interest<'_>, ParseError> {
    let [subject, group, weight] = [(); 3].map(|()| first_word(&mut arguments));
    if subject.is_empty() || !arguments.is_empty() {
        return Err(ParseError::Arguments);
    }
    let is_wanted = is_wanted && (weight.is_empty() || number(weight)? > 0);
    Ok(Interest { subject, group: (!group.is_empty()).then_some(group), is_wanted })
}

/// Removes the first word, and the white space after it.
#[inline]
fn first_word<'a>(text: &mut &'a [u8]) -> &'a [u8] {
    let len = text.iter().position(is_separator).unwrap_or(text.len());
    let (word, rest) = text.split_at(len);
    *text = &rest[rest.iter().take_while(|byte| is_separator(byte)).count()..];
    word
}

/// Removes the last word, and the white space before it.
#[inline]
fn last_word<'a>(text: &mut &'a [u8]) -> &'a [u8] {
    let start = text.iter().rposition(is_separator).map_or(0, |space| space + 1);
    let (rest, word) = text.split_at(start);
    *text = trim_end(rest);
    word
}

#[inline]
fn trim_end(text: &[u8]) -> &[u8] {
    &text[..text.iter().rposition(|byte| !is_separator(byte)).map_or(0, |last| last + 1)]
}

/// All other bytes can be a part of a subject or a group, even a form feed.
#[inline]
fn is_separator(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r')
}

/// An `INFO` lists permissions, and a message names groups.
const MAX_LINE_LEN: usize = MAX_GROUPS_LEN + (256 << 10);
/// The highest `max_payload` of nats-server, and room for the headers that JetStream adds.
const MAX_MESSAGE_LEN: usize = 65 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn message<'a>(parts: [&'a str; 4]) -> Op<'a> {
        let [reply_to, groups, headers, payload] = parts.map(str::as_bytes);
        Op::Message(Message { subject: b"a", reply_to, groups, headers, payload })
    }

    fn interest(group: Option<&str>, is_wanted: bool) -> Op<'_> {
        Op::Interest(Interest { subject: b"a.*", group: group.map(str::as_bytes), is_wanted })
    }

    #[test]
    fn an_operation_is_parsed_once_its_last_byte_is_there() {
        for (text, op) in [
            ("INFO {\"a\": 1} \r\n", Op::Info(b"{\"a\": 1}")),
            ("-ERR 'No'\r\n", Op::Error(b"'No'")),
            ("LS+ a.*\r\n", interest(None, true)),
            ("LS+ a.* g 3\r\n", interest(Some("g"), true)),
            ("LS+ a.* g 0\r\n", interest(Some("g"), false)),
            ("LS+ a.* \x0cg\x0ch 1\r\n", interest(Some("\x0cg\x0ch"), true)),
            ("LS- a.* g\r\n", interest(Some("g"), false)),
            ("LMSG a 2\r\n\r\n\r\n", message(["", "", "", "\r\n"])),
            ("LMSG a | 0\r\n\r\n", message(["|", "", "", ""])),
            ("LMSG a | g h 1\r\nx\r\n", message(["", "g h", "", "x"])),
            ("HMSG a r 1 3\r\nhxy\r\n", message(["r", "", "h", "xy"])),
            ("HMSG a + r g  1 1\r\nh\r\n", message(["r", "g", "h", ""])),
        ] {
            let input = format!("{text}PING");
            for len in 0..=input.len() {
                let wanted = (len >= text.len()).then_some((op, text.len()));
                assert_eq!(parse(&input.as_bytes()[..len]), Ok(wanted), "{text:?} {len}");
            }
        }
    }

    #[test]
    fn malformed_input_is_an_error() {
        for (text, error) in [
            ("HTTP/1.1 400 Bad Request\r\n", ParseError::Unknown),
            ("LMSG a 1\r\nxy", ParseError::Unknown),
            ("LMSG a\r\n", ParseError::Arguments),
            ("LMSG a r g 1\r\n", ParseError::Arguments),
            ("LMSG a 999999999\r\n", ParseError::PayloadTooLong),
            ("HMSG a 2 1\r\n", ParseError::Arguments),
            ("LS+\r\n", ParseError::Arguments),
            ("LS+ a g many\r\n", ParseError::Arguments),
            (&"a".repeat(MAX_LINE_LEN), ParseError::LineTooLong),
        ] {
            assert_eq!(parse(text.as_bytes()), Err(error), "{text:.40}");
        }
    }
}
