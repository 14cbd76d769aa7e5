//! Offers a node more than its link or its handlers can take, and then checks that it serves again.
//!
//! A request has how long the handler takes, the length of the reply, and padding.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use rumormill::{Protocol, protocol::PendingCall};
use tokio::time::{Instant, sleep_until, timeout};

use crate::{
    nodes::{Flood, FloodKind},
    services::{
        history::Recovery,
        random::{pattern, pause},
        workload::Workload,
    },
};

pub(crate) fn protocol() -> Protocol {
    let protocol = Protocol::bytes(NAME, (), async |(), _, mut request: Bytes| {
        pause(Duration::from_millis(request.get_u64())).await;
        Ok(pattern(0, request.get_u64() as usize).into())
    });
    protocol.concurrency(CONCURRENCY)
}

pub(crate) async fn run(workload: Workload, flood: Flood) {
    _ = timeout(flood.duration, offer(&workload, flood)).await;
    pause(RECOVERY_TIME).await;
    let run = &workload.recorder.run;
    let result = call(&workload, flood, 0, 0, 0).timeout(RECOVERED_TIMEOUT).await;
    let error = result.err().and_then(|error| error.kind());
    run.history().recoveries.push(Recovery { flood, at: run.now(), error });
}

/// Makes calls at the rate of the flood, whatever becomes of them. Only `publish` slows it down.
async fn offer(workload: &Workload, flood: Flood) {
    let Some(Ok(topic)) = workload.node.upgrade().map(|node| node.topic(NAME)) else { return };
    let mut due = Instant::now();
    while workload.recorder.with(|lifetime| lifetime.stopped_at.is_none()) {
        let start = |handler_ms, len, reply_len| {
            tokio::spawn(call(workload, flood, handler_ms, len, reply_len).into_future());
        };
        match flood.kind {
            FloodKind::Handlers => start(HANDLER_MS, 0, 0),
            FloodKind::Requests(len) => start(0, len, 0),
            FloodKind::Replies(len) => start(0, 0, len),
            FloodKind::Topic(len) => {
                if topic.publish(pattern(0, len)).await.is_ok() {
                    let now = workload.recorder.run.now();
                    workload.recorder.with(|lifetime| lifetime.flooded.push(now));
                }
            }
        }
        due += flood.interval;
        sleep_until(due).await;
    }
}

fn call(
    workload: &Workload,
    flood: Flood,
    handler_ms: u64,
    len: usize,
    reply_len: usize,
) -> PendingCall<Bytes, Bytes> {
    let mut request = Vec::new();
    request.put_u64(handler_ms);
    request.put_u64(reply_len as u64);
    request.put_slice(pattern(0, len));
    workload.protocols.call_bytes(workload.recorder.run.id(flood.to), NAME, request)
}

const NAME: &str = "flood/1";
const CONCURRENCY: usize = 4;
const HANDLER_MS: u64 = 500;
/// The time between calls at which all handlers are just busy.
pub(crate) const HANDLER_INTERVAL: Duration =
    Duration::from_millis(HANDLER_MS / CONCURRENCY as u64);
/// So long after a flood, a short call has to succeed within the timeout. It is 2 s more than the timeout of
/// the flood's calls, which may be queued until then.
const RECOVERY_TIME: Duration = Duration::from_secs(12);
const RECOVERED_TIMEOUT: Duration = Duration::from_secs(2);
