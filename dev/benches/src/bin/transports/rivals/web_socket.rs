//! WebSocket with tokio-tungstenite, in batches.

use std::{iter::repeat_n, time::Duration};

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use rumormill_benches::{
    Outcome,
    meter::{Measurement, Meter},
};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::{WebSocketStream, accept_async, client_async, tungstenite::Message};

use crate::case::{PING_LEN, per_batch};

pub(crate) async fn accept(listener: &TcpListener) -> Outcome<WebSocketStream<TcpStream>> {
    let (stream, _) = listener.accept().await?;
    stream.set_nodelay(true)?;
    Ok(accept_async(stream).await?)
}

pub(crate) async fn connect(to: &str) -> Outcome<WebSocketStream<TcpStream>> {
    let stream = TcpStream::connect(to).await?;
    stream.set_nodelay(true)?;
    Ok(client_async(format!("ws://{to}/"), stream).await?.0)
}

pub(crate) async fn send(
    mut socket: WebSocketStream<TcpStream>,
    size: usize,
    span: Duration,
) -> Outcome<Measurement> {
    let message = Bytes::from(vec![0x5a; size]);
    let (meter, mut count) = (Meter::start(), 0);
    while meter.elapsed() < span {
        for message in repeat_n(&message, per_batch(size)) {
            socket.feed(Message::Binary(message.clone())).await?;
        }
        socket.flush().await?;
        count += per_batch(size) as u64;
    }
    let measurement = meter.stop(count);
    end(socket).await?;
    Ok(measurement)
}

/// Counts messages until the peer closes, and sends them back if `is_echo`.
pub(crate) async fn receive(
    mut socket: WebSocketStream<TcpStream>,
    is_echo: bool,
) -> Outcome<Measurement> {
    let (meter, mut count) = (Meter::start(), 0);
    while let Some(message) = socket.next().await {
        let Message::Binary(message) = message? else { continue };
        if is_echo {
            socket.send(Message::Binary(message)).await?;
        } else {
            std::hint::black_box(message);
        }
        count += 1;
    }
    Ok(meter.stop(count))
}

pub(crate) async fn ping(
    mut socket: WebSocketStream<TcpStream>,
    span: Duration,
) -> Outcome<Measurement> {
    let (meter, mut count) = (Meter::start(), 0);
    while meter.elapsed() < span {
        socket.send(Message::binary(vec![0; PING_LEN])).await?;
        socket.next().await.ok_or("the peer has left")??;
        count += 1;
    }
    let measurement = meter.stop(count);
    end(socket).await?;
    Ok(measurement)
}

/// Closes the conn, and waits until the peer has done so.
async fn end(mut socket: WebSocketStream<TcpStream>) -> Outcome {
    socket.close(None).await?;
    while let Some(Ok(_)) = socket.next().await {}
    Ok(())
}
