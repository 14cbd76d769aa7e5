//! Calls with tarpc over TCP, with and without TLS: bincode, `Bytes`, no delay, and a task for each call.

use bytes::Bytes;
use futures_util::StreamExt;
use rumormill_benches::Outcome;
use tarpc::{
    client,
    context::{self, Context},
    serde_transport::Transport,
    server::{BaseChannel, Channel},
    tokio_serde::formats::Bincode,
};
use tokio::io::{AsyncRead, AsyncWrite};

#[derive(Clone)]
pub(crate) struct Client(EchoClient);

#[tarpc::service]
trait Echo {
    async fn echo(body: Bytes) -> Bytes;
}

#[derive(Clone)]
struct Server;

impl Echo for Server {
    async fn echo(self, _: Context, body: Bytes) -> Bytes {
        body
    }
}

/// Serves the calls of one connection.
pub(crate) async fn serve(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Outcome {
    let channel = BaseChannel::with_defaults(Transport::from((stream, Bincode::default())));
    channel.execute(Server.serve()).for_each(async |call| drop(tokio::spawn(call))).await;
    Ok(())
}

impl Client {
    pub(crate) fn new(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let transport = Transport::from((stream, Bincode::default()));
        Self(EchoClient::new(client::Config::default(), transport).spawn())
    }

    pub(crate) async fn call(self, body: Bytes) -> Outcome<Bytes> {
        Ok(self.0.echo(context::current(), body).await?)
    }
}
