//! Decides how a listener answers an HTTP request. Does no I/O.

use std::net::SocketAddr;

use rumormill_web_listener::http::{PLAIN_TEXT, response_head};
use tungstenite::{
    Error,
    error::ProtocolError,
    handshake::{
        machine::TryParse,
        server::{Request, Response, create_response, write_response},
    },
    http::HeaderValue,
};

use crate::{SUBPROTOCOL, Settings, head::lists};

/// Why a request does not open a conn. Each variant has a status of HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The origin is that of a page that may not connect.
    ForeignOrigin(Box<str>),
    HeadTooLong,
    /// A load balancer asks whether the listener runs.
    HealthCheck,
    Malformed,
    NoSuchPath,
    /// A plain request, or a proxy that does not pass the upgrade on.
    NoUpgrade,
    OtherMethod,
    OtherSubprotocol,
    OtherVersion,
}

/// Returns the response that opens a conn.
///
/// `local` is the address that the client has reached, and `page_scheme` the scheme of pages that this
/// listener's port would serve.
pub(crate) fn answer(
    head: &[u8],
    settings: &Settings,
    local: SocketAddr,
    page_scheme: &str,
) -> Result<Vec<u8>, Refusal> {
    let opened = open(head, settings, local, page_scheme);
    opened.map_err(|refusal| match refusal {
        Refusal::NoSuchPath | Refusal::NoUpgrade | Refusal::OtherMethod
            if is_health_check(head, settings) =>
        {
            Refusal::HealthCheck
        }
        refusal => refusal,
    })
}

/// Whether a request is a health check. HAProxy sends `OPTIONS /` unless it is told otherwise.
fn is_health_check(head: &[u8], settings: &Settings) -> bool {
    let mut words = head.split(|byte| matches!(byte, b' ' | b'?'));
    let method = words.next();
    let path = words.next();
    match method {
        Some(b"GET" | b"HEAD") => {
            settings.health.iter().any(|health| Some(health.as_str().as_bytes()) == path)
        }
        Some(b"OPTIONS") => !settings.health.is_empty(),
        _ => false,
    }
}

fn open(
    head: &[u8],
    settings: &Settings,
    local: SocketAddr,
    page_scheme: &str,
) -> Result<Vec<u8>, Refusal> {
    let mut request = match Request::try_parse(head) {
        Ok(Some((_, request))) => request,
        Ok(None) => return Err(Refusal::Malformed),
        Err(error) => return Err(refusal(&error)),
    };
    if request.uri().path() != settings.path.as_str() {
        return Err(Refusal::NoSuchPath);
    }
    // The library reads only the first header of a name, and `Upgrade` not as a list.
    for (name, token) in [("Connection", "upgrade"), ("Upgrade", "websocket")] {
        if lists(request.headers(), name, token) {
            request.headers_mut().insert(name, HeaderValue::from_static(token));
        }
    }
    let mut response = create_response(&request).map_err(|error| refusal(&error))?;
    for origin in request.headers().get_all("Origin") {
        let origin = origin.to_str().unwrap_or("null");
        if !settings.origins.admit(origin, local, page_scheme) {
            return Err(Refusal::ForeignOrigin(origin.into()));
        }
    }
    agree_on_subprotocol(&request, &mut response)?;
    let mut bytes = Vec::new();
    write_response(&mut bytes, &response).map_err(|_| Refusal::Malformed)?;
    Ok(bytes)
}

/// Confirms our subprotocol if the client offers it. A client that offers none is accepted.
fn agree_on_subprotocol(request: &Request, response: &mut Response) -> Result<(), Refusal> {
    let offers = request.headers().get_all("Sec-WebSocket-Protocol");
    let mut offered =
        offers.iter().flat_map(|offer| offer.to_str().unwrap_or_default().split(',')).peekable();
    if offered.peek().is_none() {
        return Ok(());
    }
    if !offered.any(|name| name.trim() == SUBPROTOCOL) {
        return Err(Refusal::OtherSubprotocol);
    }
    let name = HeaderValue::from_static(SUBPROTOCOL);
    response.headers_mut().insert("Sec-WebSocket-Protocol", name);
    Ok(())
}

fn refusal(error: &Error) -> Refusal {
    let Error::Protocol(error) = error else { return Refusal::Malformed };
    match error {
        ProtocolError::WrongHttpMethod => Refusal::OtherMethod,
        ProtocolError::MissingConnectionUpgradeHeader
        | ProtocolError::MissingUpgradeWebSocketHeader
        | ProtocolError::WrongHttpVersion => Refusal::NoUpgrade,
        ProtocolError::MissingSecWebSocketVersionHeader => Refusal::OtherVersion,
        _ => Refusal::Malformed,
    }
}

impl Refusal {
    /// Returns the response, after which the stream is closed.
    pub(crate) fn response(&self) -> String {
        let (status, headers, text) = self.parts();
        if text.is_empty() {
            return format!("HTTP/1.1 {status}\r\n{headers}Content-Length: 0\r\n\r\n");
        }
        let body = format!("{text}\n");
        response_head(status, headers, PLAIN_TEXT, body.len()) + &body
    }

    /// Returns the status with its reason.
    pub(crate) fn status(&self) -> &'static str {
        self.parts().0
    }

    fn parts(&self) -> (&'static str, &'static str, &'static str) {
        const CLOSE: &str = "Connection: close\r\n";
        match self {
            Self::ForeignOrigin(_) => (
                "403 Forbidden",
                CLOSE,
                "Pages of this site may not connect: the listener's option `origins` does not have it.",
            ),
            Self::HeadTooLong => (
                "431 Request Header Fields Too Large",
                CLOSE,
                "The headers of the request are too long.",
            ),
            Self::HealthCheck => ("200 OK", "Connection: close\r\nCache-Control: no-store\r\n", ""),
            Self::Malformed => {
                ("400 Bad Request", CLOSE, "This is no valid request for a WebSocket.")
            }
            Self::NoSuchPath => ("404 Not Found", CLOSE, "There is no WebSocket at this path."),
            Self::NoUpgrade => (
                "426 Upgrade Required",
                "Connection: Upgrade, close\r\nUpgrade: websocket\r\n",
                "This port speaks WebSocket only. A proxy before it has to use HTTP/1.1 and to pass \
                 on the headers Upgrade and Connection.",
            ),
            Self::OtherMethod => (
                "405 Method Not Allowed",
                "Connection: close\r\nAllow: GET\r\n",
                "A WebSocket is opened with GET.",
            ),
            Self::OtherSubprotocol => (
                "400 Bad Request",
                CLOSE,
                "This WebSocket speaks the subprotocol `rumormill`. Offer it, or none.",
            ),
            Self::OtherVersion => (
                "426 Upgrade Required",
                "Connection: Upgrade, close\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n",
                "This port speaks version 13 of WebSocket (RFC 6455).",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer_to(line: &str, headers: &[&str]) -> Result<String, Refusal> {
        let upgrade = [
            "Host: 127.0.0.1:7946",
            "Connection: keep-alive, Upgrade",
            "Upgrade: websocket",
            "Sec-WebSocket-Version: 13",
            "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
        ];
        let names: Vec<&str> = headers.iter().filter_map(|it| it.split(':').next()).collect();
        let kept = upgrade.iter().filter(|it| !names.iter().any(|name| it.starts_with(name)));
        let lines: Vec<&str> =
            [line].into_iter().chain(kept.copied()).chain(headers.iter().copied()).collect();
        let head = format!("{}\r\n\r\n", lines.join("\r\n"));
        let local = "127.0.0.1:7946".parse().unwrap();
        let response = answer(head.as_bytes(), &Settings::default(), local, "http")?;
        Ok(String::from_utf8(response).unwrap().to_ascii_lowercase())
    }

    #[test]
    fn an_upgrade_is_confirmed_with_its_key_and_subprotocol() {
        let response = answer_to("GET /?token=1 HTTP/1.1", &[]).unwrap();
        assert!(response.starts_with("http/1.1 101 switching protocols\r\n"), "{response}");
        assert!(response.contains("sec-websocket-accept: s3pplmbitxaq9kygzzhzrbk+xoo="));
        assert!(!response.contains("sec-websocket-protocol"));
        let offer = "Sec-WebSocket-Protocol: chat, rumormill";
        let response = answer_to("GET / HTTP/1.1", &[offer]).unwrap();
        assert!(response.contains("sec-websocket-protocol: rumormill\r\n"), "{response}");
    }

    #[test]
    fn headers_are_lists() {
        let headers =
            ["Connection: keep-alive", "Connection: TE,upgrade", "Upgrade: h2c, WebSocket"];
        assert!(answer_to("GET / HTTP/1.1", &headers).is_ok());
    }

    #[test]
    fn other_requests_are_refused_with_their_status() {
        let get = "GET / HTTP/1.1";
        for (line, headers, status) in [
            (get, &["Upgrade: h2c"][..], "426"),
            (get, &["Connection: close"], "426"),
            ("GET / HTTP/1.0", &[], "426"),
            (get, &["Sec-WebSocket-Version: 8"], "426"),
            (get, &["Sec-WebSocket-Key: short"], "400"),
            (get, &["Sec-WebSocket-Protocol: mqtt"], "400"),
            (get, &["Origin: https://attacker.example"], "403"),
            (get, &["Origin: http://127.0.0.1:7946", "Origin: https://attacker.example"], "403"),
            ("GET /other HTTP/1.1", &[], "404"),
            ("POST / HTTP/1.1", &[], "405"),
            ("GET nonsense", &[], "400"),
        ] {
            let refusal = answer_to(line, headers).unwrap_err();
            let response = refusal.response();
            assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{line} {response}");
            let (head, body) = response.split_once("\r\n\r\n").unwrap();
            assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{response}");
        }
        assert!(answer_to(get, &["Origin: http://127.0.0.1:7946"]).is_ok());
    }
}
