//! The beginning of a NATS client's conn: `INFO`, TLS, and the credentials of its `CONNECT`.

use tokio::{io::AsyncWriteExt, net::TcpStream};

use super::{
    accounts::Credentials,
    client_error::ClientError,
    connect::Connect,
    input::Input,
    op::{Op, ParseError, parse},
    secrets::Secrets,
    stream::Stream,
};

/// Sends the `INFO`, and begins TLS if the listener has it.
pub(super) async fn open(
    mut stream: TcpStream,
    info: &str,
    secrets: &Secrets,
) -> Result<Stream, ClientError> {
    stream.write_all(info.as_bytes()).await?;
    match &secrets.tls {
        Some(tls) => tls.accept(stream).await.map_err(ClientError::Tls),
        None => Ok(stream.into()),
    }
}

/// Waits for the first operation, and leaves it in the input. Returns the credentials in it, of which
/// only a `CONNECT` has any, or `None` if the client has closed the conn. Cancel-safe.
pub(super) async fn credentials(
    input: &mut Input,
    nonce: &str,
) -> Result<Option<Credentials>, ClientError> {
    loop {
        // No payload is read before the client is admitted.
        match parse(input.bytes(), 0) {
            Ok(Some((Op::Connect(json), _))) => {
                return Credentials::of(&Connect::parse(json)?, nonce).map(Some);
            }
            Err(error @ ParseError::LineTooLong) => return Err(error.into()),
            Ok(Some(_)) | Err(_) => return Ok(Some(Credentials::default())),
            Ok(None) => (),
        }
        if input.read().await? == 0 {
            return Ok(None);
        }
    }
}
