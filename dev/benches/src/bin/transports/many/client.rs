//! The conns of the client.

use std::{future::Future, sync::OnceLock};

use bytes::Bytes;
use rumormill_benches::Outcome;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AnyConn, Batch, Reader, Writer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::case::PING_LEN;

/// A conn of the client.
pub(crate) trait Client: Sized + Send + 'static {
    /// What the conns of a task share.
    type Buffers: Default + Send;

    async fn connect(to: &str) -> Outcome<Self>;
    /// Sends a message and receives its reply.
    fn round_trip(&mut self, buffers: &mut Self::Buffers) -> impl Future<Output = Outcome> + Send;
}

/// tokio's socket, with the framing of rumormill.
pub(crate) struct Tokio(TcpStream);

impl Client for Tokio {
    type Buffers = ();

    async fn connect(to: &str) -> Outcome<Self> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        Ok(Self(stream))
    }

    async fn round_trip(&mut self, (): &mut ()) -> Outcome {
        let mut message = [0; BUFFER];
        message[..4].copy_from_slice(&(PING_LEN as u32).to_be_bytes());
        self.0.write_all(&message[..4 + PING_LEN]).await?;
        let len = self.0.read(&mut message).await?;
        if len == 4 + PING_LEN { Ok(()) } else { Err("a reply was cut".into()) }
    }
}

/// A conn of rumormill.
pub(crate) struct Ours(AnyConn);

impl Client for Ours {
    type Buffers = (Batch, Vec<Bytes>);

    async fn connect(to: &str) -> Outcome<Self> {
        static REGISTRY: OnceLock<Registry> = OnceLock::new();
        let addr = Addr::new("tcp", to)?;
        let registry = REGISTRY
            .get_or_init(|| Registry::linked().expect("invariant: each scheme is linked once"));
        Ok(Self(registry.dial(&addr.into()).await?))
    }

    async fn round_trip(&mut self, (batch, received): &mut Self::Buffers) -> Outcome {
        batch.push(Bytes::from_static(&[0; PING_LEN]));
        self.0.writer.send(batch).await?;
        self.0.reader.recv(received).await?;
        received.clear();
        Ok(())
    }
}

/// The length of a read of the bare loops. A read that fills its buffer would be followed by another
/// one, which finds nothing.
pub(crate) const BUFFER: usize = 1024;
