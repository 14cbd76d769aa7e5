//! Round trips with tokio's streams.

use std::{io, time::Duration};

use futures_util::{
    StreamExt, TryStreamExt,
    stream::{FuturesUnordered, iter},
};
use rumormill_benches::meter::{Measurement, Meter};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::{
    bare_transport::BareTransport,
    case::PING_LEN,
    rivals::{LAST, MORE},
};

pub(crate) async fn ping(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    span: Duration,
) -> io::Result<Measurement> {
    let (meter, mut count) = (Meter::start(), 0);
    while meter.elapsed() < span {
        round_trip(&mut stream, MORE).await?;
        count += 1;
    }
    let measurement = meter.stop(count);
    stream.shutdown().await?;
    // The peer ends the stream when it has seen this. How it ends does not matter.
    let _ = stream.read(&mut [0]).await;
    Ok(measurement)
}

pub(crate) async fn echo(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<Measurement> {
    let (meter, mut count) = (Meter::start(), 0);
    while reply(&mut stream).await?.is_some() {
        count += 1;
    }
    Ok(meter.stop(count))
}

/// Opens conns for `span`, `concurrency` at a time.
pub(crate) async fn connect<T: BareTransport>(
    transport: &T,
    to: &str,
    span: Duration,
    concurrency: usize,
) -> io::Result<Measurement> {
    let meter = Meter::start();
    let loops = (0..concurrency).map(|_| connect_in_turn(transport, to, span, &meter));
    let counts: Vec<u64> = iter(loops).buffer_unordered(concurrency).try_collect().await?;
    Ok(meter.stop(counts.iter().sum()))
}

async fn connect_in_turn<T: BareTransport>(
    transport: &T,
    to: &str,
    span: Duration,
    meter: &Meter,
) -> io::Result<u64> {
    let (mut count, mut flag) = (0, MORE);
    while flag == MORE {
        flag = if meter.elapsed() < span { MORE } else { LAST };
        let mut stream = transport.connect(to).await?;
        round_trip(&mut stream, flag).await?;
        stream.shutdown().await?;
        count += 1;
    }
    Ok(count)
}

/// Replies until each of the `concurrency` clients has sent its last message.
pub(crate) async fn accept<T: BareTransport>(
    transport: &T,
    listener: &T::Listener,
    concurrency: usize,
) -> io::Result<Measurement> {
    let (meter, mut count, mut remaining) = (Meter::start(), 0, concurrency);
    let mut replies = FuturesUnordered::new();
    while 0 < remaining {
        tokio::select! {
            accepted = transport.accept(listener), if replies.len() < concurrency => {
                replies.push(reply_once(transport, accepted?));
            }
            Some(flag) = replies.next() => {
                count += 1;
                remaining -= usize::from(flag? == Some(LAST));
            }
        }
    }
    Ok(meter.stop(count))
}

async fn reply_once<T: BareTransport>(
    transport: &T,
    accepted: T::Accepted,
) -> io::Result<Option<u8>> {
    let mut stream = transport.handshake(accepted).await?;
    let flag = reply(&mut stream).await?;
    // Until the peer has ended the stream, too. How it ends does not matter.
    let _ = stream.read_to_end(&mut Vec::new()).await;
    Ok(flag)
}

async fn round_trip(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    flag: u8,
) -> io::Result<()> {
    let mut message = [flag; PING_LEN];
    stream.write_all(&message).await?;
    stream.flush().await?;
    stream.read_exact(&mut message).await?;
    Ok(())
}

/// Sends a message back and returns its first byte; `None` at the end of the stream.
async fn reply(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Option<u8>> {
    let mut message = [0; PING_LEN];
    match stream.read_exact(&mut message).await {
        Ok(_) => stream.write_all(&message).await?,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    stream.flush().await?;
    Ok(Some(message[0]))
}
