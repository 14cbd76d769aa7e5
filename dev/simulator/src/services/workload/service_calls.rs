//! Makes and serves calls to any member of a service, and to the owner of a key.

use std::time::Duration;

use rand::{RngExt, rngs::StdRng};
use rumormill::{Call, CallError, Caller, Never, Protocol, Selector, protocol::ErrorKind};
use serde::{Deserialize, Serialize};

use crate::{
    nodes::NodeIndex,
    services::{
        history::ServiceCall,
        random::{millis, pause, scaled},
        recorder::Recorder,
        workload::{Workload, calls::CALM_TIMEOUT, state::SERVICE},
    },
};

/// The reply is the node whose handler has run.
#[derive(Serialize, Deserialize)]
struct Work<const IDEMPOTENT: bool> {
    number: usize,
    duration: Duration,
}

impl<const IDEMPOTENT: bool> Call for Work<IDEMPOTENT> {
    const NAME: &str = "service/1";
    const IDEMPOTENT: bool = IDEMPOTENT;
    type Reply = NodeIndex;
    type Error = Never;
}

pub(crate) fn protocol(recorder: &Recorder) -> Protocol {
    let protocol = Protocol::calls(recorder.clone(), handle);
    // Few permits make members busy, so that calls go on to others.
    if recorder.run.is_calm() { protocol } else { protocol.concurrency(4).queue(4) }
}

/// Begins a call. Half of them are idempotent.
pub(super) fn call(workload: &Workload, rng: &mut StdRng) {
    if rng.random() { begin::<true>(workload, rng) } else { begin::<false>(workload, rng) }
}

fn begin<const IDEMPOTENT: bool>(workload: &Workload, rng: &mut StdRng) {
    let Recorder { run, process } = workload.recorder.clone();
    let number = run.history().service_calls.len();
    let timeout = if run.is_calm() { CALM_TIMEOUT } else { millis(rng, 20, 15_000) };
    let handler_ms = if rng.random_bool(0.25) { scaled(rng, 1, 1500) } else { 0 };
    let work = Work::<IDEMPOTENT> { number, duration: Duration::from_millis(handler_ms) };
    let selector: Selector = SERVICE.parse().expect("invariant: the selector is valid");
    // Owners and clients follow the members with a delay.
    let has_agreed = run.history().calm_at.is_some();
    let (call, must_succeed) = match (number % 3, workload.client.get()) {
        (0, _) => (workload.owners.call(number.to_string(), work), has_agreed),
        (1, Some(client)) => (client.service(selector).call(work), has_agreed),
        _ => {
            let is_served = workload.must_succeed(process.node_index);
            (workload.state.service(selector).call(work), is_served)
        }
    };
    let recorded = ServiceCall {
        from: process,
        deadline: run.now() + timeout,
        is_idempotent: IDEMPOTENT,
        must_succeed,
        runs: Vec::new(),
        result: None,
        lost_to: None,
    };
    run.history().service_calls.push(recorded);
    let call = call.timeout(timeout).into_future();
    tokio::spawn(async move {
        let result = call.await;
        if let Err(CallError::Other(error)) = &result
            && error.kind() == ErrorKind::Lost
        {
            run.history().service_calls[number].lost_to = Some(run.index(error.node()));
        }
        let result = result.map_err(|error| {
            error.kind().expect("invariant: only the handler's error has no kind")
        });
        run.history().service_calls[number].result = Some((run.now(), result));
    });
}

async fn handle(recorder: Recorder, _: Caller, work: Work<false>) -> Result<NodeIndex, Never> {
    let own = recorder.process.node_index;
    recorder.run.history().service_calls[work.number].runs.push(own);
    pause(work.duration).await;
    Ok(own)
}
