//! Unchanged services of axum and tonic between two nodes. Each HTTP connection is a stream, so it is
//! encrypted, has a proven caller, and survives a change of the route.

use axum::{
    Router,
    body::{Body, to_bytes},
    http::Request,
    routing::get,
    serve::Listener,
};
use hyper_util::rt::TokioIo;
use rumormill::{Admission, Node, NodeId, Preset, Protocol, Stream};
use tokio::sync::mpsc;
use tonic::{service::Routes, transport::Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

type Error = Box<dyn std::error::Error>;

/// The streams of a protocol, as a listener for axum.
struct Streams(mpsc::Receiver<Stream>, NodeId);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let builder = || Node::builder("web", Admission::Open).preset(Preset::Local);
    let server = builder().listen("tcp://127.0.0.1:0").start().await?;
    let pages = Router::new().route("/hello", get(async || "hello from axum"));
    let (_reporter, health) = tonic_health::server::health_reporter();
    tokio::spawn(axum::serve(listen(&server, "pages/1")?, pages).into_future());
    let grpc = Routes::new(health).into_axum_router();
    tokio::spawn(axum::serve(listen(&server, "grpc/1")?, grpc).into_future());

    let client = builder().join_all(server.addresses()).start().await?;
    client.ready().await;
    println!("{}", fetch(&client, server.id()).await?);
    println!("tonic is {}", check_health(&client, server.id()).await?);
    Ok(())
}

async fn fetch(node: &Node, member: NodeId) -> Result<String, Error> {
    let stream = TokioIo::new(node.open(member, "pages/1").await?);
    let (mut sender, conn) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(conn);
    let response = sender.send_request(Request::get("/hello").body(Body::empty())?).await?;
    Ok(String::from_utf8(to_bytes(Body::new(response.into_body()), 1024).await?.into())?)
}

async fn check_health(node: &Node, member: NodeId) -> Result<&'static str, Error> {
    let protocols = node.protocols().clone();
    let connector = tower::service_fn(move |_| {
        let opening = protocols.open(member, "grpc/1");
        async { opening.await.map(TokioIo::new) }
    });
    // The connector ignores the address.
    let channel = Endpoint::from_static("http://member").connect_with_connector(connector).await?;
    let reply = HealthClient::new(channel).check(HealthCheckRequest::default()).await?;
    Ok(reply.into_inner().status().as_str_name())
}

fn listen(node: &Node, name: &str) -> Result<Streams, Error> {
    let (sender, receiver) = mpsc::channel(16);
    node.serve(Protocol::streams(name, sender, async |sender, stream| {
        // Without a server, the stream is dropped, which resets it.
        sender.send(stream).await.unwrap_or_default();
    }))?;
    Ok(Streams(receiver, node.id()))
}

impl Listener for Streams {
    type Io = Stream;
    type Addr = NodeId;

    async fn accept(&mut self) -> (Stream, NodeId) {
        let Some(stream) = self.0.recv().await else { return std::future::pending().await };
        let peer = stream.peer();
        (stream, peer)
    }

    fn local_addr(&self) -> std::io::Result<NodeId> {
        Ok(self.1)
    }
}
