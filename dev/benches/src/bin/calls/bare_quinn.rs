//! An echo over quinn with its defaults. Each caller keeps a stream, and a message follows its length.
//!
//! It has no names, deadlines or limits, so it shows what QUIC itself costs.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::{BufMut, Bytes};
use quinn::{
    ClientConfig, Connection, Endpoint, Incoming, RecvStream, SendStream, ServerConfig,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use rumormill_benches::Outcome;

use crate::bare::{server_name, tls};

#[derive(Clone)]
pub(crate) struct Client(Arc<Streams>);

struct Streams {
    connection: Connection,
    idle: Mutex<Vec<(SendStream, RecvStream)>>,
}

pub(crate) fn serve() -> Outcome<SocketAddr> {
    let crypto = QuicServerConfig::try_from(tls()?.server().clone())?;
    let endpoint =
        Endpoint::server(ServerConfig::with_crypto(Arc::new(crypto)), LOOPBACK.parse()?)?;
    let addr = endpoint.local_addr()?;
    tokio::spawn(async move {
        while let Some(incoming) = endpoint.accept().await {
            tokio::spawn(serve_connection(incoming));
        }
    });
    Ok(addr)
}

async fn serve_connection(incoming: Incoming) -> Outcome {
    let connection = incoming.await?;
    loop {
        let (send, recv) = connection.accept_bi().await?;
        tokio::spawn(echo(send, recv));
    }
}

async fn echo(mut send: SendStream, mut recv: RecvStream) -> Outcome {
    loop {
        let body = read(&mut recv).await?;
        write(&mut send, &body).await?;
    }
}

impl Client {
    pub(crate) async fn connect(to: &str) -> Outcome<Self> {
        let tls = tls()?;
        let config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls.client().clone())?));
        let endpoint = Endpoint::client(LOOPBACK.parse()?)?;
        let connecting = endpoint.connect_with(config, to.parse()?, &server_name(&tls, to)?)?;
        Ok(Self(Arc::new(Streams { connection: connecting.await?, idle: Mutex::default() })))
    }

    pub(crate) async fn call(self, body: Bytes) -> Outcome<Bytes> {
        let idle = self.0.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let (mut send, mut recv) = match idle {
            Some(stream) => stream,
            None => self.0.connection.open_bi().await?,
        };
        write(&mut send, &body).await?;
        let reply = read(&mut recv).await?;
        self.0.idle.lock().unwrap_or_else(PoisonError::into_inner).push((send, recv));
        Ok(reply)
    }
}

async fn write(send: &mut SendStream, body: &[u8]) -> Outcome {
    let mut message = Vec::with_capacity(4 + body.len());
    message.put_u32(body.len().try_into()?);
    message.put_slice(body);
    Ok(send.write_chunk(message.into()).await?)
}

async fn read(recv: &mut RecvStream) -> Outcome<Bytes> {
    let mut len = [0; 4];
    recv.read_exact(&mut len).await?;
    let mut body = vec![0; u32::from_be_bytes(len) as usize];
    recv.read_exact(&mut body).await?;
    Ok(body.into())
}

const LOOPBACK: &str = "127.0.0.1:0";
