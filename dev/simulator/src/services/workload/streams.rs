//! Opens and serves streams.
//!
//! Both ends write the number of their flow and its bytes, and read those of the other end. Some of them
//! pause, and some drop the stream midway.

use std::{io, time::Duration};

use bytes::Buf;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{Protocol, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};

use crate::{
    nodes::NodeIndex,
    services::{
        history::{Flow, Read},
        random::{fork, millis, pattern, pause, scaled},
        recorder::{Recorder, Run},
        workload::Workload,
    },
};

pub(crate) fn protocols(recorder: &Recorder, seed: u64) -> impl Iterator<Item = Protocol> {
    (0..PROTOCOLS).map(move |protocol| {
        Protocol::streams(&name(protocol), recorder.clone(), move |recorder: Recorder, stream| {
            // A stream has the same length on slow and on quick links, whose bytes are compared.
            let rng = StdRng::seed_from_u64(seed ^ recorder.count_accept(stream.peer(), protocol));
            async move { _ = exchange(&recorder, stream, rng).await }
        })
    })
}

pub(super) fn open(workload: &Workload, to: NodeIndex, mut rng: StdRng) {
    let recorder = workload.recorder.clone();
    let protocol = rng.random_range(0..PROTOCOLS);
    let number = workload.record_open(to, protocol);
    let protocols = workload.protocols.clone();
    tokio::spawn(async move {
        let run = &recorder.run;
        let timeout = if run.is_calm() { CALM_TIMEOUT } else { millis(&mut rng, 300, 30_000) };
        match protocols.open(run.id(to), &name(protocol)).timeout(timeout).await {
            Ok(stream) => {
                let is_complete = exchange(&recorder, stream, rng).await;
                run.history().opens[number].is_complete = is_complete;
            }
            Err(error) => run.history().opens[number].error = Some(error.kind()),
        }
        run.history().opens[number].ended_at = Some(run.now());
    });
}

/// Writes and reads. Returns whether both directions have reached their ends.
async fn exchange(recorder: &Recorder, stream: Stream, mut rng: StdRng) -> bool {
    let is_long = rng.random_bool(0.05);
    let len =
        if is_long { rng.random_range(0..1_000_000) } else { scaled(&mut rng, 1, 100_000) - 1 };
    let is_cut = !recorder.run.is_calm() && rng.random_bool(0.08);
    let cut_at = is_cut.then(|| rng.random_range(0..=len as usize));
    let (reader, writer) = split(stream);
    let reader_rng = fork(&mut rng);
    let writing = async {
        let written = write(&recorder.run, writer, len as usize, cut_at, rng).await;
        // The error drops the reader, and with it the stream.
        if is_cut { Err(()) } else { Ok(written.is_ok()) }
    };
    let reading = async { Ok(read(recorder, reader, reader_rng).await) };
    tokio::try_join!(biased; writing, reading) == Ok((true, true))
}

async fn write(
    run: &Run,
    mut writer: WriteHalf<Stream>,
    len: usize,
    cut_at: Option<usize>,
    mut rng: StdRng,
) -> io::Result<()> {
    let number = run.history().flows.len();
    run.history().flows.push(Flow { len, ..Flow::default() });
    writer.write_u64(number as u64).await?;
    let is_slow = rng.random_bool(0.4);
    let max_pause_ms = if run.is_calm() { 500 } else { 2000 };
    let bytes = pattern(number as u64, cut_at.unwrap_or(len));
    for chunk in bytes.chunks(len / rng.random_range(1..=8) + 1) {
        writer.write_all(chunk).await?;
        if is_slow {
            pause(millis(&mut rng, 1, max_pause_ms)).await;
        }
    }
    if cut_at.is_none() {
        run.history().flows[number].has_begun_shutdown = true;
        writer.shutdown().await?;
        run.history().flows[number].is_shut_down = true;
    }
    Ok(())
}

/// Returns whether it has reached the end.
async fn read(recorder: &Recorder, mut reader: ReadHalf<Stream>, mut rng: StdRng) -> bool {
    let is_slow = rng.random_bool(0.15);
    let mut all = Vec::new();
    let error = loop {
        all.reserve(64 << 10);
        match reader.read_buf(&mut all).await {
            Ok(0) => break None,
            Ok(_) if is_slow => pause(millis(&mut rng, 1, 200)).await,
            Ok(_) => (),
            Err(error) => break Some(error.kind()),
        }
    };
    let mut bytes = &all[..];
    let flow = bytes.try_get_u64().ok();
    let read = Read {
        reader: recorder.process,
        at: recorder.run.now(),
        flow: flow.map(|flow| flow as usize),
        len: bytes.len(),
        is_garbled: flow.is_some_and(|flow| bytes != pattern(flow, bytes.len())),
        error,
    };
    recorder.run.history().reads.push(read);
    error.is_none()
}

fn name(protocol: u8) -> String {
    format!("stream/{protocol}")
}

/// So many that the opens of one lane are few, and a handler too many stands out.
const PROTOCOLS: u8 = 16;
const CALM_TIMEOUT: Duration = Duration::from_secs(10);
