//! Messages as the datagrams of a QUIC connection (RFC 9221).

use std::io;

use iroh::endpoint::{Connection, QuicTransportConfig, VarInt};
use rumormill_transport_api::{
    Batch, Caps, Error, Framing, OptionSpec, Reader, Result, Writer, bytes::Bytes,
};

use crate::{mode::Mode, settings::HANDSHAKE_TIMEOUT, socket::SocketRef};

/// A connection that carries only datagrams.
pub(crate) struct Datagrams(Connection);

impl Mode for Datagrams {
    type Reader = Half;
    type Writer = Half;

    const SCHEME: &str = "iroh+dgram";
    const ALPN: &[u8] = b"rumormill/datagram/1";
    const CAPS: Caps = Caps { secure: true, ..Caps::DATAGRAM }.with_max_message(MAX_MESSAGE);
    // A relay delivers to one endpoint for each key, and that is the one of the streams.
    const OPTIONS: &[OptionSpec] = &[HANDSHAKE_TIMEOUT];

    fn caps(_: Framing) -> Caps {
        Self::CAPS
    }

    fn quic_config() -> QuicTransportConfig {
        QuicTransportConfig::builder()
            .max_concurrent_bidi_streams(VarInt::from_u32(0))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .build()
    }

    async fn open(quic: Connection) -> Result<Self> {
        Ok(Self(quic))
    }

    fn split(self, socket: SocketRef, _: Framing) -> (Half, Half) {
        let half = Half { quic: self.0, is_finished: false, _socket: socket };
        (half.clone(), half)
    }
}

/// The reader or the writer. The connection closes when both are dropped.
#[derive(Clone)]
pub(crate) struct Half {
    quic: Connection,
    is_finished: bool,
    _socket: SocketRef,
}

impl Half {
    fn check_open(&self) -> Result<()> {
        if self.is_finished { Err(Error::Closed) } else { Ok(()) }
    }

    fn cut(&mut self, source: impl std::error::Error + Send + Sync + 'static) -> Error {
        self.is_finished = true;
        Error::Cut { source: Some(io::Error::other(source)) }
    }
}

impl Reader for Half {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        self.check_open()?;
        // Cancel-safe: a datagram stays in iroh's buffer until this resolves.
        let message = self.quic.read_datagram().await.map_err(|error| self.cut(error))?;
        if message.len() > MAX_MESSAGE {
            self.is_finished = true;
            return Err(Error::TooLarge { len: message.len(), max: MAX_MESSAGE });
        }
        into.push(message);
        Ok(())
    }
}

impl Writer for Half {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.check_open()?;
        if batch.largest() > MAX_MESSAGE {
            return Err(Error::TooLarge { len: batch.largest(), max: MAX_MESSAGE });
        }
        // If its buffer is full, iroh drops the oldest datagrams.
        let sent = batch.iter().try_for_each(|message| self.quic.send_datagram(message.to_bytes()));
        batch.clear();
        sent.map_err(|error| self.cut(error))
    }

    async fn close(&mut self) -> Result<()> {
        self.check_open()?;
        self.is_finished = true;
        Ok(())
    }
}

/// QUIC does not fragment datagrams. This fits its smallest packet, of 1,200 bytes, with all headers.
const MAX_MESSAGE: usize = 1100;
