//! Converts headers and subjects for replies between NATS clients and our own.

use bytes::Bytes;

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

/// Returns headers without their first line, which has the version and a status, and without the
/// empty last one.
fn lines(headers: &[u8]) -> &[u8] {
    let lines = headers.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
    lines.strip_suffix(b"\r\n").unwrap_or(lines)
}
