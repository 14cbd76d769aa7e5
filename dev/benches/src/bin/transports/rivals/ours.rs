//! rumormill's transports, through the erased handles of the registry.

use std::{iter, thread, time::Duration};

use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, FuturesUnordered},
};
use rumormill_benches::{
    Outcome,
    meter::{Measurement, Meter},
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{
    AnyConn, AnyListener, AnyReader, AnyWriter, Batch, Conn, End, Error, Listener, Reader,
    ReceivedBatch, Target, Writer,
};
use rumormill_transport_quic as _;
use rumormill_transport_tcp as _;
use rumormill_transport_udp as _;
use rumormill_transport_unix as _;
use rumormill_transport_webtransport as _;
use rumormill_transport_ws as _;

use crate::{
    case::{PING_LEN, per_batch},
    rivals::{ENDS, LAST, MORE, PAUSE},
};

pub(crate) fn registry() -> Outcome<Registry> {
    let credentials = SecretKey::generate().credentials();
    Ok(Registry::linked()?.with_credentials(credentials.into()))
}

/// Sends messages of `size` bytes, which `push` appends to the batch one by one.
pub(crate) async fn send(
    conn: AnyConn,
    size: usize,
    span: Duration,
    mut push: impl FnMut(&mut Batch),
) -> Outcome<Measurement> {
    let Conn { info, mut writer, reader: _reader } = conn;
    let (meter, mut batch, mut count) = (Meter::start(), Batch::default(), 0);
    while meter.elapsed() < span {
        (0..per_batch(size)).for_each(|_| push(&mut batch));
        writer.send(&mut batch).await?;
        count += per_batch(size) as u64;
    }
    let measurement = meter.stop(count);
    end(writer, info.caps.end).await?;
    Ok(measurement)
}

/// Counts the messages that are valid until the end, or until an empty message where the transport
/// has no end.
pub(crate) async fn receive(
    conn: AnyConn,
    is_valid: impl FnMut(&[u8]) -> bool,
) -> Outcome<Measurement> {
    let Conn { info, mut reader, writer } = conn;
    let measurement = count(&mut reader, is_valid).await?;
    end(writer, info.caps.end).await?;
    Ok(measurement)
}

async fn count(
    reader: &mut AnyReader,
    mut is_valid: impl FnMut(&[u8]) -> bool,
) -> Outcome<Measurement> {
    let (mut received, meter, mut count) = (ReceivedBatch::default(), Meter::start(), 0);
    loop {
        let (result, mut is_last) = (reader.recv_batch(&mut received).await, false);
        for message in &received {
            is_last = message.is_empty();
            count += u64::from(!is_last && is_valid(&message));
        }
        received.clear();
        match result {
            Ok(()) if is_last => return Ok(meter.stop(count)),
            Ok(()) => (),
            Err(Error::Closed) => return Ok(meter.stop(count)),
            Err(error) => return Err(error.into()),
        }
    }
}

pub(crate) async fn ping(mut conn: AnyConn, span: Duration) -> Outcome<Measurement> {
    let (mut batch, mut received) = (Batch::default(), Vec::new());
    let (meter, mut count) = (Meter::start(), 0);
    while meter.elapsed() < span {
        batch.push(vec![MORE; PING_LEN]);
        conn.writer.send(&mut batch).await?;
        conn.reader.recv(&mut received).await?;
        received.clear();
        count += 1;
    }
    let measurement = meter.stop(count);
    end(conn.writer, conn.info.caps.end).await?;
    Ok(measurement)
}

pub(crate) async fn echo(conn: AnyConn) -> Outcome<Measurement> {
    let (Conn { info, mut reader, mut writer }, mut batch) = (conn, Batch::default());
    let (mut received, meter, mut count) = (Vec::new(), Meter::start(), 0);
    loop {
        match reader.recv(&mut received).await {
            Ok(()) if received[0].is_empty() => break,
            Ok(()) => batch.extend(received.drain(..).map(|it| Bytes::copy_from_slice(&it))),
            Err(Error::Closed) => break,
            Err(error) => return Err(error.into()),
        }
        writer.send(&mut batch).await?;
        count += 1;
    }
    let measurement = meter.stop(count);
    end(writer, info.caps.end).await?;
    Ok(measurement)
}

/// Sends the first message of a conn, so that the listener accepts it.
pub(crate) async fn send_first(conn: &mut AnyConn) -> Outcome {
    Ok(conn.writer.send(&mut [Bytes::from_static(&[MORE; PING_LEN])].into_iter().collect()).await?)
}

/// Opens conns for `span`, `concurrency` at a time.
pub(crate) async fn connect(
    registry: &Registry,
    to: &Target,
    span: Duration,
    concurrency: usize,
) -> Outcome<Measurement> {
    // Each registry is a node of its own, because the conns of one node can share a connection.
    let others = (1..concurrency).map(|_| self::registry()).collect::<Outcome<Vec<_>>>()?;
    let meter = Meter::start();
    let registries = iter::once(registry).chain(&others);
    let loops = registries.map(|registry| connect_in_turn(registry, to, span, &meter));
    let counts: Vec<u64> = stream::iter(loops).buffer_unordered(concurrency).try_collect().await?;
    Ok(meter.stop(counts.iter().sum()))
}

async fn connect_in_turn(
    registry: &Registry,
    to: &Target,
    span: Duration,
    meter: &Meter,
) -> Outcome<u64> {
    let (mut batch, mut received) = (Batch::default(), Vec::new());
    let (mut count, mut flag) = (0, MORE);
    while flag == MORE {
        flag = if meter.elapsed() < span { MORE } else { LAST };
        let mut conn = registry.dial(to).await?;
        batch.push(vec![flag; PING_LEN]);
        conn.writer.send(&mut batch).await?;
        conn.reader.recv(&mut received).await?;
        conn.writer.close().await?;
        received.clear();
        count += 1;
    }
    Ok(count)
}

/// Replies until each of the `concurrency` clients has sent its last message.
pub(crate) async fn accept(mut listener: AnyListener, concurrency: usize) -> Outcome<Measurement> {
    let (meter, mut count, mut remaining) = (Meter::start(), 0, concurrency);
    let mut replies = FuturesUnordered::new();
    while 0 < remaining {
        tokio::select! {
            conn = listener.accept(), if replies.len() < concurrency => replies.push(reply(conn?)),
            Some(flag) = replies.next() => {
                count += 1;
                remaining -= usize::from(flag? == LAST);
            }
        }
    }
    Ok(meter.stop(count))
}

async fn reply(mut conn: AnyConn) -> Outcome<u8> {
    let mut received = Vec::new();
    conn.reader.recv(&mut received).await?;
    let flag = received[0][0];
    conn.writer.send(&mut received.drain(..).collect()).await?;
    while conn.reader.recv(&mut received).await.is_ok() {}
    end(conn.writer, conn.info.caps.end).await?;
    Ok(flag)
}

/// Ends a conn of any transport. Datagram conns have no end, so empty messages mark it.
async fn end(mut writer: AnyWriter, end: End) -> Outcome {
    if end != End::None {
        return Ok(writer.close().await?);
    }
    let mut batch = Batch::default();
    for _ in 0..ENDS {
        thread::sleep(PAUSE);
        batch.push(Bytes::new());
        writer.send(&mut batch).await?;
    }
    Ok(())
}
