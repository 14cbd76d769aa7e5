//! Makes a conn for the endpoint out of two byte streams within the process.

use std::convert::Infallible;

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{
    Addr, AnyConn, AnyTransport, Caps, Conn, Error, FrameReader, FrameWriter, Framing, Info,
    Listener, NodeId, Result, Target, Transport,
};
use tokio::io::{DuplexStream, duplex};

/// The other ends of the streams of a conn.
#[derive(Debug)]
pub(super) struct Streams {
    /// What the endpoint sends.
    pub(super) outgoing: DuplexStream,
    /// What the endpoint receives. Dropping it ends the stream.
    pub(super) incoming: DuplexStream,
}

/// Creates a conn that the member `relay` relays, for messages of at most `max_message` bytes.
pub(super) async fn relayed_conn(
    relay: NodeId,
    us: NodeId,
    max_message: usize,
) -> Result<(AnyConn, Streams)> {
    let (writer, outgoing) = duplex(MAX_BUFFERED);
    let (reader, incoming) = duplex(MAX_BUFFERED);
    let caps = Caps::STREAM.with_max_message(max_message + MAX_FRAME_OVERHEAD);
    let framing = Framing { max_message: caps.max_message, ..Framing::default() };
    let conn = Conn {
        info: Info::new(addr(us)?, addr(relay)?, caps),
        reader: FrameReader::new(reader, framing),
        writer: FrameWriter::new(writer, framing),
    };
    let transport = AnyTransport::new(SingleConn { caps, conn: Mutex::new(Some(conn)) });
    let conn = transport.dial(&Target::new(addr(relay)?)).await?;
    Ok((conn, Streams { outgoing, incoming }))
}

fn addr(node: NodeId) -> Result<Addr> {
    Addr::new(SCHEME, &node.to_string())
}

type StreamConn = Conn<FrameReader<DuplexStream>, FrameWriter<DuplexStream>>;

/// A transport with a single conn. Only a transport can make a conn of any type.
struct SingleConn {
    caps: Caps,
    conn: Mutex<Option<StreamConn>>,
}

/// The listener of a transport without listeners.
struct NoListener(Infallible);

impl Transport for SingleConn {
    type Reader = FrameReader<DuplexStream>;
    type Writer = FrameWriter<DuplexStream>;
    type Listener = NoListener;

    fn caps(&self) -> Caps {
        self.caps
    }

    async fn dial(&self, _: &Target) -> Result<StreamConn> {
        self.conn.lock().take().ok_or(Error::Finished)
    }

    async fn listen(&self, _: &Addr) -> Result<NoListener> {
        Err(Error::Finished)
    }
}

impl Listener for NoListener {
    type Reader = FrameReader<DuplexStream>;
    type Writer = FrameWriter<DuplexStream>;

    fn addr(&self) -> &Addr {
        match self.0 {}
    }

    async fn accept(&mut self) -> Result<StreamConn> {
        match self.0 {}
    }
}

/// The scheme of relayed conns. Their remote address is the id of the relay.
pub(super) const SCHEME: &str = "relay";
/// The bytes that wait between the endpoint and the relayed conn in each direction, at most.
const MAX_BUFFERED: usize = 64 << 10;
/// How much longer than its message a frame of the endpoint may be.
const MAX_FRAME_OVERHEAD: usize = 256;

#[cfg(test)]
mod tests {
    use rumormill_transport_api::{Batch, Reader, Writer};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn the_streams_carry_messages_and_their_end() {
        let (relay, us) = (NodeId([1; 32]), NodeId([2; 32]));
        let (mut conn, mut streams) = relayed_conn(relay, us, 100).await.unwrap();
        assert_eq!(conn.info.remote.to_string(), format!("relay://{relay}"));
        conn.writer.send(&mut Batch::from_iter(["hello"])).await.unwrap();
        conn.writer.close().await.unwrap();
        let mut sent = Vec::new();
        streams.outgoing.read_to_end(&mut sent).await.unwrap();
        assert_eq!(sent, b"\0\0\0\x05hello");
        streams.incoming.write_all(&sent).await.unwrap();
        drop(streams);
        let mut arrived = Vec::new();
        conn.reader.recv(&mut arrived).await.unwrap();
        assert_eq!(arrived, ["hello"]);
        assert!(matches!(conn.reader.recv(&mut arrived).await, Err(Error::Closed)));
    }
}
