//! Requests and responses of HTTP/1, as far as WebSocket and the monitoring routes need them.

use std::io;

use httparse::{EMPTY_HEADER, Status};
use rumormill_web_listener::http::{MAX_HEAD_LEN, PLAIN_TEXT, lists, response_head};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{input::Input, stream::Stream};

/// The head of a request.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    query: String,
    headers: Vec<(String, String)>,
}

/// A response after which the conn is closed.
#[derive(Debug)]
pub(super) struct Response {
    status: &'static str,
    /// Lines with their ends.
    headers: &'static str,
    content_type: &'static str,
    body: String,
}

impl Request {
    /// Reads a request, or returns the response that refuses it. What follows its head stays in the stream.
    pub(super) async fn read(stream: &mut Stream) -> io::Result<Result<Self, Response>> {
        let mut bytes = Vec::with_capacity(MIN_READ_LEN);
        loop {
            let searched = bytes.len();
            if stream.reader.read_buf(&mut bytes).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            // A head that arrives byte by byte is parsed once for each line.
            if searched > 0 && bytes.len() <= MAX_HEAD_LEN && !bytes[searched..].contains(&b'\n') {
                continue;
            }
            match Self::parse(&bytes) {
                Ok(Some((request, len))) => {
                    stream.unread(bytes.split_off(len));
                    return Ok(Ok(request));
                }
                Ok(None) => (),
                Err(response) => return Ok(Err(response)),
            }
        }
    }

    /// Returns a request and the length of its head, or `None` if that is not complete.
    pub(super) fn parse(bytes: &[u8]) -> Result<Option<(Self, usize)>, Response> {
        let mut headers = [EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Request::new(&mut headers);
        let len = match parsed.parse(bytes.get(..MAX_HEAD_LEN).unwrap_or(bytes)) {
            Ok(Status::Complete(len)) => len,
            Ok(Status::Partial) if bytes.len() < MAX_HEAD_LEN => return Ok(None),
            Ok(Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
                let text = "The headers of the request are too long.";
                return Err(Response::text("431 Request Header Fields Too Large", text));
            }
            Err(_) => return Err(Response::text("400 Bad Request", "This port speaks HTTP/1.")),
        };
        let target = parsed.path.unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let headers = parsed.headers.iter();
        let headers = headers.map(|it| (it.name.into(), String::from_utf8_lossy(it.value).into()));
        let method = parsed.method.unwrap_or_default().into();
        let request =
            Self { method, path: path.into(), query: query.into(), headers: headers.collect() };
        Ok(Some((request, len)))
    }

    /// Returns the values of all headers of a name.
    pub(super) fn headers(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.headers.iter().filter(|(it, _)| it.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str())
    }

    /// Returns whether a header lists a word.
    pub(super) fn lists(&self, name: &str, word: &str) -> bool {
        lists(self.headers(name), word)
    }

    /// Returns a parameter of the query as it was sent, unless it is empty.
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        let mut pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value)
    }
}

impl Response {
    pub(super) fn text(status: &'static str, text: &str) -> Self {
        Self { status, headers: "", content_type: PLAIN_TEXT, body: format!("{text}\n") }
    }

    pub(super) fn json(status: &'static str, value: &serde_json::Value) -> Self {
        Self { status, headers: "", content_type: "application/json", body: value.to_string() }
    }

    /// `headers` are lines with their ends.
    pub(super) fn with_headers(self, headers: &'static str) -> Self {
        Self { headers, ..self }
    }

    /// Returns the response to a request with this method.
    pub(super) fn encode(&self, method: &str) -> String {
        let Self { status, headers, content_type, body } = self;
        let headers = format!("{headers}Connection: close\r\n");
        let head = response_head(status, &headers, content_type, body.len());
        if method == "HEAD" { head } else { head + body }
    }

    /// Sends the response, and waits until the client has closed the conn. The caller has a deadline.
    pub(super) async fn send(self, method: &str, mut stream: Stream) -> io::Result<()> {
        stream.writer.write_all(self.encode(method).as_bytes()).await?;
        stream.writer.shutdown().await?;
        Input::new(stream.reader).discard_rest().await;
        Ok(())
    }
}

const MIN_READ_LEN: usize = 1 << 10;
const MAX_HEADERS: usize = 100;
