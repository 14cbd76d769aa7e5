//! The loads that all rivals get.

use std::time::Duration;

use bytes::Bytes;
use rumormill_benches::{Outcome, statistics::quantile};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    task::JoinSet,
    time::Instant,
};

/// Returns the calls a second of so many tasks, each of which makes one call after the other.
pub(crate) async fn rate<
    C: Clone + Send + 'static,
    F: Future<Output = Outcome<Bytes>> + Send + 'static,
>(
    time: Duration,
    callers: usize,
    client: &C,
    body: &Bytes,
    call: fn(C, Bytes) -> F,
) -> Outcome<f64> {
    let (start, mut tasks) = (Instant::now(), JoinSet::<Outcome<u32>>::new());
    for _ in 0..callers {
        let (client, body) = (client.clone(), body.clone());
        tasks.spawn(async move {
            let mut count = 0;
            while count == 0 || start.elapsed() < time {
                let reply = call(client.clone(), body.clone()).await?;
                assert_eq!(reply.len(), body.len());
                count += 1;
            }
            Ok(count)
        });
    }
    let count: Outcome<u32> = tasks.join_all().await.into_iter().sum();
    Ok(f64::from(count?) / start.elapsed().as_secs_f64())
}

/// Returns the time in µs within which `share` of the calls of one caller end.
pub(crate) async fn latency<T, F: Future<Output = Outcome<T>>>(
    time: Duration,
    share: f64,
    call: impl Fn() -> F,
) -> Outcome<f64> {
    let (start, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || start.elapsed() < time {
        let before = Instant::now();
        call().await?;
        times.push(before.elapsed().as_secs_f64() * 1e6);
    }
    Ok(quantile(&mut times, share))
}

/// Writes for some time, and returns the MB a second that [`sink`] has read.
pub(crate) async fn write_all(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    time: Duration,
) -> Outcome<f64> {
    let (start, chunk) = (Instant::now(), vec![7; CHUNK]);
    while start.elapsed() < time {
        stream.write_all(&chunk).await?;
    }
    stream.shutdown().await?;
    Ok(stream.read_u64().await? as f64 / 1e6 / start.elapsed().as_secs_f64())
}

/// Reads a stream to its end, and replies with its length.
pub(crate) async fn sink(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Outcome {
    let (mut total, mut chunk) = (0, vec![0; CHUNK]);
    while let len @ 1.. = stream.read(&mut chunk).await? {
        total += len as u64;
    }
    stream.write_u64(total).await?;
    Ok(stream.shutdown().await?)
}

const CHUNK: usize = 64 << 10;
