//! Unary calls with tonic, without TLS. Bodies are plain bytes, so tonic does not pay for protobuf.

use std::{convert::Infallible, net::SocketAddr};

use bytes::{Buf, BufMut, Bytes};
use rumormill_benches::Outcome;
use tonic::{
    Request, Response, Status, client,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::http,
    server,
    transport::{Channel, Endpoint, Server, server::TcpIncoming},
};
use tower::service_fn;

#[derive(Clone)]
pub(crate) struct Client(client::Grpc<Channel>);

struct Plain;

pub(crate) fn serve() -> Outcome<SocketAddr> {
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?.with_nodelay(Some(true));
    let addr = incoming.local_addr()?;
    let echo = async |request: Request<Bytes>| Ok::<_, Status>(Response::new(request.into_inner()));
    let service = service_fn(move |request: http::Request<tonic::body::Body>| async move {
        Ok::<_, Infallible>(server::Grpc::new(Plain).unary(service_fn(echo), request).await)
    });
    tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
    Ok(addr)
}

impl Client {
    pub(crate) async fn connect(to: &str) -> Outcome<Self> {
        Ok(Self(client::Grpc::new(Endpoint::try_from(format!("http://{to}"))?.connect().await?)))
    }

    pub(crate) async fn call(mut self, body: Bytes) -> Outcome<Bytes> {
        self.0.ready().await?;
        let path = http::uri::PathAndQuery::from_static("/bench.Echo/Echo");
        Ok(self.0.unary(Request::new(body), path, Plain).await?.into_inner())
    }
}

impl Codec for Plain {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Plain {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
