//! The peers that are no frameworks: an echo over TCP, and a stream over tokio-rustls.

use std::{net::SocketAddr, time::Duration};

use rumormill_benches::{Outcome, credentials};
use rumormill_identity::tls::{Sessions, Tls};
use rumormill_transport_api::{Addr, Target};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Mutex,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use crate::load::{latency, write_all};

pub(crate) async fn serve_echo() -> Outcome<SocketAddr> {
    serve(|mut stream| async move {
        let mut message = [0; 64];
        loop {
            stream.read_exact(&mut message).await?;
            stream.write_all(&message).await?;
        }
    })
    .await
}

/// Does what [`serve`] does, after a handshake of TLS.
pub(crate) async fn serve_tls<F: Future<Output = Outcome> + Send + 'static>(
    handle: fn(server::TlsStream<TcpStream>) -> F,
) -> Outcome<SocketAddr> {
    let acceptor = TlsAcceptor::from(tls()?.server().clone());
    serve(move |stream| {
        let accepting = acceptor.accept(stream);
        async move { handle(accepting.await?).await }
    })
    .await
}

/// Returns the median time of a round trip of 64 bytes, in µs.
pub(crate) async fn round_trip(to: &str, time: Duration) -> Outcome<f64> {
    let stream = &Mutex::new(connect(to).await?);
    latency(time, 0.5, || async move {
        let (mut stream, mut message) = (stream.lock().await, [7; 64]);
        stream.write_all(&message).await?;
        Ok(stream.read_exact(&mut message).await?)
    })
    .await
}

/// Returns the MB a second of a stream.
pub(crate) async fn tls_stream(to: &str, time: Duration) -> Outcome<f64> {
    write_all(connect_tls(to).await?, time).await
}

/// Listens on the loopback, and handles each connection in a task.
pub(crate) async fn serve<F: Future<Output = Outcome> + Send + 'static>(
    handle: impl Fn(TcpStream) -> F + Send + 'static,
) -> Outcome<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let addr = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await
            && stream.set_nodelay(true).is_ok()
        {
            tokio::spawn(handle(stream));
        }
    });
    Ok(addr)
}

pub(crate) async fn connect(to: &str) -> Outcome<TcpStream> {
    let stream = TcpStream::connect(to).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

pub(crate) async fn connect_tls(to: &str) -> Outcome<client::TlsStream<TcpStream>> {
    let tls = tls()?;
    let connector = TlsConnector::from(tls.client().clone());
    Ok(connector.connect(server_name(&tls, to)?.try_into()?, connect(to).await?).await?)
}

pub(crate) fn server_name(tls: &Tls, to: &str) -> Outcome<String> {
    Ok(tls.server_name(&Target::new(Addr::new("bench", to)?), to, to.parse()?)?)
}

/// Returns configurations of rustls with a new key.
pub(crate) fn tls() -> Outcome<Tls> {
    Ok(Tls::new(&credentials(), b"bench", Sessions::Never)?)
}
