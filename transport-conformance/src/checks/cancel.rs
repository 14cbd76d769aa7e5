//! Checks that dropped futures lose, repeat and reorder nothing.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::{
    AnyConn, AnyReader, AnyWriter, Batch, End, Error, Listener, Reader, Result, Target, Transport,
    Writer,
};
use tokio::task::yield_now;

use super::{listening::listen_again, messages::NO_STREAM};
use crate::{
    Fixture,
    checks::Applicable,
    pair::{HELLO, Pair, difference, message, pause, poll_once, recv_some, send, soon, until},
    process,
};

pub(crate) async fn dropped_sends_lose_nothing(fixture: Fixture) -> Applicable {
    if !fixture.is_stream() {
        return NO_STREAM;
    }
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let mut sent = Vec::new();
    let mut arrived = Vec::new();
    let mut drops = 0;
    let small = 100;
    let large = dialer.info.caps.max_message.min(50_000);
    let sending = async {
        while drops < MIN_DROPS && sent.len() < MAX_MESSAGES {
            let next = sent.len() as u64;
            let chunk =
                (next..next + 5).map(|n| message(n, if n % 3 == 0 { small } else { large }));
            let chunk: Vec<Bytes> = chunk.collect();
            sent.extend(chunk.iter().cloned());
            drops +=
                send_in_pieces(&mut dialer.writer, &mut accepted.reader, chunk, &mut arrived).await;
        }
        while arrived.len() < sent.len() {
            arrived.extend(recv_some(&mut accepted.reader).await);
        }
    };
    soon("sending in pieces", sending).await;
    assert!(arrived == sent, "{}", difference(&arrived, &sent));
    Applicable::Yes
}

/// Sends one batch with futures that are polled once and dropped. Receives from time to time, so
/// that the writer can continue.
async fn send_in_pieces(
    writer: &mut AnyWriter,
    reader: &mut AnyReader,
    messages: Vec<Bytes>,
    arrived: &mut Vec<Bytes>,
) -> usize {
    let (mut batch, mut drops): (Batch, _) = (messages.into_iter().collect(), 0);
    loop {
        if let Some(sent) = poll_once(writer.send(&mut batch)).await {
            sent.expect("sending");
            return drops;
        }
        drops += 1;
        assert!(batch.is_empty(), "a dropped send left its messages in the batch");
        // Without this, tokio's cooperative budget runs out and nothing is ever ready.
        yield_now().await;
        if drops % 3 == 0 {
            poll_recv(reader, arrived).await;
        }
    }
}

/// Polls `recv` once and drops it. Lets time pass if nothing is ready.
async fn poll_recv(reader: &mut AnyReader, arrived: &mut Vec<Bytes>) -> Option<Result<()>> {
    let received = poll_once(reader.recv(arrived)).await;
    if received.is_none() {
        pause(Duration::from_micros(50)).await;
    }
    received
}

pub(crate) async fn dropped_recvs_lose_nothing(fixture: Fixture) -> Applicable {
    if !fixture.is_stream() {
        return NO_STREAM;
    }
    let Pair { dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let max_len = dialer.info.caps.max_message.min(30_000);
    let sent: Vec<Bytes> =
        (0..3_000).map(|n| message(n, [9, 100, max_len][n as usize % 3])).collect();
    let mut writer = dialer.writer;
    let list = sent.clone();
    let sending = tokio::spawn(async move {
        for chunk in list.chunks(2) {
            send(&mut writer, chunk.iter().cloned()).await;
            yield_now().await;
        }
        writer
    });
    let mut arrived = Vec::new();
    let mut drops = 0_u64;
    let receiving = async {
        while arrived.len() < sent.len() {
            match poll_once(accepted.reader.recv(&mut arrived)).await {
                Some(received) => received.expect("receiving"),
                None => drops += 1,
            }
            match drops % 64 {
                0 => pause(Duration::from_micros(50)).await,
                _ => yield_now().await,
            }
        }
    };
    soon("receiving in pieces", receiving).await;
    soon("the sender", sending).await.expect("the sender");
    assert!(arrived == sent, "{}", difference(&arrived, &sent));
    Applicable::Yes
}

pub(crate) async fn dropped_closes_lose_nothing(fixture: Fixture) -> Applicable {
    if !fixture.is_stream() {
        return NO_STREAM;
    }
    if fixture.caps().end == End::None {
        return Applicable::No("the carrier does not tell the end of a conn");
    }
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let len = dialer.info.caps.max_message.min(60_000);
    let sent: Vec<Bytes> = (0..400).map(|n| message(n, len)).collect();
    let mut batch: Batch = sent.iter().cloned().collect();
    let started = poll_once(dialer.writer.send(&mut batch)).await;
    assert!(started.is_none_or(|sent| sent.is_ok()), "sending failed");
    let mut arrived = Vec::new();
    let closing = async {
        loop {
            if let Some(closed) = poll_once(dialer.writer.close()).await {
                return closed.expect("closing");
            }
            let mut late: Batch = ["late"].into_iter().collect();
            let sent = soon("sending on a closing writer", dialer.writer.send(&mut late)).await;
            assert!(matches!(sent, Err(Error::Closed)), "send during close gave {sent:?}");
            assert_eq!(late.len(), 1, "a closing writer took a message");
            yield_now().await;
            // The end may arrive before its ack has reached the writer.
            let received = poll_recv(&mut accepted.reader, &mut arrived).await;
            let is_well = matches!(received, None | Some(Ok(()) | Err(Error::Closed)));
            assert!(is_well, "receiving before the close is done: {received:?}");
        }
    };
    soon("closing in pieces", closing).await;
    let (rest, end) = crate::pair::recv_to_end(&mut accepted.reader).await;
    arrived.extend(rest);
    assert!(arrived == sent, "{}", difference(&arrived, &sent));
    assert!(matches!(end, Error::Closed), "the close was read as {end:?}");
    Applicable::Yes
}

pub(crate) async fn dropped_accepts_lose_no_conn(fixture: Fixture) -> Applicable {
    let mut listener = fixture.listen().await;
    let mut dials = fixture.spawn_dials(DIALERS, &listener.addr().clone());
    let mut dialers = Vec::new();
    let mut accepted = Vec::<AnyConn>::new();
    let accepting = async {
        while accepted.len() < DIALERS {
            match poll_once(listener.accept()).await {
                Some(conn) => accepted.push(conn.expect("accepting")),
                None => pause(Duration::from_millis(1)).await,
            }
            while let Some(dialer) = dials.try_join_next() {
                dialers.push(dialer.expect("a dialer ends well"));
            }
            if !fixture.is_stream() {
                resend_hello(&mut dialers, &accepted).await;
            }
        }
    };
    soon("accepting in pieces", accepting).await;
    Applicable::Yes
}

/// Sends [`HELLO`] again from dialers that have not been accepted, since it may have been lost.
async fn resend_hello(dialers: &mut [AnyConn], accepted: &[AnyConn]) {
    let arrived = |addr| accepted.iter().any(|conn| conn.info.remote == addr);
    for dialer in dialers {
        if !arrived(dialer.info.local.clone()) {
            send(&mut dialer.writer, [HELLO]).await;
        }
    }
}

pub(crate) async fn dropped_dials_and_listens_leave_nothing(fixture: Fixture) -> Applicable {
    let mut listener = fixture.listen().await;
    let target = Target::new(listener.addr().clone());
    // The first dial may open resources that all dials share.
    drop(fixture.connect(&mut listener).await);
    let before = process::descriptors();
    let tasks = alive_tasks();
    for _ in 0..200 {
        let _ = poll_once(fixture.dialling().dial(&target)).await;
        let _ = poll_once(fixture.transport.listen(&fixture.listen)).await;
    }
    // Dialled conns wait at the listener, and are closed when it is dropped.
    let addr = listener.addr().clone();
    drop(listener);
    until("dropped dials and listens to close what they opened", || {
        alive_tasks() <= tasks && process::descriptors() <= before
    })
    .await;
    listen_again(&fixture, &addr).await;
    Applicable::Yes
}

fn alive_tasks() -> usize {
    tokio::runtime::Handle::current().metrics().num_alive_tasks()
}

/// The minimum number of dropped futures.
const MIN_DROPS: usize = 3_000;
/// The maximum number of messages. It ends the check on transports where a writer never waits,
/// which other checks detect.
const MAX_MESSAGES: usize = 2_000;
const DIALERS: usize = 50;
