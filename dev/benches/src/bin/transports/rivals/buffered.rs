//! tokio's sockets with one buffer in each direction, as written by hand for speed.

use std::{
    io::{self, IoSlice},
    time::Duration,
};

use rumormill_benches::{
    Outcome,
    meter::{Measurement, Meter},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::{
    case::per_batch,
    own_message::{MessageCheck, MessageSource},
};

/// Sends length-prefixed messages: short ones are made in a buffer, which is written with many of them,
/// and long ones are written from where they were made.
pub(crate) async fn send(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    size: usize,
    span: Duration,
) -> io::Result<Measurement> {
    let (mut source, mut buffer) = (MessageSource::new(size), Vec::with_capacity(BUFFER));
    let (len, meter, mut count) = ((size as u32).to_be_bytes(), Meter::start(), 0);
    while meter.elapsed() < span {
        for _ in 0..per_batch(size) {
            if size <= MAX_COPIED_LEN {
                buffer.extend_from_slice(&len);
                source.append_to(&mut buffer);
            } else {
                source.append_to(&mut buffer);
                write_both(&mut stream, &len, &buffer).await?;
                buffer.clear();
            }
        }
        stream.write_all(&buffer).await?;
        buffer.clear();
        count += per_batch(size) as u64;
    }
    let measurement = meter.stop(count);
    stream.shutdown().await?;
    // The peer ends the stream when it has received everything. How it ends does not matter.
    let _ = stream.read(&mut [0]).await;
    Ok(measurement)
}

/// Writes two slices, with one system call if the socket takes all of them.
async fn write_both(
    stream: &mut (impl AsyncWrite + Unpin),
    first: &[u8],
    second: &[u8],
) -> io::Result<()> {
    let written = stream.write_vectored(&[IoSlice::new(first), IoSlice::new(second)]).await?;
    stream.write_all(first.get(written..).unwrap_or_default()).await?;
    stream.write_all(&second[written.saturating_sub(first.len())..]).await
}

/// Reads into one buffer, and checks each message where it lies.
pub(crate) async fn receive(mut stream: impl AsyncRead + Unpin) -> Outcome<Measurement> {
    let (mut buffer, mut filled, mut check) = (vec![0; BUFFER], 0, MessageCheck::default());
    let (meter, mut count) = (Meter::start(), 0);
    loop {
        match stream.read(&mut buffer[filled..]).await? {
            0 => return Ok(meter.stop(count)),
            read => filled += read,
        }
        let mut rest = &buffer[..filled];
        while let Some((message, behind)) = split(rest) {
            if !check.is_next(message) {
                return Err("a message is not the one that was sent".into());
            }
            count += 1;
            rest = behind;
        }
        let unread = rest.len();
        buffer.copy_within(filled - unread..filled, 0);
        filled = unread;
    }
}

/// Splits off the first message, if it is complete.
fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*len) as usize)
}

/// The size of each buffer, which is also rumormill's. All messages are shorter.
const BUFFER: usize = 128 << 10;
/// The maximum length of a message that is made in a buffer with others.
const MAX_COPIED_LEN: usize = 16 << 10;
