//! A peer that uses rustls directly, without this transport.

use std::{net::SocketAddr, sync::Arc};

use rumormill_identity::tls::{Sessions, Tls};
use rumormill_testkit::soon;
use rumormill_transport_api::{Addr, Context, Credentials, Target};
use rustls::{ClientConfig, ServerConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

pub(crate) const PROTOCOL: &[u8] = b"rumormill/1";

/// The TLS configurations of a peer, which tests alter.
pub(crate) struct RawPeer {
    pub(crate) identity: Tls,
    pub(crate) client: ClientConfig,
    pub(crate) server: ServerConfig,
}

impl RawPeer {
    pub(crate) fn of(credentials: &Arc<Credentials>) -> Self {
        let context = Context { credentials: Some(credentials.clone()), ..Context::default() };
        let identity = Tls::new(&context, PROTOCOL, Sessions::Resumed).expect("a side of TLS");
        let (client, server) =
            (identity.client().as_ref().clone(), identity.server().as_ref().clone());
        Self { identity, client, server }
    }

    /// Dials `to` and does the handshake.
    pub(crate) async fn connect(&self, to: &Addr) -> std::io::Result<client::TlsStream<TcpStream>> {
        let socket: SocketAddr = to.rest().parse().expect("an address of a socket");
        let name = self.identity.server_name(&Target::new(to.clone()), "localhost", socket);
        let name = ServerName::try_from(name.expect("a name")).expect("a name");
        let connector = TlsConnector::from(Arc::new(self.client.clone()));
        connector.connect(name, tcp(to).await).await
    }

    /// Returns the hello of a dialer.
    pub(crate) fn hello(&self) -> Vec<u8> {
        let name = "localhost".try_into().expect("a name");
        let session = rustls::ClientConnection::new(Arc::new(self.client.clone()), name);
        let mut hello = Vec::new();
        session.expect("a session").write_tls(&mut hello).expect("a hello");
        hello
    }

    /// Accepts one conn and does the handshake.
    pub(crate) async fn accept(
        &self,
        listener: &TcpListener,
    ) -> std::io::Result<server::TlsStream<TcpStream>> {
        let (stream, _) = listener.accept().await.expect("a conn");
        TlsAcceptor::from(Arc::new(self.server.clone())).accept(stream).await
    }
}

/// Opens a TCP stream to the address of a TLS listener.
pub(crate) async fn tcp(to: &Addr) -> TcpStream {
    soon(TcpStream::connect(to.rest().to_string())).await.expect("connecting")
}

/// Returns a TCP listener, and its address for TLS dialers.
pub(crate) async fn listen() -> (TcpListener, Addr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("listening");
    let addr = format!("tls://{}", listener.local_addr().expect("an address"));
    (listener, addr.parse().expect("an address"))
}

/// Writes `bytes`, shuts the writing side down, and returns everything that the peer sends. Errors
/// are ignored.
pub(crate) async fn send_and_read_to_end(stream: &mut TcpStream, bytes: &[u8]) -> Vec<u8> {
    // The peer may have closed the stream already.
    let _ = stream.write_all(bytes).await;
    let _ = stream.shutdown().await;
    read_to_end(stream).await
}

/// Returns everything that the peer sends. Errors are ignored.
pub(crate) async fn read_to_end(stream: &mut TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    let _ = soon(stream.read_to_end(&mut received)).await;
    received
}
