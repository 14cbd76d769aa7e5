//! Reads the head of an HTTP request or response, within bounds.

use std::io;

use rumormill_transport_api::{HostPort, bytes::BytesMut};
use rumormill_web_listener::http::{self, MAX_HEAD_LEN};
use tokio::io::{AsyncRead, AsyncReadExt};
use tungstenite::http::HeaderMap;

/// Why no head was read.
#[derive(Debug)]
pub(crate) enum HeadError {
    Io(io::Error),
    /// The peer does not speak HTTP/1.
    NotHttp,
    TooLong,
}

/// Reads until `buffer` has a whole head, and returns its length. What follows it stays in `buffer`.
///
/// `is_start` says whether bytes are the beginning of a head. With others, the wait ends at once.
pub(crate) async fn read_head<S: AsyncRead + Unpin>(
    stream: &mut S,
    buffer: &mut BytesMut,
    is_start: fn(&[u8]) -> bool,
) -> Result<usize, HeadError> {
    let mut searched = 0;
    loop {
        if let Some(end) = head_end(buffer, searched) {
            return Ok(end);
        }
        if !is_start(buffer) {
            return Err(HeadError::NotHttp);
        }
        if buffer.len() >= MAX_HEAD_LEN {
            return Err(HeadError::TooLong);
        }
        searched = buffer.len();
        buffer.reserve(MIN_READ);
        match stream.read_buf(buffer).await {
            Ok(0) => return Err(HeadError::Io(io::ErrorKind::UnexpectedEof.into())),
            Ok(_) => (),
            Err(error) => return Err(HeadError::Io(error)),
        }
    }
}

/// Returns the length of the head: up to the first empty line. The first `searched` bytes are known to
/// have none.
fn head_end(bytes: &[u8], searched: usize) -> Option<usize> {
    let from = searched.saturating_sub(3);
    let line_ends = bytes[from..].iter().enumerate().filter(|(_, byte)| **byte == b'\n');
    line_ends.map(|(at, _)| from + at + 1).find_map(|next| match bytes[next..] {
        [b'\n', ..] => Some(next + 1),
        [b'\r', b'\n', ..] => Some(next + 2),
        _ => None,
    })
}

/// Whether bytes are the beginning of an HTTP request.
pub(crate) fn is_request_start(bytes: &[u8]) -> bool {
    let method = bytes.split(|byte| *byte == b' ').next().unwrap_or_default();
    method.len() <= MAX_METHOD && method.iter().all(u8::is_ascii_uppercase)
}

/// Whether bytes are the beginning of a response of HTTP/1.
pub(crate) fn is_response_start(bytes: &[u8]) -> bool {
    let start = b"HTTP/1.";
    let len = bytes.len().min(start.len());
    bytes[..len] == start[..len]
}

/// Returns the host and port as a URL has them: without the interface of a link-local address, and
/// without the default port.
pub(crate) fn authority(host_port: &HostPort, default_port: Option<u16>) -> String {
    let host = host_port.certificate_name();
    let port = host_port.port();
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    if Some(port) == default_port { host } else { format!("{host}:{port}") }
}

/// Whether the headers of this name list `token`, in any case (RFC 9110, section 5.6.1).
pub(crate) fn lists(headers: &HeaderMap, name: &str, token: &str) -> bool {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    http::lists(values, token)
}

const MIN_READ: usize = 1 << 10;
/// More letters than any common method has.
const MAX_METHOD: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(mut bytes: &[u8]) -> (Result<usize, HeadError>, BytesMut) {
        let mut buffer = BytesMut::new();
        (read_head(&mut bytes, &mut buffer, is_request_start).await, buffer)
    }

    #[test]
    fn an_authority_has_no_interface_and_no_default_port() {
        for (addr, expected) in [
            ("ws://node.example.:1", "node.example:1"),
            ("ws://node.example:80", "node.example"),
            ("ws://127.0.0.1:443", "127.0.0.1:443"),
            ("ws://[fe80::1%eth0]", "[fe80::1]"),
        ] {
            let host_port = HostPort::parse(&addr.parse().unwrap()).unwrap();
            assert_eq!(authority(&host_port, Some(80)), expected);
        }
    }

    #[tokio::test]
    async fn a_head_ends_with_its_first_empty_line() {
        for (head, rest) in [
            ("GET / HTTP/1.1\r\na: b\r\n\r\n", "\r\n\r\nrest"),
            ("GET / HTTP/1.1\na: b\n\n", "rest"),
            ("GET / HTTP/1.1\r\n\r\n", ""),
        ] {
            let text = format!("{head}{rest}");
            let (len, buffer) = read(text.as_bytes()).await;
            assert_eq!((len.unwrap(), &buffer[..]), (head.len(), text.as_bytes()));
            for split in 0..head.len() {
                assert_eq!(head_end(&head.as_bytes()[..split], 0), None);
                assert_eq!(head_end(head.as_bytes(), split), Some(head.len()), "{split}");
            }
        }
    }

    #[tokio::test]
    async fn other_protocols_and_long_heads_end_the_wait() {
        assert!(matches!(read(b"\x16\x03\x01").await.0, Err(HeadError::NotHttp)));
        assert!(matches!(read(b"get / HTTP/1.1").await.0, Err(HeadError::NotHttp)));
        assert!(matches!(read(&[b'A'; 17]).await.0, Err(HeadError::NotHttp)));
        let endless = [b"GET / HTTP/1.1\r\na: ", &[b'b'; 2 * MAX_HEAD_LEN][..]].concat();
        let (error, buffer) = read(&endless).await;
        assert!(matches!(error, Err(HeadError::TooLong)));
        assert!(buffer.capacity() <= 2 * MAX_HEAD_LEN);
        assert!(matches!(read(b"GET").await.0, Err(HeadError::Io(_))));
    }
}
