//! What several tests need.

use rumormill_testkit::soon;
use rumormill_transport_api::{
    Batch, Conn, Error, Listener, Reader, Transport, Writer, bytes::Bytes,
};
use rumormill_transport_ws::{Ws, WsConn, WsListener};

/// Listens on the loopback interface, with these options.
pub(crate) async fn listen(options: &str) -> WsListener {
    let addr = format!("ws://127.0.0.1:0{options}").parse().expect("an address");
    Ws::default().listen(&addr).await.expect("a free port")
}

pub(crate) async fn accept(listener: &mut WsListener) -> WsConn {
    soon(listener.accept()).await.expect("accepting")
}

pub(crate) async fn send(writer: &mut impl Writer, message: impl Into<Bytes>) {
    soon(writer.send(&mut Batch::from_iter([message]))).await.expect("sending");
}

pub(crate) async fn recv(reader: &mut impl Reader) -> Result<Vec<Bytes>, Error> {
    let mut into = Vec::new();
    soon(reader.recv(&mut into)).await.map(|()| into)
}

/// Accepts conns, and sends back what arrives on each, until it is dropped.
pub(crate) async fn echo(mut listener: WsListener) {
    loop {
        let Conn { mut reader, mut writer, .. } = listener.accept().await.expect("accepting");
        tokio::spawn(async move {
            let mut arrived = Vec::new();
            while reader.recv(&mut arrived).await.is_ok() {
                writer.send(&mut arrived.drain(..).collect()).await?;
            }
            writer.close().await
        });
    }
}
