//! Checks that messages arrive unchanged or not at all.

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_transport_api::{Batch, Delivery, Error, MAX_RECV, Reader, ReceivedBatch, Writer};

use crate::{
    Fixture,
    checks::Applicable,
    pair::{
        Pair, difference, exchange, exchange_last, message, poll_once, recv_count, recv_some, send,
        soon,
    },
};

/// The result of checks that do not apply to datagrams.
pub(super) const NO_STREAM: Applicable =
    Applicable::No("datagrams may get lost and overtake each other");

pub(crate) async fn many_small_messages_stay_apart(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let delivery = dialer.info.caps.delivery;
    let count = if delivery == Delivery::Stream { 10_000 } else { 60 };
    let sent: Vec<Bytes> = (0..count).map(|n| message(n, n as usize % 61)).collect();
    exchange(delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
    exchange(delivery, &mut accepted.writer, &mut dialer.reader, &sent).await;
    Applicable::Yes
}

pub(crate) async fn sizes_from_nothing_to_the_limit(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let caps = dialer.info.caps;
    let max = caps.max_message.min(MAX_ALLOCATED_MESSAGE);
    let lens =
        [0, 1, 2, 3, 4, 5, 8, 127, 128, 1200, 4095, 4096, 4097, 16_384, 16_385, max - 1, max];
    let sent: Vec<Bytes> =
        lens.iter().zip(1..).map(|(len, n)| message(n, (*len).min(max))).collect();
    exchange(caps.delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
    Applicable::Yes
}

pub(crate) async fn empty_messages_hold_up_nothing(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let delivery = dialer.info.caps.delivery;
    let mut sent = vec![Bytes::new(); 100];
    sent.push(Bytes::from("behind the empty ones"));
    exchange(delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
    exchange(delivery, &mut accepted.writer, &mut dialer.reader, &sent).await;
    Applicable::Yes
}

pub(crate) async fn too_large_ends_nothing(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let caps = dialer.info.caps;
    if MAX_ALLOCATED_MESSAGE <= caps.max_message {
        return Applicable::No("its limit is beyond what a test can allocate");
    }
    let too_long = Bytes::from(vec![7; caps.max_message + 1]);
    let mut batch: Batch =
        [Bytes::from("before"), too_long, Bytes::from("after")].into_iter().collect();
    match soon("refusing", dialer.writer.send(&mut batch)).await {
        Err(Error::TooLarge { len, max }) => {
            assert_eq!((len, max), (caps.max_message + 1, caps.max_message))
        }
        other => panic!("a message beyond the limit gave {other:?} instead of TooLarge"),
    }
    assert_eq!(batch.len(), 3, "the refused batch was touched");
    let sent = [Bytes::from("afterwards")];
    exchange(caps.delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
    Applicable::Yes
}

pub(crate) async fn messages_may_have_parts(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let delivery = dialer.info.caps.delivery;
    let max_len = dialer.info.caps.max_message.min(50_000);
    let mut sent: Vec<Bytes> = Vec::new();
    for lens in [&[][..], &[0], &[0, 0], &[3, 5], &[0, 9, 0, 1], &[4, max_len - 8, 4]] {
        let parts: Vec<Bytes> = lens.iter().zip(1..).map(|(len, n)| message(n, *len)).collect();
        sent.push(parts.concat().into());
        let mut batch = Batch::default();
        batch.push_parts(parts);
        soon("sending parts", dialer.writer.send(&mut batch)).await.expect("sending parts");
        match delivery {
            Delivery::Stream => {
                let arrived = recv_count(&mut accepted.reader, 1).await;
                let whole = &sent[sent.len() - 1..];
                assert!(arrived == whole, "parts {lens:?}: {}", difference(&arrived, whole));
            }
            // If the message was lost, it is sent again in one part. Copies of earlier ones may
            // still arrive.
            Delivery::Datagram => {
                exchange_last(delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
            }
        }
    }
    Applicable::Yes
}

pub(crate) async fn messages_may_be_copied(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let caps = dialer.info.caps;
    let max = caps.max_message.min(MAX_ALLOCATED_MESSAGE);
    let lens = [0, 1, 100, 0, 1200, 16_384, 16_385, max].map(|len| len.min(max));
    for copied in [Copied::All, Copied::EverySecond] {
        let mut sent: Vec<Bytes> = lens.iter().zip(1..).map(|(len, n)| message(n, *len)).collect();
        let mut batch = copied.batch(&sent);
        let sending = dialer.writer.send(&mut batch);
        match caps.delivery {
            Delivery::Stream => {
                let receiving = recv_count(&mut accepted.reader, sent.len());
                let (result, arrived) = tokio::join!(soon("sending copies", sending), receiving);
                result.expect("sending copies");
                assert!(arrived == sent, "{}", difference(&arrived, &sent));
            }
            // Copies that were lost cannot be told from those that were not sent, but none may be
            // altered.
            Delivery::Datagram => {
                soon("sending copies", sending).await.expect("sending copies");
                sent.push("the last".into());
                exchange_last(caps.delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
            }
        }
    }
    Applicable::Yes
}

/// Which messages of a batch are copied into it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Copied {
    All,
    EverySecond,
}

impl Copied {
    fn batch(self, messages: &[Bytes]) -> Batch {
        let mut batch = Batch::default();
        for (at, message) in messages.iter().enumerate() {
            if self == Self::All || at % 2 == 1 {
                batch.push_slice(message);
            } else {
                batch.push(message.clone());
            }
        }
        batch
    }
}

pub(crate) async fn recv_and_recv_batch_agree(fixture: Fixture) -> Applicable {
    if !fixture.is_stream() {
        return NO_STREAM;
    }
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let max_len = dialer.info.caps.max_message.min(20_000);
    let sent: Vec<Bytes> =
        (0..3_000).map(|n| message(n, [0, 10, max_len, 100][n as usize % 4])).collect();
    let sending = async {
        for chunk in sent.chunks(50) {
            send(&mut dialer.writer, chunk.iter().cloned()).await;
        }
    };
    let receiving = async {
        let mut arrived = Vec::new();
        let mut batch = ReceivedBatch::default();
        for turn in 0_u64.. {
            let received = match turn % 4 {
                0 => accepted.reader.recv(&mut arrived).await,
                1 | 2 => accepted.reader.recv_batch(&mut batch).await,
                _ => poll_once(accepted.reader.recv_batch(&mut batch)).await.unwrap_or(Ok(())),
            };
            received.expect("receiving");
            arrived.extend(batch.iter().map(|message| message.to_bytes()));
            batch.clear();
            if sent.len() <= arrived.len() {
                break;
            }
        }
        arrived
    };
    let ((), arrived) =
        soon("receiving in two ways", async { tokio::join!(sending, receiving) }).await;
    assert!(arrived == sent, "{}", difference(&arrived, &sent));
    Applicable::Yes
}

pub(crate) async fn order_is_kept(fixture: Fixture) -> Applicable {
    if !fixture.is_stream() {
        return NO_STREAM;
    }
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let mut rng = StdRng::seed_from_u64(1);
    let sent: Vec<Bytes> = (0..10_000).map(|n| message(n, rng.random_range(8..2000))).collect();
    let sending = async {
        let mut rest = &sent[..];
        while !rest.is_empty() {
            let (now, later) = rest.split_at(rng.random_range(1..200).min(rest.len()));
            send(&mut dialer.writer, now.iter().cloned()).await;
            rest = later;
        }
    };
    let ((), arrived) = tokio::join!(sending, recv_count(&mut accepted.reader, sent.len()));
    assert!(arrived == sent, "{}", difference(&arrived, &sent));
    Applicable::Yes
}

pub(crate) async fn batches_exceed_the_carriers_buffers(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let caps = dialer.info.caps;
    let (count, len) = match caps.delivery {
        Delivery::Stream => (96, caps.max_message.min(256 << 10)),
        Delivery::Datagram => (400, caps.packet.min(1000)),
    };
    let sent: Vec<Bytes> = (0..count).map(|n| message(n, len)).collect();
    match caps.delivery {
        Delivery::Stream => {
            exchange(caps.delivery, &mut dialer.writer, &mut accepted.reader, &sent).await
        }
        // Most of the batch may get lost, but the conn must stay usable.
        Delivery::Datagram => {
            send(&mut dialer.writer, sent.iter().cloned()).await;
            let mut expected = sent;
            expected.push("the last".into());
            exchange_last(caps.delivery, &mut dialer.writer, &mut accepted.reader, &expected).await;
        }
    }
    Applicable::Yes
}

pub(crate) async fn recv_is_bounded(fixture: Fixture) -> Applicable {
    if !fixture.is_stream() {
        return NO_STREAM;
    }
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let sent = vec![Bytes::from_static(b"x"); 5 * MAX_RECV];
    let receiving = async {
        let mut count = 0;
        while count < sent.len() {
            let arrived = recv_some(&mut accepted.reader).await.len();
            let mut batch = ReceivedBatch::default();
            if count + arrived < sent.len() {
                let received = soon("receiving", accepted.reader.recv_batch(&mut batch)).await;
                received.expect("receiving");
            }
            let most = arrived.max(batch.len());
            assert!(most <= MAX_RECV, "one call brought {most} messages, more than {MAX_RECV}");
            count += arrived + batch.len();
        }
    };
    tokio::join!(send(&mut dialer.writer, sent.iter().cloned()), receiving);
    Applicable::Yes
}

pub(crate) async fn send_flushes(fixture: Fixture) -> Applicable {
    let Pair { mut dialer, mut accepted, listener: _listener } = fixture.pair().await;
    let delivery = dialer.info.caps.delivery;
    let long = dialer.info.caps.max_message.min(20_011);
    let all: Vec<Bytes> = [1, 777, long].map(|len| message(1, len)).into();
    for count in 1..=all.len() {
        // No further message follows that could flush this one.
        exchange_last(delivery, &mut dialer.writer, &mut accepted.reader, &all[..count]).await;
    }
    let mut none = Vec::new();
    let more = poll_once(accepted.reader.recv(&mut none)).await;
    assert!(more.is_none() || !fixture.is_stream(), "something arrived that was not sent");
    Applicable::Yes
}

/// The maximum length of a message that a check allocates.
pub(crate) const MAX_ALLOCATED_MESSAGE: usize = 64 << 20;
