//! Calls with tarpc over TCP, without encryption: bincode, `Bytes`, no delay, and a task for each call.

use std::net::SocketAddr;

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

use crate::bare;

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

pub(crate) async fn serve() -> Outcome<SocketAddr> {
    bare::serve(async |stream| {
        let channel = BaseChannel::with_defaults(Transport::from((stream, Bincode::default())));
        channel.execute(Server.serve()).for_each(async |call| drop(tokio::spawn(call))).await;
        Ok(())
    })
    .await
}

impl Client {
    pub(crate) async fn connect(to: &str) -> Outcome<Self> {
        let transport = Transport::from((bare::connect(to).await?, Bincode::default()));
        Ok(Self(EchoClient::new(client::Config::default(), transport).spawn()))
    }

    pub(crate) async fn call(self, body: Bytes) -> Outcome<Bytes> {
        Ok(self.0.echo(context::current(), body).await?)
    }
}
