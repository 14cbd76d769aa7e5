//! hyper's server and client between nodes. Each HTTP connection is a stream, so it is encrypted, has a proven
//! caller, and goes to a member that is ready. A rolling restart fails no request.
//!
//! `cargo run -p rumormill-examples --bin http`
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{convert::Infallible, pin::pin};

use http_body_util::BodyExt;
use hyper::{Request, Response, body::Incoming, client, server, service::service_fn};
use hyper_util::rt::TokioIo;
use rumormill::{Admission, Node, NodeBuilder, Preset, Protocol, ServiceClient, Stream};
use tokio::io::{AsyncBufReadExt, BufReader};

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    // Any node may join, which is fine on this machine.
    let builder = || Node::builder("http", Admission::Open).preset(Preset::Local);
    let server = with_pages(builder()).listen("tcp://127.0.0.1:0").start().await?;
    let caller = builder().join_all(server.addresses()).start().await?;
    caller.synced().await;

    let pages = caller.service("role=pages".parse()?);
    println!("{}", get(&pages, "/hello").await?);

    server.leave().await;
    caller.leave().await;
    Ok(())
}

pub(crate) fn with_pages(node: NodeBuilder) -> NodeBuilder {
    node.tag("role", "pages").serve(Protocol::streams("pages/1", (), serve_http))
}

async fn serve_http(_state: (), stream: Stream) {
    let draining = stream.draining();
    let mut stream = BufReader::new(stream);
    // A graceful shutdown would drop a connection whose first request is still on its way.
    if stream.fill_buf().await.is_err() {
        return;
    }
    let builder = server::conn::http1::Builder::new();
    let mut conn = pin!(builder.serve_connection(TokioIo::new(stream), service_fn(page)));
    let served = tokio::select! {
        biased;
        served = conn.as_mut() => served,
        () = draining => {
            // An idle connection ends now, and another one after its response.
            conn.as_mut().graceful_shutdown();
            conn.await
        }
    };
    if let Err(error) = served {
        tracing::warn!(?error, "an HTTP connection has failed");
    }
}

async fn page(request: Request<Incoming>) -> Result<Response<String>, Infallible> {
    Ok(Response::new(format!("this is {}", request.uri())))
}

/// Each request has a stream of its own, so the service balances them, and none meets a connection that is closing.
pub(crate) async fn get(pages: &ServiceClient, path: &str) -> Result<String, Error> {
    let stream = TokioIo::new(pages.open("pages/1").await?);
    let (mut sender, conn) = client::conn::http1::handshake(stream).await?;
    let request = Request::get(path).header("host", "pages").body(String::new())?;
    // The connection closes once this has dropped the sender.
    let exchange = async move { sender.send_request(request).await?.into_body().collect().await };
    let (body, ()) = tokio::try_join!(exchange, conn)?;
    Ok(String::from_utf8(body.to_bytes().into())?)
}
