//! NATS over WebSocket: which requests open one.

mod decoder;
mod halves;

use std::net::SocketAddr;

use data_encoding::BASE64;
use rumormill_transport_api::excerpt;
use tokio::io::AsyncWriteExt;
use tungstenite::handshake::derive_accept_key;

pub(super) use self::decoder::Decoder;
use super::{
    client_error::ClientError,
    http::{Request, Response},
    settings::Settings,
    stream::Stream,
};

/// Answers the request of a client that has reached the listener at `local`, at any path. Returns the
/// payloads of the WebSocket as a stream, or `None` if the client wants none, as a health check.
pub(super) async fn accept(
    mut stream: Stream,
    settings: &Settings,
    local: SocketAddr,
) -> Result<Option<Stream>, ClientError> {
    let request = match Request::read(&mut stream).await? {
        Ok(request) => request,
        Err(refusal) => {
            drop(refusal.send("", stream).await);
            return Err(ClientError::NoWebSocket);
        }
    };
    let Some(key) = upgrade_key(&request) else {
        let refusal = Response::text("426 Upgrade Required", NO_UPGRADE).with_headers(UPGRADE);
        refusal.send(&request.method, stream).await?;
        return Ok(None);
    };
    if !BASE64.decode(key.as_bytes()).is_ok_and(|key| key.len() == KEY_LEN) {
        drop(Response::text("400 Bad Request", MALFORMED_KEY).send("", stream).await);
        return Err(ClientError::NoWebSocket);
    }
    let page_scheme = if settings.tls.is_some() { "https" } else { "http" };
    let is_foreign = |origin: &&str| !settings.origins.admit(origin, local, page_scheme);
    if let Some(origin) = request.headers("Origin").find(is_foreign) {
        drop(Response::text("403 Forbidden", FOREIGN_ORIGIN).send("", stream).await);
        return Err(ClientError::Origin { origin: excerpt(origin) });
    }
    let response = format!(
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
         Sec-WebSocket-Accept: {}\r\n\r\n",
        derive_accept_key(key.as_bytes())
    );
    stream.writer.write_all(response.as_bytes()).await?;
    let (reader, writer) = halves::split(stream.reader, stream.writer);
    Ok(Some(Stream { reader, writer, ..stream }))
}

/// Returns the key of a request for a WebSocket (RFC 6455, section 4.2.1).
fn upgrade_key(request: &Request) -> Option<&str> {
    let is_upgrade = request.method == "GET"
        && request.lists("Connection", "upgrade")
        && request.lists("Upgrade", "websocket")
        && request.lists("Sec-WebSocket-Version", "13");
    request.headers("Sec-WebSocket-Key").next().filter(|_| is_upgrade)
}

const KEY_LEN: usize = 16;
const MALFORMED_KEY: &str = "The header Sec-WebSocket-Key has to be 16 bytes in base64.";
const UPGRADE: &str = "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n";
const NO_UPGRADE: &str = "This port speaks NATS over WebSocket. A proxy before it has to pass on \
    the headers Upgrade and Connection.";
const FOREIGN_ORIGIN: &str = "The listener's option `origins` does not list the site of this page.";
