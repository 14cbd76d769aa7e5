//! The operations that NATS clients send, and their parser.

use memchr::{memchr, memchr3};

// Complete: the protocol of NATS fixes it.
/// An operation of a client. Its parts are slices of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op<'a> {
    /// `CONNECT`, with its options in JSON.
    Connect(&'a [u8]),
    /// `PING`.
    Ping,
    /// `PONG`.
    Pong,
    /// `PUB` or `HPUB`.
    Publish(Publish<'a>),
    /// `SUB`.
    Subscribe {
        /// A name or a pattern, not checked yet.
        subject: &'a [u8],
        /// The queue group.
        group: Option<&'a [u8]>,
        /// The client's id of the subscription.
        sid: &'a [u8],
    },
    /// `UNSUB`.
    Unsubscribe {
        /// The client's id of the subscription.
        sid: &'a [u8],
        /// The subscription ends once it has got so many messages in all.
        max: u64,
    },
}

// Complete: the protocol of NATS fixes it.
/// A message that a client publishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publish<'a> {
    /// The subject, not checked yet.
    pub subject: &'a [u8],
    /// The subject for replies, or empty.
    pub reply_to: &'a [u8],
    /// The headers of an `HPUB`.
    pub headers: Option<&'a [u8]>,
    /// The payload.
    pub payload: &'a [u8],
}

/// Why the input is no operation. Nothing after it can be read.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ParseError {
    /// An operation has too few or too many arguments, or a length is no number.
    #[error("an operation has malformed arguments")]
    Arguments,
    /// A line is longer than [`MAX_CONTROL_LINE`].
    #[error("a control line is longer than {MAX_CONTROL_LINE} bytes")]
    LineTooLong,
    /// A message is longer than the broker accepts.
    #[error("a message is longer than max_message_size of the topic")]
    PayloadTooLong,
    /// The operation is unknown, or a payload is not as long as its line says.
    #[error("the input is no operation of the NATS protocol")]
    Unknown,
}

rumormill_primitives::readable_debug!(ParseError);

/// The length of the longest arguments of an operation, in bytes.
pub const MAX_CONTROL_LINE: usize = 4_096;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Connect,
    Ping,
    Pong,
    Publish,
    PublishWithHeaders,
    Subscribe,
    Unsubscribe,
}

/// Returns the first operation of the input and its length in bytes, or `None` if it is not complete.
/// Headers and payload may have `max_payload` bytes together.
///
/// # Errors
/// [`ParseError`], as soon as the input shows it.
#[inline]
pub fn parse(input: &[u8], max_payload: usize) -> Result<Option<(Op<'_>, usize)>, ParseError> {
    let Some((kind, rest)) = kind(input)? else { return Ok(None) };
    let Some(line_len) = line_len(rest)? else { return Ok(None) };
    let (line, rest) = rest.split_at(line_len);
    let arguments = line.trim_ascii_end();
    let len = input.len() - rest.len();
    let op = match kind {
        Kind::Publish | Kind::PublishWithHeaders => {
            let publish = publish(kind, arguments, rest, max_payload)?;
            return Ok(publish.map(|(publish, body)| (Op::Publish(publish), len + body)));
        }
        Kind::Connect => Op::Connect(arguments),
        Kind::Ping => Op::Ping,
        Kind::Pong => Op::Pong,
        Kind::Subscribe => match split(arguments)? {
            ([subject, sid, ..], 2) => Op::Subscribe { subject, group: None, sid },
            ([subject, group, sid, _], 3) => Op::Subscribe { subject, group: Some(group), sid },
            _ => return Err(ParseError::Arguments),
        },
        Kind::Unsubscribe => match split(arguments)? {
            ([sid, max, ..], 1 | 2) => {
                Op::Unsubscribe { sid, max: number(max).unwrap_or(0) as u64 }
            }
            _ => return Err(ParseError::Arguments),
        },
    };
    Ok(Some((op, len)))
}

/// Returns the subject and the length of the message with which the input begins, once its line is complete.
pub(super) fn announced(input: &[u8]) -> Option<(&[u8], usize)> {
    let Ok(Some((Kind::Publish | Kind::PublishWithHeaders, rest))) = kind(input) else {
        return None;
    };
    let (line, body) = rest.split_at(line_len(rest).ok()??);
    let (arguments, count) = split(line.trim_ascii_end()).ok()?;
    let len = number(arguments.get(count.checked_sub(1)?)?).ok()?;
    Some((*arguments.first()?, input.len() - body.len() + len + 2))
}

/// Returns the kind of the first operation, and what follows its name.
#[inline]
fn kind(input: &[u8]) -> Result<Option<(Kind, &[u8])>, ParseError> {
    if let Some(rest) = input.strip_prefix(b"PUB ") {
        return Ok(Some((Kind::Publish, rest)));
    }
    if let Some(rest) = input.strip_prefix(b"HPUB ") {
        return Ok(Some((Kind::PublishWithHeaders, rest)));
    }
    for (name, kind) in NAMES {
        let Some((start, rest)) = input.split_at_checked(name.len()) else {
            if name.get(..input.len()).is_some_and(|start| start.eq_ignore_ascii_case(input)) {
                return Ok(None);
            }
            continue;
        };
        if start.eq_ignore_ascii_case(name) {
            return match rest.first() {
                None => Ok(None),
                Some(b' ' | b'\t') => Ok(Some((kind, rest))),
                _ if matches!(kind, Kind::Connect | Kind::Ping | Kind::Pong) => {
                    Ok(Some((kind, rest)))
                }
                _ => Err(ParseError::Unknown),
            };
        }
    }
    Err(ParseError::Unknown)
}

/// Returns the length of the first line with its end.
#[inline]
fn line_len(input: &[u8]) -> Result<Option<usize>, ParseError> {
    // With a space before the arguments, and CR LF.
    let max_len = MAX_CONTROL_LINE + 3;
    match memchr(b'\n', input.get(..max_len).unwrap_or(input)) {
        Some(end) => Ok(Some(end + 1)),
        None if max_len <= input.len() => Err(ParseError::LineTooLong),
        None => Ok(None),
    }
}

/// Returns a message, and the length of what follows its line.
#[inline]
fn publish<'a>(
    kind: Kind,
    arguments: &'a [u8],
    rest: &'a [u8],
    max_payload: usize,
) -> Result<Option<(Publish<'a>, usize)>, ParseError> {
    let (subject, reply_to, headers_len, len) = match (kind, split(arguments)?) {
        (Kind::Publish, ([subject, len, ..], 2)) => (subject, &[][..], None, len),
        (Kind::Publish, ([subject, reply_to, len, _], 3)) => (subject, reply_to, None, len),
        (Kind::Publish, _) => return Err(ParseError::Arguments),
        (_, ([subject, headers, len, _], 3)) => (subject, &[][..], Some(number(headers)?), len),
        (_, ([subject, reply_to, headers, len], 4)) => {
            (subject, reply_to, Some(number(headers)?), len)
        }
        _ => return Err(ParseError::Arguments),
    };
    let len = number(len)?;
    if len < headers_len.unwrap_or(0) {
        return Err(ParseError::Arguments);
    }
    if max_payload < len {
        return Err(ParseError::PayloadTooLong);
    }
    let Some((body, end)) = rest.split_at_checked(len) else { return Ok(None) };
    match end {
        [b'\r', b'\n', ..] => (),
        [] | [b'\r'] => return Ok(None),
        _ => return Err(ParseError::Unknown),
    }
    let (headers, payload) = body.split_at(headers_len.unwrap_or(0));
    let headers = headers_len.map(|_| headers);
    Ok(Some((Publish { subject, reply_to, headers, payload }, len + 2)))
}

/// Returns up to four arguments, and their number.
#[inline]
fn split(mut arguments: &[u8]) -> Result<([&[u8]; 4], usize), ParseError> {
    let (mut all, mut count): ([&[u8]; 4], _) = Default::default();
    while !arguments.is_empty() {
        // A call costs more than a loop over a few bytes.
        let len = match arguments.len() {
            ..16 => arguments.iter().position(|byte| matches!(byte, b' ' | b'\t' | b'\r')),
            _ => memchr3(b' ', b'\t', b'\r', arguments),
        };
        let len = len.unwrap_or(arguments.len());
        if len != 0 {
            *all.get_mut(count).ok_or(ParseError::Arguments)? = &arguments[..len];
            count += 1;
        }
        arguments = arguments.get(len + 1..).unwrap_or_default();
    }
    Ok((all, count))
}

/// Parses one to nine digits, as nats-server does.
#[inline]
pub(super) fn number(digits: &[u8]) -> Result<usize, ParseError> {
    if !(1..=9).contains(&digits.len()) || !digits.iter().all(u8::is_ascii_digit) {
        return Err(ParseError::Arguments);
    }
    Ok(digits.iter().fold(0, |sum, digit| 10 * sum + usize::from(digit - b'0')))
}

const NAMES: [(&[u8], Kind); 7] = [
    (b"PUB", Kind::Publish),
    (b"HPUB", Kind::PublishWithHeaders),
    (b"SUB", Kind::Subscribe),
    (b"UNSUB", Kind::Unsubscribe),
    (b"PING", Kind::Ping),
    (b"PONG", Kind::Pong),
    (b"CONNECT", Kind::Connect),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn message<'a>(reply_to: &'a str, headers: Option<&'a str>, payload: &'a str) -> Op<'a> {
        let (reply_to, payload) = (reply_to.as_bytes(), payload.as_bytes());
        Op::Publish(Publish {
            subject: b"a",
            reply_to,
            headers: headers.map(str::as_bytes),
            payload,
        })
    }

    #[test]
    fn an_operation_is_parsed_once_its_last_byte_is_there() {
        for (text, op) in [
            ("CONNECT{}\r\n", Op::Connect(b"{}")),
            ("ping\n", Op::Ping),
            ("PONG\r\n", Op::Pong),
            ("PUB a 2\r\n\r\n\r\n", message("", None, "\r\n")),
            ("pub\ta  b 0 \r\n\r\n", message("b", None, "")),
            ("HPUB a b 1 3\r\nhxy\r\n", message("b", Some("h"), "xy")),
            ("SUB a q 1\r\n", Op::Subscribe { subject: b"a", group: Some(b"q"), sid: b"1" }),
            ("UNSUB 1\r\n", Op::Unsubscribe { sid: b"1", max: 0 }),
            ("UNSUB 1 7\r\n", Op::Unsubscribe { sid: b"1", max: 7 }),
        ] {
            let input = format!("{text}PING");
            for len in 0..=input.len() {
                let wanted = (text.len() <= len).then_some((op, text.len()));
                assert_eq!(parse(&input.as_bytes()[..len], 3), Ok(wanted), "{text:?} {len}");
            }
        }
    }

    #[test]
    fn an_error_needs_no_more_input_than_shows_it() {
        let long = format!("SUB {}", "a".repeat(MAX_CONTROL_LINE + 2));
        for (text, error) in [
            ("G", ParseError::Unknown),
            ("PUBa", ParseError::Unknown),
            ("PUB a 1\r\nxy", ParseError::Unknown),
            ("PUB a 4\r\n", ParseError::PayloadTooLong),
            ("PUB a 4294967296\r\n", ParseError::Arguments),
            ("PUB a -1\r\n", ParseError::Arguments),
            ("HPUB a 2 1\r\n", ParseError::Arguments),
            ("SUB a b c d\r\n", ParseError::Arguments),
            (&long, ParseError::LineTooLong),
        ] {
            assert_eq!(parse(text.as_bytes(), 3), Err(error), "{text:?}");
        }
    }
}
