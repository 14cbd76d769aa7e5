//! Makes and serves calls and queries.
//!
//! A request has the number of the call, how long the handler takes, the length of the reply, and padding.
//! Each third call repeats its number in the metadata, and each third node adds its index with a propagator.

use std::{future::pending, time::Duration};

use bytes::{Buf, BufMut, Bytes};
use rand::{RngExt, rngs::StdRng};
use rumormill::{CallError, Caller, Client, Member, NodeBuilder, Protocol, protocol::Metadata};

use crate::{
    nodes::NodeIndex,
    services::{
        history::Call,
        random::{millis, pattern, pause, scaled},
        recorder::{Recorder, Run},
        workload::Workload,
    },
};

pub(crate) fn set_up(builder: NodeBuilder, recorder: &Recorder) -> NodeBuilder {
    let builder = builder.serve(protocol(recorder));
    let Some(index) = in_metadata(recorder.process.node_index.into()) else { return builder };
    builder.propagator(move |metadata: &mut Metadata| {
        metadata.insert(NODE, &index).expect("invariant: the pair is valid");
    })
}

fn protocol(recorder: &Recorder) -> Protocol {
    let protocol = Protocol::bytes(NAME, recorder.clone(), handle);
    // Few permits make calls wait and fail, which an orderly run forbids.
    if recorder.run.is_calm() { protocol } else { protocol.concurrency(4).queue(64) }
}

/// Begins a call, or a query unless there is exactly one target.
pub(super) fn call(workload: &Workload, targets: Vec<NodeIndex>, rng: &mut StdRng) {
    let Recorder { run, process } = workload.recorder.clone();
    let number = run.next_number();
    let timeout = if run.is_calm() { CALM_TIMEOUT } else { millis(rng, 20, 15_000) };
    let reply_len = random_len(&run, rng);
    let mut request = Vec::new();
    request.put_u64(number);
    request.put_u64(handler_ms(&run, rng));
    request.put_u64(reply_len as u64);
    request.put_slice(pattern(number, random_len(&run, rng)));
    let client = workload.client.get().filter(|_| number.is_multiple_of(3)).cloned();
    for to in &targets {
        // A client learns a little later than its node.
        let is_known =
            |client: &Client| client.view().get(run.id(*to)).is_some_and(Member::is_ready);
        let call = Call {
            from: process,
            deadline: run.now() + timeout,
            must_succeed: workload.must_succeed(*to) && client.as_ref().is_none_or(is_known),
            is_to_leaver: client.is_none() && workload.knows_leave(*to),
            is_unconnected: false,
            runs: Vec::new(),
            is_garbled: false,
            results: Vec::new(),
        };
        run.history().calls.insert((number, *to), call);
    }
    let workload = workload.clone();
    tokio::spawn(async move {
        let protocols = client.as_ref().map_or(&workload.protocols, Client::protocols);
        if let [to] = targets[..] {
            let mut is_unconnected =
                client.is_none() && timeout <= MAX_WATCHED_TIMEOUT && workload.lacks_conn(to);
            let mut call = protocols.call_bytes(run.id(to), NAME, &request).timeout(timeout);
            if let Some(number) = in_metadata(number) {
                call = call.metadata(NUMBER, &number);
            }
            // A conn may begin, carry the request and end again during the call.
            let watch = async {
                while is_unconnected {
                    pause(Duration::from_millis(1)).await;
                    is_unconnected = workload.lacks_conn(to);
                }
                pending().await
            };
            let result = tokio::select! {
                biased;
                result = call => result,
                never = watch => never,
            };
            is_unconnected &= workload.lacks_conn(to);
            change(&run, number, to, |call| call.is_unconnected = is_unconnected);
            return record_result(&run, number, to, reply_len, result);
        }
        let ids: Vec<_> = targets.iter().map(|to| run.id(*to)).collect();
        let mut query = protocols.query_bytes(ids, NAME, &request).timeout(timeout);
        if let Some(number) = in_metadata(number) {
            query = query.metadata(NUMBER, &number);
        }
        while let Some((to, result)) = query.next().await {
            record_result(&run, number, run.index(to), reply_len, result);
        }
    });
}

async fn handle(recorder: Recorder, caller: Caller, mut request: Bytes) -> Result<Bytes, Bytes> {
    let own = recorder.process.node_index;
    let number = request.get_u64();
    let duration = Duration::from_millis(request.get_u64());
    let reply_len = request.get_u64() as usize;
    let metadata = caller.metadata();
    // Clients have no index, and no propagator.
    let from = recorder.run.ids.iter().position(|id| *id == caller.node());
    let has_metadata = metadata.get(NUMBER) == in_metadata(number).as_deref()
        && metadata.get(NODE) == from.and_then(|from| in_metadata(from as u64)).as_deref();
    change(&recorder.run, number, own, |call| {
        call.runs.push(recorder.run.now());
        call.is_garbled |= !has_metadata || request != pattern(number, request.len());
    });
    if !duration.is_zero() {
        pause(duration).await;
    }
    reply(number, own, reply_len)
}

fn record_result(
    run: &Run,
    number: u64,
    to: NodeIndex,
    reply_len: usize,
    result: Result<Bytes, CallError>,
) {
    let result = match result {
        Ok(reply) => Ok(Ok(reply)),
        Err(CallError::Failed(reply)) => Ok(Err(reply)),
        Err(error) => Err(error.kind().expect("invariant: only the handler's error has no kind")),
    };
    change(run, number, to, |call| {
        call.is_garbled |= result.as_ref().is_ok_and(|got| *got != reply(number, to, reply_len));
        call.results.push((run.now(), result.map(drop)));
    });
}

fn change(run: &Run, number: u64, to: NodeIndex, change: impl FnOnce(&mut Call)) {
    let mut history = run.history();
    change(
        history.calls.get_mut(&(number, to)).expect("invariant: a call reaches only its targets"),
    );
}

/// Returns what a handler replies. Each tenth call gets it as the handler's error.
fn reply(number: u64, from: NodeIndex, len: usize) -> Result<Bytes, Bytes> {
    let reply = [&number.to_be_bytes()[..], &from.to_be_bytes(), pattern(!number, len)].concat();
    if number.is_multiple_of(10) { Err(reply.into()) } else { Ok(reply.into()) }
}

/// Returns the text of a number, if it is one of those that travel in the metadata.
fn in_metadata(number: u64) -> Option<String> {
    (number % 3 == 1).then(|| number.to_string())
}

fn handler_ms(run: &Run, rng: &mut StdRng) -> u64 {
    match rng.random_range(0..4) {
        0 => scaled(rng, 1, 1500),
        1 if run.history().is_orderly => SLOW_HANDLER_MS,
        _ => 0,
    }
}

/// Routes that have only datagrams may refuse a long one, so calls that have to succeed are short.
fn random_len(run: &Run, rng: &mut StdRng) -> usize {
    let max = if !run.is_calm() && rng.random_bool(0.04) { 150_000 } else { 200 };
    rng.random_range(0..max)
}

const NAME: &str = "call/1";
const NODE: &str = "node";
const NUMBER: &str = "number";
pub(super) const CALM_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest call during which each millisecond is checked for a conn.
const MAX_WATCHED_TIMEOUT: Duration = Duration::from_secs(1);
/// A leave has to wait for such a handler.
const SLOW_HANDLER_MS: u64 = 2000;
