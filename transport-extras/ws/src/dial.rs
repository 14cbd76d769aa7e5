//! Dials a listener, and requests a WebSocket from it.

use std::io;

use rumormill_tcp_socket::{self as tcp, Connected};
use rumormill_transport_api::{
    Addr, Caps, Error, HostPort, Info, PathFault, Result, Target,
    bytes::{Buf, BytesMut},
};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tungstenite::{
    handshake::{
        client::{Response, generate_key},
        derive_accept_key,
        machine::TryParse,
    },
    http::StatusCode,
};

use crate::{
    FACTORY, SUBPROTOCOL, Settings, UrlPath, WsConn, conn,
    frame::Role,
    head::{HeadError, authority, is_response_start, lists, read_head},
    with_path,
};

pub(crate) async fn dial(
    target: &Target,
    settings: &Settings,
    fault: Option<PathFault>,
) -> Result<WsConn> {
    let host = authority(&HostPort::parse_named(&target.addr)?, Some(80));
    let (connected, info) =
        connect(&target.addr, FACTORY.scheme, settings.caps(), settings, fault).await?;
    let mut stream = connected.stream;
    let rest = request(&mut stream, &target.addr, &host, &settings.path).await?;
    Ok(conn(stream.into_split(), info, Role::Client, settings, rest))
}

/// Opens the stream to `addr`, directly or through a proxy.
pub(crate) async fn connect(
    addr: &Addr,
    scheme: &str,
    caps: Caps,
    settings: &Settings,
    fault: Option<PathFault>,
) -> Result<(Connected, Info)> {
    let proxy = settings.proxy.towards(addr)?;
    let connected = match &proxy {
        Some(proxy) => proxy.tunnel(addr, settings.tcp, fault).await?,
        None => tcp::dial_around(addr, settings.tcp, fault).await?,
    };
    let mut info = connected.info(scheme, caps)?;
    if proxy.is_some() {
        info.remote = Addr::new(scheme, &authority(&HostPort::parse(addr)?, None))?;
    }
    info.remote = with_path(&info.remote, &settings.path, addr)?;
    Ok((connected, info))
}

/// Requests a WebSocket from the listener at `addr`. Returns what it sent behind its response.
pub(crate) async fn request<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    addr: &Addr,
    host: &str,
    path: &UrlPath,
) -> Result<BytesMut> {
    let unreachable = |source| Error::Unreachable { addr: addr.clone(), source };
    let key = generate_key();
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\
         Sec-WebSocket-Protocol: {SUBPROTOCOL}\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.map_err(unreachable)?;
    stream.flush().await.map_err(unreachable)?;
    let mut buffer = BytesMut::new();
    let len = match read_head(stream, &mut buffer, is_response_start).await {
        Ok(len) => len,
        Err(HeadError::Io(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
            let problem = "it hung up during the handshake, and may not speak WebSocket";
            return Err(unreachable(io::Error::new(io::ErrorKind::UnexpectedEof, problem)));
        }
        Err(HeadError::Io(error)) => return Err(unreachable(error)),
        Err(HeadError::NotHttp) => return Err(no_web_socket()),
        Err(HeadError::TooLong) => {
            return Err(Error::protocol("the headers of a response have at most 16 KiB"));
        }
    };
    let response = Response::try_parse(&buffer[..len]).ok().flatten();
    let (_, response) = response.ok_or_else(no_web_socket)?;
    check_status(response.status(), addr, path)?;
    check_upgrade(&response, &key)?;
    buffer.advance(len);
    Ok(buffer)
}

/// Returns the error for any status but that of an accepted upgrade.
fn check_status(status: StatusCode, addr: &Addr, path: &UrlPath) -> Result<()> {
    let refused = |problem: &str| {
        let problem = format!("it answers {status}; {problem}").into();
        Err(Error::Refused { problem })
    };
    match status.as_u16() {
        101 => Ok(()),
        404 => refused(&format!(
            "there is no WebSocket at the path {path}: write the listener's path behind the port, or set the option 'path'"
        )),
        426 => refused("a proxy before the listener may not pass the upgrade on"),
        429 | 500.. => {
            let source = io::Error::other(format!("a server answers {status}"));
            Err(Error::Unreachable { addr: addr.clone(), source })
        }
        200..300 => Err(no_web_socket()),
        300..400 => refused("redirects are not followed: dial the address to which it leads"),
        _ => refused("the listener, or a proxy before it, does not admit this dialer"),
    }
}

/// Checks that the response confirms our request, so that it does not come from a server or a cache
/// that knows nothing of WebSocket.
fn check_upgrade(response: &Response, key: &str) -> Result<()> {
    let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    let is_confirmed = lists(response.headers(), "Upgrade", "websocket")
        && lists(response.headers(), "Connection", "upgrade")
        && header("Sec-WebSocket-Accept") == Some(&derive_accept_key(key.as_bytes()))
        && header("Sec-WebSocket-Extensions").is_none();
    if !is_confirmed {
        return Err(Error::protocol("a listener confirms the upgrade to WebSocket as requested"));
    }
    if header("Sec-WebSocket-Protocol") != Some(SUBPROTOCOL) {
        return Err(Error::protocol("it speaks WebSocket, but not for rumormill (subprotocol)"));
    }
    Ok(())
}

fn no_web_socket() -> Error {
    Error::protocol("it speaks WebSocket")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_says_whether_to_dial_again() {
        let addr: Addr = "ws://127.0.0.1:1".parse().unwrap();
        let check = |status: u16| {
            check_status(StatusCode::from_u16(status).unwrap(), &addr, &UrlPath::default())
        };
        assert!(check(101).is_ok());
        for status in [429, 500, 502, 503] {
            assert!(check(status).unwrap_err().is_retryable(), "{status}");
        }
        for (status, hint) in [
            (200, "speaks WebSocket"),
            (301, "redirects are not followed"),
            (403, "does not admit"),
            (404, "set the option 'path'"),
        ] {
            let error = check(status).unwrap_err();
            assert!(!error.is_retryable() && error.to_string().contains(hint), "{error}");
        }
    }
}
