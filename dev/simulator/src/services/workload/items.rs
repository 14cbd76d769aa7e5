//! Makes and serves calls whose reply is a stream of items.
//!
//! They are recorded as streams with one flow, whose length is the number of items. Some handlers pause or end
//! with an error, and some callers are slow or drop the call midway.

use std::{io, time::Duration};

use rand::{RngExt, rngs::StdRng};
use rumormill::{CallError, Codec, ItemSender, Protocol, StreamCall, protocol::Items};
use serde::{Deserialize, Serialize};

use crate::{
    nodes::NodeIndex,
    services::{
        history::{Flow, Read},
        random::{millis, pause, scaled},
        recorder::Recorder,
        workload::Workload,
    },
};

#[derive(Clone, Copy, Serialize, Deserialize)]
struct List {
    flow: usize,
    count: usize,
    item_len: usize,
    pause: Duration,
    fails: bool,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct Item {
    flow: usize,
    number: usize,
    padding: String,
}

impl StreamCall for List {
    const NAME: &str = "items/1";
    const CODEC: Codec = Codec::MessagePack;
    type Item = Item;
    /// The number of the flow.
    type Error = usize;
}

pub(crate) fn protocol(recorder: &Recorder) -> Protocol {
    Protocol::stream_calls(recorder.clone(), handle)
}

pub(super) fn call(workload: &Workload, to: NodeIndex, mut rng: StdRng) {
    let recorder = workload.recorder.clone();
    let number = workload.record_open(to, LANE);
    let protocols = workload.protocols.clone();
    tokio::spawn(async move {
        let run = &recorder.run;
        let list = List {
            flow: run.history().flows.len(),
            count: rng.random_range(0..=12),
            item_len: scaled(&mut rng, 1, 60_000) as usize,
            pause: if rng.random_bool(0.4) { millis(&mut rng, 1, 300) } else { Duration::ZERO },
            fails: rng.random_bool(0.2),
        };
        run.history().flows.push(Flow { len: list.count, ..Flow::default() });
        let timeout = if run.is_calm() { CALM_TIMEOUT } else { millis(&mut rng, 300, 30_000) };
        let call = protocols.call_stream(run.id(to), list).metadata(FLOW, &list.flow.to_string());
        match call.timeout(timeout).await {
            Ok(items) => {
                let read = read(&recorder, list, items, rng).await;
                let mut history = run.history();
                history.opens[number].is_complete = read.error.is_none();
                history.reads.push(read);
            }
            Err(error) => run.history().opens[number].error = Some(error.kind()),
        }
        run.history().opens[number].ended_at = Some(run.now());
    });
}

async fn handle(
    recorder: Recorder,
    list: List,
    items: ItemSender<Item>,
) -> Result<(), CallError<usize>> {
    let run = &recorder.run;
    recorder.count_accept(items.peer(), LANE);
    // Wrong metadata garble the items.
    let flow = items.metadata().get(FLOW).and_then(|flow| flow.parse().ok()).unwrap_or(usize::MAX);
    for number in 0..list.count {
        items.send(&Item { flow, ..list.item(number) }).await?;
        if !list.pause.is_zero() {
            pause(list.pause).await;
        }
    }
    run.history().flows[list.flow].has_begun_shutdown = true;
    if list.fails { Err(CallError::Failed(list.flow)) } else { Ok(()) }
}

async fn read(
    recorder: &Recorder,
    list: List,
    mut items: Items<Item, usize>,
    mut rng: StdRng,
) -> Read {
    let is_slow = rng.random_bool(0.15);
    let is_cut = !recorder.run.is_calm() && rng.random_bool(0.15);
    let cut_at = is_cut.then(|| rng.random_range(0..=list.count));
    let mut len = 0;
    let mut is_garbled = false;
    let error = loop {
        if cut_at == Some(len) {
            break Some(io::ErrorKind::Interrupted);
        }
        let failure = match items.next().await {
            Some(Ok(item)) => {
                is_garbled |= item != list.item(len);
                len += 1;
                if is_slow {
                    pause(millis(&mut rng, 1, 200)).await;
                }
                continue;
            }
            Some(Err(CallError::Failed(flow))) => Some(flow),
            Some(Err(_)) => break Some(io::ErrorKind::ConnectionAborted),
            None => None,
        };
        is_garbled |= failure != list.fails.then_some(list.flow);
        break None;
    };
    let at = recorder.run.now();
    Read { reader: recorder.process, at, flow: Some(list.flow), len, is_garbled, error }
}

impl List {
    fn item(self, number: usize) -> Item {
        Item { flow: self.flow, number, padding: "x".repeat(self.item_len) }
    }
}

/// Stands for this protocol among those of streams.
const LANE: u8 = u8::MAX;
/// The key of the metadata that repeat the number of the flow.
const FLOW: &str = "flow";
const CALM_TIMEOUT: Duration = Duration::from_secs(10);
