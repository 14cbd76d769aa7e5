//! Publishes on topics, and subscribes to them.
//!
//! A message has the start of its process, its number among those of that process and topic, and padding.
//! One topic has them as bytes, and the other one as a type in MessagePack.

use bytes::{Buf, Bytes};
use rumormill::{
    Codec, TopicEvent,
    gossip::{GapCause, Subscription, TypedTopic},
};
use serde::{Deserialize, Serialize};

use crate::{
    nodes::ProcessId,
    services::{history::Received, random::pattern, recorder::Recorder, workload::Workload},
};

#[derive(Serialize, Deserialize)]
struct Note {
    start: u16,
    number: u64,
    padding: String,
}

/// A message that has arrived as it was published.
struct Intact {
    start: u16,
    number: u64,
    padding: usize,
}

pub(super) async fn publish(workload: &Workload, topic: usize, padding: usize) {
    let recorder = &workload.recorder;
    let number = recorder.with(|lifetime| lifetime.published[topic].len()) as u64;
    recorder.with(|lifetime| lifetime.published[topic].push(recorder.run.now()));
    let start = recorder.process.start;
    let published = if topic == TYPED {
        typed(workload).publish(&Note { start, number, padding: "x".repeat(padding) }).await
    } else {
        let parts = [&start.to_be_bytes()[..], &number.to_be_bytes(), pattern(number, padding)];
        workload.topics[topic].publish(parts.concat()).await
    };
    if published.is_err() {
        recorder.with(|lifetime| lifetime.published[topic].pop());
    }
}

/// Subscribes to all topics, in tasks that end with the node.
pub(crate) fn subscribe(workload: &Workload) {
    for (topic, handle) in workload.topics.iter().enumerate() {
        let recorder = workload.recorder.clone();
        if topic == TYPED {
            tokio::spawn(record(recorder, topic, typed(workload).subscribe(), read_note));
        } else {
            tokio::spawn(record(recorder, topic, handle.subscribe(), read_bytes));
        }
    }
}

fn typed(workload: &Workload) -> TypedTopic<Note> {
    workload.topics[TYPED].clone().typed().codec(Codec::MessagePack)
}

/// Records what a subscription yields. `read` returns `None` for a message that is not intact.
async fn record<T>(
    recorder: Recorder,
    topic: usize,
    mut subscription: Subscription<T>,
    read: fn(T) -> Option<Intact>,
) {
    let run = &recorder.run;
    while let Some(event) = subscription.recv().await {
        let received = match event {
            TopicEvent::Message(message) => match read(message.value) {
                Some(Intact { start, number, padding }) => {
                    recorder.with(|lifetime| lifetime.received_padding += padding as u64);
                    Received::Message {
                        origin: ProcessId { node_index: run.index(message.origin), start },
                        number: number as usize,
                    }
                }
                None => Received::Garbled,
            },
            TopicEvent::Gap(gap) if gap.cause == GapCause::Undecodable => Received::Garbled,
            TopicEvent::Gap(gap) => Received::Gap {
                origin: gap.origin.map(|origin| run.index(origin)),
                count: is_counted(gap.cause).then_some(gap.count as usize),
            },
        };
        recorder.with(|lifetime| lifetime.received[topic].push((run.now(), received)));
    }
}

fn read_bytes(mut bytes: Bytes) -> Option<Intact> {
    let start = bytes.try_get_u16().ok()?;
    let number = bytes.try_get_u64().ok()?;
    let padding = bytes.len();
    (bytes == pattern(number, padding)).then_some(Intact { start, number, padding })
}

fn read_note(note: Note) -> Option<Intact> {
    let padding = note.padding.len();
    let intact = Intact { start: note.start, number: note.number, padding };
    (note.padding == "x".repeat(padding)).then_some(intact)
}

/// Whether a gap says how many messages it stands for.
fn is_counted(cause: GapCause) -> bool {
    matches!(cause, GapCause::Lost | GapCause::Slow)
}

/// The index of the topic that has a type.
const TYPED: usize = 1;
