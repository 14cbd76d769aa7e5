//! HTTP responses, among them errors.

use std::{convert::Infallible, fmt::Display, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{
    Response, StatusCode,
    header::{
        ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE,
    },
};
use memchr::memchr3_iter;
use rumormill_primitives::passwords::hide_passwords;
use serde::Serialize;

use crate::json::ErrorReply;

pub(crate) type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Why a request failed. The text says what the client can do.
#[derive(Debug)]
pub(crate) struct HttpError {
    pub(crate) status: StatusCode,
    reply: Box<ErrorReply>,
    header: Option<(HeaderName, HeaderValue)>,
}

/// Returns a response with these bytes.
pub(crate) fn bytes_response(
    status: StatusCode,
    content_type: &'static str,
    bytes: impl Into<Bytes>,
) -> Response<Body> {
    body_response(status, content_type, Full::new(bytes.into()).boxed_unsync())
}

/// Returns a response whose lines of JSON come one by one. The header keeps nginx from holding them back.
pub(crate) fn stream_response(lines: Body) -> Response<Body> {
    let mut response = body_response(StatusCode::OK, "application/x-ndjson", lines);
    let buffering = HeaderName::from_static("x-accel-buffering");
    response.headers_mut().insert(buffering, HeaderValue::from_static("no"));
    response
}

/// Returns a response with any body.
fn body_response(status: StatusCode, content_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let sniff = HeaderName::from_static("x-content-type-options");
    headers.insert(sniff, HeaderValue::from_static("nosniff"));
    response
}

/// Returns a response in JSON, on one line.
pub(crate) fn json_response(value: &impl Serialize) -> Response<Body> {
    bytes_response(StatusCode::OK, JSON, line(value))
}

/// Returns an object without fields, to which later versions can add some.
pub(crate) fn empty_response() -> Response<Body> {
    bytes_response(StatusCode::OK, JSON, "{}\n")
}

/// Returns a value as a line of JSON. The way through a `Value` sorts the keys of objects.
pub(crate) fn line(value: &impl Serialize) -> String {
    let value = serde_json::to_value(value).expect("invariant: all keys of responses are strings");
    escape_controls(value.to_string()) + "\n"
}

/// Escapes the characters that JSON allows in a string, but that end a line for some clients or control a terminal.
/// Testing each character instead would take longer than all else in a call.
fn escape_controls(json: String) -> String {
    let mut escaped = String::new();
    let mut copied = 0;
    // In UTF-8, each of them begins with one of these bytes.
    for at in memchr3_iter(0x7f, 0xc2, 0xe2, json.as_bytes()) {
        if let Some(control) = json[at..].chars().next().filter(|it| is_control(*it)) {
            escaped.push_str(&json[copied..at]);
            escaped.push_str(&format!("\\u{:04x}", u32::from(control)));
            copied = at + control.len_utf8();
        }
    }
    if copied == 0 { json } else { escaped + &json[copied..] }
}

/// Whether it is DEL, a C1 control, a separator of lines or paragraphs, or overrides the direction of text.
fn is_control(character: char) -> bool {
    matches!(character, '\u{7f}'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

impl HttpError {
    pub(crate) fn new(status: StatusCode, text: impl Display) -> Self {
        let error = hide_passwords(&text.to_string()).into();
        Self::with_reply(status, ErrorReply { error, ..ErrorReply::default() })
    }

    pub(crate) fn with_reply(status: StatusCode, reply: ErrorReply) -> Self {
        Self { status, reply: Box::new(reply), header: None }
    }

    pub(crate) fn text(&self) -> &str {
        &self.reply.error
    }

    pub(crate) fn bad_request(text: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    /// An error that tells the client to try again after `wait`.
    pub(crate) fn retry_later(status: StatusCode, text: impl Display, wait: Duration) -> Self {
        let seconds = wait.as_secs_f64().ceil().max(1.0) as u64;
        Self::new(status, text).with(RETRY_AFTER, HeaderValue::from(seconds))
    }

    pub(crate) fn node_ended() -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "the node has ended")
    }

    pub(crate) fn method_not_allowed(allowed: &'static str) -> Self {
        let text = format!("this path takes {allowed}");
        let allowed = HeaderValue::from_static(allowed);
        Self::new(StatusCode::METHOD_NOT_ALLOWED, text).with(ALLOW, allowed)
    }

    /// Takes the keys of the tokens that would do, the least first.
    pub(crate) fn unauthorized(keys: &str) -> Self {
        let text = format!(
            "the token is missing or wrong; use the one in the file that {keys} names \
                    (--token FILE, or the header Authorization: Bearer TOKEN)"
        );
        let bearer = HeaderValue::from_static("Bearer");
        Self::new(StatusCode::UNAUTHORIZED, text).with(WWW_AUTHENTICATE, bearer)
    }

    fn with(self, name: HeaderName, value: HeaderValue) -> Self {
        Self { header: Some((name, value)), ..self }
    }

    pub(crate) fn into_response(self) -> Response<Body> {
        let mut response = bytes_response(self.status, JSON, line(&self.reply));
        response.headers_mut().extend(self.header);
        response
    }
}

pub(crate) const BYTES: &str = "application/octet-stream";
const JSON: &str = "application/json";
/// Clients read at most so much of the response to a failed request. A longer one leaves out the error of a handler.
pub(crate) const MAX_ERROR_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_all_scripts_is_sent_as_it_is() {
        let text = "こんにちは\u{3000}日本 น้ำ नमस्ते e\u{301} 👩\u{200d}💻 «—€»\u{a0}";
        assert_eq!(line(&text), format!("\"{text}\"\n"));
    }

    #[test]
    fn no_character_ends_a_line_or_controls_a_terminal() {
        let text: String = ('\0'..=char::MAX).take(0x3100).collect();
        let line = line(&text);
        assert_eq!(serde_json::from_str::<String>(&line).unwrap(), text);
        // Python's `splitlines` ends a line at control characters, and at the first two of these.
        let others = ['\u{2028}', '\u{2029}', '\u{202a}', '\u{202e}', '\u{2066}', '\u{2069}'];
        let end =
            line.find(|character: char| character.is_control() || others.contains(&character));
        assert_eq!(end, Some(line.len() - 1));
    }
}
