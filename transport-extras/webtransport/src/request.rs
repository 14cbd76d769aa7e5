//! The request for a session, and whether a listener accepts it. Does no I/O.

use std::net::SocketAddr;

use rumormill_transport_api::{Addr, Error, HostPort, Result};
use url::Url;
use web_transport_proto::{ConnectError, ConnectRequest, http::StatusCode};

use crate::Settings;

/// Why a request opens no session. Each variant has a status of HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The origin is that of a page that may not connect.
    ForeignOrigin(Box<str>),
    Malformed,
    NoSuchPath,
    /// A request of HTTP/3 for something else than WebTransport.
    NoWebTransport,
    /// One side has datagrams, and the other a stream.
    OtherDelivery,
}

/// Returns the URL of the listener at `addr`.
pub(crate) fn url(addr: &Addr, host_port: &HostPort, settings: &Settings) -> Result<Url> {
    let host = host_port.certificate_name();
    let port = host_port.port();
    let host = if host.contains(':') { format!("[{host}]") } else { host };
    let query = if settings.datagrams { DATAGRAMS } else { "" };
    let separator = if query.is_empty() { "" } else { "?" };
    let url = format!("https://{host}:{port}{}{separator}{query}", settings.path);
    Url::parse(&url).map_err(|error| addr.malformed(format!("has no URL: {error}")))
}

/// Decides whether a request opens a session. `local` is the address that the client has reached.
pub(crate) fn check(
    request: &std::result::Result<ConnectRequest, ConnectError>,
    settings: &Settings,
    local: SocketAddr,
) -> std::result::Result<(), Refusal> {
    let request = request.as_ref().map_err(|error| match error {
        ConnectError::WrongMethod(_) | ConnectError::WrongProtocol(_) => Refusal::NoWebTransport,
        _ => Refusal::Malformed,
    })?;
    for origin in request.headers.get_all("origin") {
        let origin = origin.to_str().unwrap_or("null");
        if !settings.origins.admit(origin, local, "https") {
            return Err(Refusal::ForeignOrigin(origin.into()));
        }
    }
    if request.url.path() != settings.path.as_str() {
        return Err(Refusal::NoSuchPath);
    }
    if (request.url.query() == Some(DATAGRAMS)) != settings.datagrams {
        return Err(Refusal::OtherDelivery);
    }
    Ok(())
}

impl Refusal {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::ForeignOrigin(_) => StatusCode::FORBIDDEN,
            Self::Malformed => StatusCode::BAD_REQUEST,
            Self::NoSuchPath => StatusCode::NOT_FOUND,
            Self::NoWebTransport => StatusCode::NOT_IMPLEMENTED,
            Self::OtherDelivery => StatusCode::CONFLICT,
        }
    }
}

/// Returns the error of a dial whose request got no session.
pub(crate) fn refused(status: StatusCode, settings: &Settings) -> Error {
    let problem = match status {
        StatusCode::CONFLICT if settings.datagrams => {
            "it has streams: leave out the option 'datagrams'".into()
        }
        StatusCode::CONFLICT => "it has datagrams: set the option datagrams=true".into(),
        StatusCode::NOT_FOUND => {
            let path = &settings.path;
            format!("there is no WebTransport at the path {path}: set the option 'path'")
        }
        StatusCode::TOO_MANY_REQUESTS => return Error::Busy { what: "the listener".into() },
        _ => format!("it answers {status}"),
    };
    Error::Refused { problem: problem.into() }
}

/// What follows the path in the URL of a listener whose messages are datagrams.
const DATAGRAMS: &str = "datagrams=true";

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(options: &[(&str, &str)]) -> Settings {
        Settings::default().with(&options.iter().copied().collect()).unwrap()
    }

    /// Checks a request that a dialer with these options sends, perhaps from a page.
    fn check_from(dialer: &Settings, origin: Option<&str>) -> std::result::Result<(), Refusal> {
        let addr: Addr = "wt://127.0.0.1:4433".parse().unwrap();
        let url = url(&addr, &HostPort::parse(&addr).unwrap(), dialer).unwrap();
        let mut request = ConnectRequest::new(url);
        if let Some(origin) = origin {
            request.headers.insert("origin", origin.parse().unwrap());
        }
        let listener = settings(&[("path", "/chat"), ("origins", "https://a.example")]);
        check(&Ok(request), &listener, "127.0.0.1:4433".parse().unwrap())
    }

    #[test]
    fn requests_are_accepted_by_path_delivery_and_origin() {
        let same = settings(&[("path", "/chat")]);
        for origin in [None, Some("https://a.example"), Some("https://127.0.0.1:4433")] {
            assert_eq!(check_from(&same, origin), Ok(()));
        }
        for origin in ["https://attacker.example", "null", "http://127.0.0.1:4433"] {
            let refusal = check_from(&same, Some(origin)).unwrap_err();
            assert_eq!(refusal, Refusal::ForeignOrigin(origin.into()));
            assert_eq!(refusal.status(), 403);
        }
        assert_eq!(check_from(&Settings::default(), None), Err(Refusal::NoSuchPath));
        let datagrams = settings(&[("path", "/chat"), ("datagrams", "true")]);
        assert_eq!(check_from(&datagrams, None), Err(Refusal::OtherDelivery));
    }

    #[test]
    fn other_requests_of_http_are_told_so() {
        let local = "127.0.0.1:4433".parse().unwrap();
        for (error, status) in [
            (ConnectError::WrongMethod(None), 501),
            (ConnectError::WrongProtocol(None), 501),
            (ConnectError::WrongPath, 400),
            (ConnectError::UnexpectedEnd, 400),
        ] {
            let refusal = check(&Err(error), &Settings::default(), local).unwrap_err();
            assert_eq!(refusal.status(), status);
        }
    }

    #[test]
    fn a_refused_dialer_is_told_what_to_change() {
        let refused =
            |status, settings: &Settings| refused(StatusCode::from_u16(status).unwrap(), settings);
        let streams = Settings::default();
        for (status, hint) in [
            (403, "answers 403"),
            (404, "set the option 'path'"),
            (409, "set the option datagrams=true"),
        ] {
            let error = refused(status, &streams);
            assert!(!error.is_retryable() && error.to_string().contains(hint), "{error}");
        }
        assert!(refused(429, &streams).is_retryable());
        let error = refused(409, &settings(&[("datagrams", "true")])).to_string();
        assert!(error.contains("leave out"), "{error}");
    }
}
