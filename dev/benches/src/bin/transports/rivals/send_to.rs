//! rumormill's endpoint as the README uses it: default settings, and `send_to` and `recv` for each message.

use std::{fmt::Display, time::Duration};

use bytes::Bytes;
use rumormill_benches::{
    Outcome,
    meter::{Measurement, Meter},
};
use rumormill_endpoint::{AddressedInbox, AddressedMessage, Admission, Endpoint};
use rumormill_transport_api::Addr;
use tokio::time::timeout;

use crate::{case::per_batch, own_message::MessageSource};

/// Counts the messages between two empty ones, and replies to those two.
pub(crate) async fn receive(at: &Addr, ready: impl Fn(&dyn Display)) -> Outcome<Measurement> {
    let (endpoint, inbox) = Endpoint::builder(CLUSTER, Admission::Open).listen(at).start().await?;
    ready(&endpoint.addresses()[0]);
    tokio::spawn(receive_in_task(endpoint, inbox)).await?
}

/// Sends as fast as the connection carries.
pub(crate) async fn send(to: &Addr, size: usize, span: Duration) -> Outcome<Measurement> {
    let (endpoint, mut inbox) = Endpoint::builder(CLUSTER, Admission::Open).start().await?;
    let mut source = MessageSource::new(size);
    round_trip(&endpoint, &mut inbox, to).await?;
    let meter = Meter::start();
    let mut count = 0;
    while meter.elapsed() < span {
        // The other rivals read the clock once for each batch.
        for _ in 0..per_batch(size) {
            endpoint.wait_for_room(to).await;
            endpoint.send_to(to, source.next())?;
            count += 1;
        }
    }
    round_trip(&endpoint, &mut inbox, to).await?;
    let measurement = meter.stop(count);
    endpoint.close(CLOSE_TIMEOUT).await;
    Ok(measurement)
}

async fn receive_in_task(endpoint: Endpoint, mut inbox: AddressedInbox) -> Outcome<Measurement> {
    let sender = inbox.recv().await.ok_or(CLOSED)?.reply_to;
    endpoint.send_to(&sender, Bytes::new())?;
    let meter = Meter::start();
    let mut count = 0;
    loop {
        let AddressedMessage { bytes, .. } = inbox.recv().await.ok_or(CLOSED)?;
        if bytes.is_empty() {
            break;
        }
        // A full inbox drops messages, so their numbers may have gaps.
        if bytes.first_chunk::<8>() != bytes.last_chunk() {
            return Err("a message is damaged".into());
        }
        count += 1;
    }
    let measurement = meter.stop(count);
    endpoint.send_to(&sender, Bytes::new())?;
    endpoint.close(CLOSE_TIMEOUT).await;
    Ok(measurement)
}

/// Sends an empty message behind all others, and waits for its reply.
async fn round_trip(endpoint: &Endpoint, inbox: &mut AddressedInbox, to: &Addr) -> Outcome {
    endpoint.wait_for_room(to).await;
    endpoint.send_to(to, Bytes::new())?;
    timeout(REPLY_TIMEOUT, inbox.recv()).await?.ok_or(CLOSED)?;
    Ok(())
}

const CLUSTER: &str = "benches";
const CLOSED: &str = "the endpoint was closed";
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
