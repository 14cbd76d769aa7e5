//! Publishes on topics, and subscribes to them.
//!
//! A message has the start of its process, its number among those of that process and topic, and padding.

use bytes::Buf;
use rumormill::{
    TopicEvent,
    gossip::{GapCause, TopicMessage},
};

use crate::{
    nodes::ProcessId,
    services::{history::Received, random::pattern, recorder::Run, workload::Workload},
};

pub(super) async fn publish(workload: &Workload, topic: usize, padding: usize) {
    let recorder = &workload.recorder;
    let number = recorder.with(|lifetime| lifetime.published[topic].len()) as u64;
    recorder.with(|lifetime| lifetime.published[topic].push(recorder.run.now()));
    let start = recorder.process.start.to_be_bytes();
    let message = [&start[..], &number.to_be_bytes(), pattern(number, padding)].concat();
    if workload.topics[topic].publish(message).await.is_err() {
        recorder.with(|lifetime| lifetime.published[topic].pop());
    }
}

/// Subscribes to all topics, in tasks that end with the node.
pub(crate) fn subscribe(workload: &Workload) {
    for (topic, handle) in workload.topics.iter().enumerate() {
        let mut subscription = handle.subscribe();
        let recorder = workload.recorder.clone();
        tokio::spawn(async move {
            let run = &recorder.run;
            while let Some(event) = subscription.recv().await {
                let received = match event {
                    TopicEvent::Message(message) => {
                        decode(run, message).unwrap_or(Received::Garbled)
                    }
                    TopicEvent::Gap(gap) => Received::Gap {
                        origin: gap.origin.map(|origin| run.index(origin)),
                        count: is_counted(gap.cause).then_some(gap.count as usize),
                    },
                };
                recorder.with(|lifetime| lifetime.received[topic].push((run.now(), received)));
            }
        });
    }
}

fn decode(run: &Run, mut message: TopicMessage) -> Option<Received> {
    let start = message.value.try_get_u16().ok()?;
    let number = message.value.try_get_u64().ok()?;
    let origin = ProcessId { node_index: run.index(message.origin), start };
    let is_intact = message.value == pattern(number, message.value.len());
    is_intact.then_some(Received::Message { origin, number: number as usize })
}

/// Whether a gap says how many messages it stands for.
fn is_counted(cause: GapCause) -> bool {
    matches!(cause, GapCause::Lost | GapCause::Slow | GapCause::Undecodable)
}
