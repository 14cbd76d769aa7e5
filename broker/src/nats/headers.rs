//! Converts headers and subjects for replies between NATS clients and our own.

use std::borrow::Cow;

use bytes::Bytes;

use super::reserved::ACK_PREFIX;
use crate::{
    TopicName,
    wire::{Annotation, Original},
};

/// Returns what a NATS client has sent beside a payload. Our own clients get the lines of the headers,
/// and the subject for replies if their frames have room for it.
pub(super) fn annotation(subject: &str, reply_to: &[u8], headers: &[u8]) -> Annotation {
    let original = Original {
        reply_to: Bytes::copy_from_slice(reply_to),
        headers: Bytes::copy_from_slice(headers),
    };
    let reply_to = split_reply(reply_to).0;
    let is_ours = |reply_to: &&str| {
        subject.len() + reply_to.len() < TopicName::MAX_LEN && TopicName::is_topic(reply_to)
    };
    Annotation {
        reply_to: str::from_utf8(reply_to).ok().filter(is_ours).unwrap_or_default().into(),
        headers: original.headers.slice_ref(lines(&original.headers)),
        original: Some(original),
    }
}

/// Returns the subject for replies, and the parts of the headers, as NATS clients get them.
pub(super) fn for_nats(annotation: &Annotation) -> (&[u8], [&[u8]; 3]) {
    match annotation {
        Annotation { original: Some(original), .. } => {
            (&original.reply_to, [&original.headers, b"", b""])
        }
        Annotation { reply_to, headers, .. } if headers.is_empty() => {
            (reply_to.as_bytes(), [b""; 3])
        }
        Annotation { reply_to, headers, .. } => {
            (reply_to.as_bytes(), [b"NATS/1.0\r\n", headers, b"\r\n"])
        }
    }
}

/// Returns the subject for replies of a message from a hub.
///
/// JetStream delivers a message to an inbox, and appends `@` and the subject that clients are to see. This
/// puts a space in place of the `@`. No client can send one there, so none can forge a subject.
pub(super) fn reply_of_hub(reply_to: &[u8]) -> Cow<'_, [u8]> {
    let mut reply_to = Cow::Borrowed(reply_to);
    if reply_to.starts_with(ACK_PREFIX.as_bytes()) {
        // The names of the stream and the consumer come first, and may have an `@`, too.
        let numbers = memchr::memchr_iter(b'.', &reply_to).nth(MIN_ACK_DOTS - 1);
        let at = numbers.and_then(|dot| Some(dot + memchr::memchr(b'@', &reply_to[dot..])?));
        if let Some(at) = at.filter(|at| at + 1 < reply_to.len()) {
            reply_to.to_mut()[at] = b' ';
        }
    }
    reply_to
}

/// Returns the subject for replies, and the subject that [`reply_of_hub`] has left after it.
#[inline]
pub(super) fn split_reply(reply_to: &[u8]) -> (&[u8], Option<&[u8]>) {
    let space = reply_to.starts_with(b"$").then(|| memchr::memchr(b' ', reply_to)).flatten();
    space.map_or((reply_to, None), |at| (&reply_to[..at], Some(&reply_to[at + 1..])))
}

/// Returns whether headers ask nats-server to trace the route of their message, and not to deliver it.
pub(super) fn is_trace_only(headers: &[u8]) -> bool {
    let value = |key: &[u8]| {
        let all = lines(headers).split(|byte| *byte == b'\n');
        all.filter_map(|line| Some(line.strip_prefix(key)?.trim_ascii()))
            .find(|value| !value.is_empty())
    };
    let is_on = |value: &[u8]| {
        ["1", "true", "on"].iter().any(|on| value.eq_ignore_ascii_case(on.as_bytes()))
    };
    value(b"Nats-Trace-Only:").is_some_and(is_on)
        && value(b"Nats-Trace-Dest:").is_some_and(|subject| subject != b"trace disabled")
}

/// Returns headers without their first line, which has the version and a status, and without the
/// empty last one.
fn lines(headers: &[u8]) -> &[u8] {
    let lines = headers.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
    lines.strip_suffix(b"\r\n").unwrap_or(lines)
}

/// A subject for the acks of JetStream has at least so many dots.
const MIN_ACK_DOTS: usize = 8;
