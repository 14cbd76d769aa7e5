//! Checks of concurrent conns, of both directions at once, and of backpressure.

use std::{future::ready, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{AnyReader, AnyWriter, Batch, Delivery, Limits, Writer, serve};
use tokio::{sync::Semaphore, task::JoinSet, time::timeout};

use crate::{
    Fixture,
    checks::Applicable,
    pair::{Pair, difference, exchange, message, recv_count, send, soon},
    process,
};

pub(crate) async fn each_half_lives_in_its_own_task(fixture: Fixture) -> Applicable {
    let Pair { dialer, accepted, listener: _listener } = fixture.pair().await;
    let delivery = dialer.info.caps.delivery;
    if delivery == Delivery::Datagram {
        // Lost messages are sent again, which takes both halves: one task for each direction.
        let forward = tokio::spawn(one_way(delivery, dialer.writer, accepted.reader));
        let back = tokio::spawn(one_way(delivery, accepted.writer, dialer.reader));
        soon("both directions", forward).await.expect("one direction");
        soon("both directions", back).await.expect("the other direction");
        return Applicable::Yes;
    }
    let mut tasks = JoinSet::new();
    tasks.spawn(sender(dialer.writer));
    tasks.spawn(sender(accepted.writer));
    tasks.spawn(receiver(dialer.reader));
    tasks.spawn(receiver(accepted.reader));
    soon("full duplex", tasks.join_all()).await;
    Applicable::Yes
}

async fn one_way(delivery: Delivery, mut writer: AnyWriter, mut reader: AnyReader) {
    let sent: Vec<Bytes> = (0..50).map(|n| message(n, 500)).collect();
    exchange(delivery, &mut writer, &mut reader, &sent).await;
}

fn large_messages() -> Vec<Bytes> {
    (0..400).map(|n| message(n, 20_000)).collect()
}

/// Returns the writer, because dropping it here might cut off messages in flight.
async fn sender(mut writer: AnyWriter) -> Option<AnyWriter> {
    for chunk in large_messages().chunks(7) {
        send(&mut writer, chunk.iter().cloned()).await;
    }
    Some(writer)
}

async fn receiver(mut reader: AnyReader) -> Option<AnyWriter> {
    let sent = large_messages();
    let arrived = recv_count(&mut reader, sent.len()).await;
    assert!(arrived == sent, "{}", difference(&arrived, &sent));
    None
}

pub(crate) async fn stopped_readers_stop_writers(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let caps = dialer.info.caps;
    if caps.delivery == Delivery::Datagram {
        let many: Vec<Bytes> = (0..2_000).map(|n| message(n, 1000.min(caps.packet))).collect();
        send(&mut dialer.writer, many.iter().cloned()).await;
        return Applicable::Yes;
    }
    let len = caps.max_message.min(64 << 10);
    let mut sent = 0;
    let mut stalled = Batch::default();
    while sent * len < MAX_IN_FLIGHT_BYTES {
        stalled = [incompressible_message(sent as u64, len)].into_iter().collect();
        sent += 1;
        match timeout(STALL_TIMEOUT, dialer.writer.send(&mut stalled)).await {
            Ok(accepted) => accepted.expect("sending"),
            Err(_) => break,
        }
    }
    assert!(
        sent * len < MAX_IN_FLIGHT_BYTES,
        "no reader was there, and {MAX_IN_FLIGHT_BYTES} bytes were accepted"
    );
    assert!(stalled.is_empty(), "a stalled send left its message in the batch");
    let resume = send(&mut dialer.writer, None::<Bytes>);
    let ((), arrived) = tokio::join!(resume, recv_count(&mut accepted.reader, sent));
    let expected: Vec<Bytes> = (0..sent as u64).map(|n| incompressible_message(n, len)).collect();
    assert!(arrived == expected, "{}", difference(&arrived, &expected));
    Applicable::Yes
}

/// Creates a message that takes its whole length in the buffers of a transport that compresses, even if that
/// remembers earlier messages.
fn incompressible_message(number: u64, len: usize) -> Bytes {
    // SplitMix64. In an unoptimised build, the generators of `rand` take many seconds for all these bytes.
    let mut message = vec![0; len.next_multiple_of(8)];
    for (word, index) in message.as_chunks_mut().0.iter_mut().zip(number << 32..) {
        let mut bits = (index + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        *word = (bits ^ (bits >> 31)).to_le_bytes();
    }
    message.truncate(len);
    message.into()
}

pub(crate) async fn a_thousand_conns_echo(mut fixture: Fixture) -> Applicable {
    if process::raise_descriptors() < process::FOR_A_THOUSAND_CONNS {
        return Applicable::No("this system does not allow enough descriptors");
    }
    if let Some(transport) = fixture.under_load.take() {
        *fixture.dial_from.as_mut().unwrap_or(&mut fixture.transport) = transport;
    }
    let limits = Limits { max_conns: 2 * CONNS, ..Limits::default() };
    let server = serve(fixture.listen().await, limits, |_, message| ready(Some(message)));
    let mut clients = JoinSet::new();
    for number in 0..CONNS as u64 {
        let dialer = fixture.dialer();
        let to = server.addr().clone();
        clients.spawn(async move { (number, dialer.dial(&to).await) });
    }
    let conns = join_all("the next of a thousand dials", clients).await;
    let mut echoes = JoinSet::new();
    let datagram_permits = Arc::new(Semaphore::new(MAX_DATAGRAM_EXCHANGES));
    for (number, mut conn) in conns {
        let permits = datagram_permits.clone();
        echoes.spawn(async move {
            let delivery = conn.info.caps.delivery;
            let _permit = match delivery {
                Delivery::Datagram => permits.acquire().await.ok(),
                Delivery::Stream => None,
            };
            let sent: Vec<Bytes> = (0..3).map(|n| message(3 * number + n, 100)).collect();
            exchange(delivery, &mut conn.writer, &mut conn.reader, &sent).await;
            conn
        });
    }
    let conns = join_all("the next of a thousand echoes", echoes).await;
    assert_eq!(conns.len(), CONNS);
    Applicable::Yes
}

/// Waits for all tasks. The deadline follows their progress, since a busy machine is slow for all of them.
async fn join_all<T: 'static>(what: &str, mut tasks: JoinSet<T>) -> Vec<T> {
    let mut results = Vec::new();
    let late = |_| panic!("{what} took longer than {PROGRESS_TIMEOUT:?}");
    while let Some(joined) = timeout(PROGRESS_TIMEOUT, tasks.join_next()).await.unwrap_or_else(late)
    {
        results.push(joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())));
    }
    results
}

const CONNS: usize = 1000;
/// Tasks that start together advance together, so the first one ends late.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(if cfg!(windows) { 120 } else { 60 });
/// How many conns exchange datagrams at once. Datagrams have no flow control: more of them overflow the
/// listener's socket, and on a busy machine their copies then crowd out the echoes.
const MAX_DATAGRAM_EXCHANGES: usize = 64;
/// More bytes than any transport should accept while the peer does not read.
const MAX_IN_FLIGHT_BYTES: usize = 256 << 20;
/// The time after which a `send` counts as waiting for the reader.
const STALL_TIMEOUT: Duration = Duration::from_millis(250);
