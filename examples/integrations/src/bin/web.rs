//! Unchanged services of axum and tonic between two nodes. Each HTTP connection is a stream, so it is
//! encrypted, has a proven caller, and survives a change of the route. The channel of tonic follows the members of a
//! selector.

use std::time::Duration;

use axum::{
    Router,
    body::{Body, to_bytes},
    http::{Request, Response},
    routing::get,
    serve::Listener,
};
use hyper_util::rt::TokioIo;
use rumormill::{Admission, Node, NodeBuilder, NodeId, Preset, Protocol, Selector, Stream};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tonic::{service::Routes, transport::Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{
    BoxError,
    balance::p2c::Balance,
    buffer::Buffer,
    load::{CompleteOnResponse, PendingRequestsDiscover},
    util::BoxCloneService,
};

type Error = Box<dyn std::error::Error>;
/// What the clients of tonic take in place of its `Channel`.
type Balanced = BoxCloneService<Request<tonic::body::Body>, Response<tonic::body::Body>, BoxError>;

/// The streams of a protocol, as a listener for axum.
struct Streams(mpsc::Receiver<Stream>, NodeId);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let server = builder().listen("tcp://127.0.0.1:0").start().await?;
    let pages = Router::new().route("/hello", get(async || "hello from axum"));
    let (_reporter, health) = tonic_health::server::health_reporter();
    serve_router(&server, "pages/1", pages)?;
    serve_grpc(&server, Routes::new(health))?;

    let client = builder().join_all(server.addresses()).start().await?;
    client.synced().await;
    println!("{}", fetch(&client, server.id()).await?);
    let channel = balanced_channel(&client, "role=grpc".parse()?);
    println!("tonic is {}", check_health(&channel).await?);
    Ok(())
}

fn builder() -> NodeBuilder {
    Node::builder("web", Admission::Open).preset(Preset::Local)
}

async fn fetch(node: &Node, member: NodeId) -> Result<String, Error> {
    let stream = TokioIo::new(node.open(member, "pages/1").await?);
    let (mut sender, conn) = hyper::client::conn::http1::handshake(stream).await?;
    tokio::spawn(conn);
    let response = sender.send_request(Request::get("/hello").body(Body::empty())?).await?;
    Ok(String::from_utf8(to_bytes(Body::new(response.into_body()), 1024).await?.into())?)
}

/// Returns a channel that spreads its requests over the ready members of a service, as they come and go.
fn balanced_channel(node: &Node, selector: Selector) -> Balanced {
    let protocols = node.protocols().clone();
    let channels = node.service(selector).discover(move |member| {
        let protocols = protocols.clone();
        let connector = tower::service_fn(move |_| {
            let opening = protocols.open(member, "grpc/1");
            async { opening.await.map(TokioIo::new) }
        });
        // The connector ignores the address.
        Endpoint::from_static("http://member").connect_with_connector_lazy(connector)
    });
    let balance =
        Balance::new(PendingRequestsDiscover::new(channels, CompleteOnResponse::default()));
    BoxCloneService::new(Buffer::new(balance, 1024))
}

async fn check_health(channel: &Balanced) -> Result<&'static str, Error> {
    let mut client = HealthClient::new(channel.clone());
    // Without a member, the balancer waits for ever.
    let reply = timeout(CALL_TIMEOUT, client.check(HealthCheckRequest::default())).await??;
    Ok(reply.into_inner().status().as_str_name())
}

/// Serves gRPC, and gives the node the tag by which callers find it.
fn serve_grpc(node: &Node, routes: Routes) -> Result<(), Error> {
    serve_router(node, "grpc/1", routes.into_axum_router())?;
    Ok(node.state().set_tag("role", "grpc")?)
}

/// Serves a router until the node leaves. A drain can be undone, so the server outlasts it.
fn serve_router(node: &Node, name: &str, router: Router) -> Result<(), Error> {
    let (stop, stopped) = oneshot::channel();
    let server = axum::serve(listen(node, name)?, router);
    let server = server.with_graceful_shutdown(async { stopped.await.unwrap_or_default() });
    let server = tokio::spawn(server.into_future());
    // An idle connection is an open stream, for which the leave would wait until its deadline.
    node.before_leave(name, async move |_node, _deadline| {
        stop.send(()).unwrap_or_default();
        Ok(server.await??)
    })?;
    Ok(())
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

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use tokio::time::Instant;
    use tonic_health::ServingStatus;

    use super::*;

    /// Starts a member whose replies differ from those of the other one by their status.
    async fn start_server(caller: &Node, status: ServingStatus) -> Result<Node, Error> {
        let node =
            builder().listen("tcp://127.0.0.1:0").join_all(caller.addresses()).start().await?;
        let (reporter, health) = tonic_health::server::health_reporter();
        reporter.set_service_status("", status).await;
        serve_grpc(&node, Routes::new(health))?;
        Ok(node)
    }

    #[tokio::test]
    async fn a_channel_follows_the_members_and_no_request_fails() -> Result<(), Error> {
        let caller = builder().listen("tcp://127.0.0.1:0").start().await?;
        let channel = balanced_channel(&caller, "role=grpc".parse()?);
        let (status, first) =
            tokio::join!(check_health(&channel), start_server(&caller, ServingStatus::Serving));
        assert_eq!(status?, "SERVING");

        let second = start_server(&caller, ServingStatus::NotServing).await?;
        let deadline = Instant::now() + CALL_TIMEOUT;
        while check_health(&channel).await? != "NOT_SERVING" {
            assert!(Instant::now() < deadline, "the second member gets no request");
        }

        let first = first?;
        let leave = tokio::spawn(async move { first.leave().await });
        while !leave.is_finished() {
            check_health(&channel).await?;
        }
        for _ in 0..20 {
            assert_eq!(check_health(&channel).await?, "NOT_SERVING");
        }

        // The channel is idle now, and must not hold up the leave.
        second.leave().await;
        let report = second.operator().drain_report();
        assert!(report.as_ref().is_some_and(|report| report.is_complete()), "{report:?}");
        Ok(())
    }
}
