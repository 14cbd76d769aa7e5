//! The beginning of a NATS client's conn: TLS, WebSocket, `INFO`, and the credentials of its `CONNECT`.

use std::net::SocketAddr;

use tokio::{io::AsyncWriteExt, net::TcpStream, time::timeout};

use super::{
    client_error::ClientError,
    connect::Connect,
    credentials::Credentials,
    input::Input,
    op::{Op, ParseError, parse},
    settings::{Protocol, Settings, TlsStart},
    stream::{Stream, TlsAcceptor},
    websocket,
};

/// Begins TLS and WebSocket if the listener has them, and sends the `INFO`. Returns `None` if the peer
/// was a health check.
pub(super) async fn open(
    mut tcp: TcpStream,
    local: SocketAddr,
    info: &str,
    settings: &Settings,
    tls: Option<&TlsAcceptor>,
) -> Result<Option<Stream>, ClientError> {
    if settings.protocol == Protocol::Tcp && !begins_with_tls(&tcp, settings).await {
        tcp.write_all(info.as_bytes()).await?;
        let mut first = [0];
        if settings.has_optional_tls()
            && tcp.peek(&mut first).await? > 0
            && first != [TLS_HANDSHAKE]
        {
            return Ok(Some(tcp.into()));
        }
        return secure(tcp, tls).await;
    }
    let mut opened = secure(tcp, tls).await?;
    if settings.protocol == Protocol::WebSocket
        && let Some(stream) = opened.take()
    {
        opened = websocket::accept(stream, settings, local).await?;
    }
    if let Some(Stream { writer, .. }) = &mut opened {
        writer.write_all(info.as_bytes()).await?;
        writer.flush().await?;
    }
    Ok(opened)
}

/// Begins TLS if the listener has it. Returns `None` if the peer has closed the conn without sending
/// anything, as a health check does.
pub(super) async fn secure(
    tcp: TcpStream,
    tls: Option<&TlsAcceptor>,
) -> Result<Option<Stream>, ClientError> {
    let Some(tls) = tls else { return Ok(Some(tcp.into())) };
    if tcp.peek(&mut [0]).await? == 0 {
        return Ok(None);
    }
    tls.accept(tcp).await.map(Some).map_err(ClientError::Tls)
}

/// Waits for the first operation, and leaves it in the input. Returns the credentials in it, of which
/// only a `CONNECT` has any, or `None` if the client has closed the conn. Cancel-safe.
pub(super) async fn credentials(
    input: &mut Input,
    nonce: &str,
) -> Result<Option<Credentials>, ClientError> {
    loop {
        // No payload is read before the client is admitted.
        match parse(input.bytes(), 0) {
            Ok(Some((Op::Connect(json), _))) => {
                return Credentials::of(&Connect::parse(json)?, nonce).map(Some);
            }
            Err(error @ ParseError::LineTooLong) => return Err(error.into()),
            Ok(Some(_)) | Err(_) => return Ok(Some(Credentials::default())),
            Ok(None) => (),
        }
        if input.read().await? == 0 {
            return Ok(None);
        }
    }
}

async fn begins_with_tls(tcp: &TcpStream, settings: &Settings) -> bool {
    match settings.tls.as_ref().map(|tls| tls.start) {
        None | Some(TlsStart::AfterInfo) => false,
        Some(TlsStart::First) => true,
        Some(TlsStart::FirstWithin(wait)) => timeout(wait, tcp.peek(&mut [0])).await.is_ok(),
    }
}

/// The first byte of TLS. No operation begins with it.
const TLS_HANDSHAKE: u8 = 0x16;
