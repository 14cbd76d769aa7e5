//! The streams of HTTP/3 (RFC 9114) and of WebTransport over it.

use quinn::{Connection, RecvStream, SendStream};
use rumormill_transport_api::{Error, Result};
use tokio::io::AsyncWriteExt;
use web_transport_proto::{Frame, Settings, SettingsError, VarInt};

/// The streams on which both sides have sent their settings. If one of them ended, the peer would close
/// the connection.
pub(crate) struct ControlStreams {
    _own: SendStream,
    _of_peer: Vec<RecvStream>,
}

impl ControlStreams {
    /// Exchanges the settings of HTTP/3 on a new connection. Returns those of the peer, too.
    pub(crate) async fn open(connection: &Connection) -> Result<(Self, Settings)> {
        let (own, (of_peer, settings)) =
            tokio::try_join!(send_settings(connection), recv_settings(connection))?;
        Ok((Self { _own: own, _of_peer: of_peer }, settings))
    }
}

async fn send_settings(connection: &Connection) -> Result<SendStream> {
    let mut settings = Settings::default();
    settings.enable_webtransport(1);
    let mut stream = connection.open_uni().await.map_err(cut)?;
    settings.write(&mut stream).await.map_err(cut)?;
    Ok(stream)
}

/// Accepts streams until there is one with settings. Those of header compression may come before. Their
/// number is limited, since none of them ends.
async fn recv_settings(connection: &Connection) -> Result<(Vec<RecvStream>, Settings)> {
    let mut streams = Vec::new();
    loop {
        let mut stream = connection.accept_uni().await.map_err(cut)?;
        let settings = Settings::read(&mut stream).await;
        streams.push(stream);
        match settings {
            Ok(settings) => return Ok((streams, settings)),
            Err(SettingsError::UnexpectedStreamType(_)) => (),
            Err(_) => {
                return Err(Error::protocol("a control stream of HTTP/3 begins with settings"));
            }
        }
    }
}

/// Opens the stream of a session.
pub(crate) async fn open_stream(connection: &Connection) -> Result<(SendStream, RecvStream)> {
    let (mut send, recv) = connection.open_bi().await.map_err(cut)?;
    let mut header = Vec::new();
    Frame::WEBTRANSPORT.encode(&mut header);
    SESSION.encode(&mut header);
    AsyncWriteExt::write_all(&mut send, &header).await.map_err(cut)?;
    Ok((send, recv))
}

/// Accepts the stream of a session.
pub(crate) async fn accept_stream(connection: &Connection) -> Result<(SendStream, RecvStream)> {
    let (send, mut recv) = connection.accept_bi().await.map_err(cut)?;
    let frame = VarInt::read(&mut recv).await;
    let session = VarInt::read(&mut recv).await;
    if frame.is_ok_and(|frame| Frame(frame) == Frame::WEBTRANSPORT) && session == Ok(SESSION) {
        Ok((send, recv))
    } else {
        Err(Error::protocol("a stream behind the request belongs to its session"))
    }
}

/// Returns the error of a connection that ends during the handshake.
pub(crate) fn cut(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Cut { source: Some(std::io::Error::other(error)) }
}

/// The id of the only session: the stream of the first request.
const SESSION: VarInt = VarInt::from_u32(0);
