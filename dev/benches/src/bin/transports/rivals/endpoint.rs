//! rumormill's endpoint, which encrypts or signs its messages.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::select_ok;
use rumormill_benches::{
    Outcome,
    meter::{Measurement, Meter},
};
use rumormill_endpoint::{
    Admission, Class, Config, Endpoint, Inboxes, PeerSender, QueueLimits, SendError, Signing,
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Batch, NodeId};
use tokio::{task::yield_now, time::sleep};

use crate::{
    case::{Case, PING_LEN, Payloads, Rival, per_batch},
    own_message::{MessageCheck, MessageSource},
    rivals::{ENDS, MORE, PAUSE},
};

/// Starts an endpoint with the configuration of `rival`.
pub(crate) fn start(rival: Rival) -> Outcome<(Endpoint, Inboxes)> {
    let key = SecretKey::generate();
    let registry = Registry::linked()?.with_credentials(key.credentials().into());
    let mut config = Config::new("benches", Admission::Open);
    let messages = if rival == Rival::Single { 1 } else { QUEUE };
    config.outbox = QueueLimits { messages, ..config.outbox };
    if rival != Rival::Endpoint {
        config.signing = Signing::Always;
    }
    Ok(Endpoint::start(Arc::new(registry), key, config)?)
}

/// Counts messages from the first one on, until an empty request marks the end.
pub(crate) async fn receive(
    endpoint: Endpoint,
    inboxes: Inboxes,
    payloads: Payloads,
) -> Outcome<Measurement> {
    tokio::spawn(receive_in_task(endpoint, inboxes, payloads)).await?
}

async fn receive_in_task(
    endpoint: Endpoint,
    mut inboxes: Inboxes,
    payloads: Payloads,
) -> Outcome<Measurement> {
    let (mut batch, mut count) = (inboxes.bulk.recv_batch().await.ok_or(CLOSED)?, 0);
    let mut check = MessageCheck::default();
    let meter = Meter::start();
    loop {
        let mut has_requests = false;
        for message in batch.iter() {
            if message.is_request() {
                has_requests = true;
            } else if payloads == Payloads::Shared || check.is_next(message.bytes) {
                count += 1;
            }
        }
        // Only requests are taken out of the batch.
        for message in has_requests.then_some(batch).into_iter().flatten() {
            if !message.is_request() {
                continue;
            }
            if message.bytes.is_empty() {
                let measurement = meter.stop(count);
                endpoint.reply(&message, Bytes::new())?;
                endpoint.close(REQUEST_TIMEOUT).await;
                return Ok(measurement);
            }
            endpoint.reply(&message, Bytes::copy_from_slice(&message.bytes))?;
            count += 1;
        }
        batch = inboxes.bulk.recv_batch().await.ok_or(CLOSED)?;
    }
}

/// Sends as many messages as the queue accepts. While it is full, the endpoint's tasks run.
pub(crate) async fn send(
    endpoint: Endpoint,
    to: &Addr,
    case: Case,
    span: Duration,
) -> Outcome<Measurement> {
    let (peer, message) = (endpoint.connect(to).await?, Bytes::from(vec![0x5a; case.size()]));
    let mut source = MessageSource::new(case.size());
    let (meter, mut count) = (Meter::start(), 0);
    while meter.elapsed() < span {
        count += match case.payloads {
            Payloads::Own => fill_own(&endpoint.sender(peer)?, &mut source).await?,
            Payloads::Shared => fill(&endpoint, peer, || message.clone()).await?,
        };
    }
    // Messages in the queue count only once they are sent.
    while 0 < endpoint.snapshot().class(Class::Bulk).in_flight() {
        yield_now().await;
    }
    let measurement = meter.stop(count);
    end(&endpoint, peer).await?;
    endpoint.close(REQUEST_TIMEOUT).await;
    Ok(measurement)
}

/// Sends until the queue is full, then lets the endpoint's tasks run. Returns the number of
/// accepted messages.
pub(crate) async fn fill(
    endpoint: &Endpoint,
    peer: NodeId,
    next: impl Fn() -> Bytes,
) -> Outcome<u64> {
    let mut count = 0;
    loop {
        match endpoint.send(peer, Class::Bulk, next()) {
            Ok(()) => count += 1,
            Err(SendError::Full) => break,
            Err(error) => return Err(error.into()),
        }
    }
    yield_to_endpoint(count).await;
    Ok(count)
}

/// The same for messages that the sender makes, each of its own bytes.
async fn fill_own(sender: &PeerSender, source: &mut MessageSource) -> Outcome<u64> {
    if MAX_GATHERED < source.size() {
        sender.send_slice(source.next_in_place()).await?;
        return Ok(1);
    }
    let (mut batch, count) = (Batch::default(), per_batch(source.size()));
    (0..count).for_each(|_| source.push_to(&mut batch));
    sender.send_batch(&mut batch).await?;
    Ok(count as u64)
}

/// Makes requests one after the other, in a task of its own, as programs do.
pub(crate) async fn ping(endpoint: Endpoint, to: &Addr, span: Duration) -> Outcome<Measurement> {
    let to = to.clone();
    tokio::spawn(async move { ping_in_task(endpoint, &to, span).await }).await?
}

async fn ping_in_task(endpoint: Endpoint, to: &Addr, span: Duration) -> Outcome<Measurement> {
    let peer = endpoint.connect(to).await?;
    endpoint.request(peer, vec![MORE; PING_LEN], REQUEST_TIMEOUT).await?;
    let (meter, mut count) = (Meter::start(), 1);
    while meter.elapsed() < span {
        endpoint.request(peer, vec![MORE; PING_LEN], REQUEST_TIMEOUT).await?;
        count += 1;
    }
    let measurement = meter.stop(count);
    end(&endpoint, peer).await?;
    endpoint.close(REQUEST_TIMEOUT).await;
    Ok(measurement)
}

/// Measures the time from the first dial to the first reply, each time with another node.
pub(crate) async fn connect(rival: Rival, to: &Addr, span: Duration) -> Outcome<Measurement> {
    let (meter, mut elapsed, mut count) = (Meter::start(), Duration::ZERO, 0);
    loop {
        let (endpoint, _inboxes) = start(rival)?;
        let before = meter.elapsed();
        let peer = endpoint.connect(to).await?;
        endpoint.request(peer, vec![MORE; PING_LEN], REQUEST_TIMEOUT).await?;
        elapsed += meter.elapsed() - before;
        count += 1;
        let is_last = span <= meter.elapsed();
        let measurement = Measurement { elapsed, ..meter.stop(count) };
        if is_last {
            end(&endpoint, peer).await?;
        }
        endpoint.close(REQUEST_TIMEOUT).await;
        if is_last {
            return Ok(measurement);
        }
    }
}

/// Lets the endpoint's tasks run until the queue has room for more than a few messages.
#[expect(clippy::disallowed_methods, reason = "asking all the time takes what signing needs")]
async fn yield_to_endpoint(sent: u64) {
    match sent {
        0 | 1 => yield_now().await,
        _ => sleep(PAUSE).await,
    }
}

/// Marks the end with an empty request, and repeats it in case it is lost. The peer replies only to
/// the first one that it reads, so all of them stay open.
#[expect(clippy::disallowed_methods, reason = "the requests are spread over time")]
async fn end(endpoint: &Endpoint, peer: NodeId) -> Outcome {
    let request = |number: u32| async move {
        sleep(REQUEST_TIMEOUT / ENDS as u32 * number).await;
        endpoint.request(peer, Bytes::new(), END_TIMEOUT).await
    };
    match select_ok((0..ENDS as u32).map(|number| Box::pin(request(number)))).await {
        Ok(_) => Ok(()),
        Err(error) => Err(format!("the peer does not confirm the end: {error}").into()),
    }
}

/// The length up to which messages are sent in a batch.
pub(crate) const MAX_GATHERED: usize = 16 << 10;
/// The length of the queue. It is more than what is sent in a pause.
const QUEUE: usize = 16 << 10;
const CLOSED: &str = "the endpoint was closed";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A slow peer reads a full queue before the request that marks the end.
const END_TIMEOUT: Duration = Duration::from_secs(30);
