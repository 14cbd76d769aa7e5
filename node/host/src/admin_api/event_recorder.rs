//! The task that records the events of a node.

use std::time::SystemTime;

use rumormill_gossip::{Event, MemberInfo, RumorReceiver};
use rumormill_node::member_lookup::find;
use rumormill_transport_api::NodeId;
use tokio::sync::{
    broadcast::{self, error::RecvError},
    watch,
};

use super::event_log::{EventLog, KnownMember, LoggedEvent, LoggedKind, Source};
use crate::{
    admin::server::{MirroredBroadcast, MirroredMessage},
    node::{StatusEvents, Tags},
};

/// Records the events of a node, from its start until it has left or the admin server stops.
pub(super) struct EventRecorder {
    pub(super) log: watch::Sender<EventLog>,
    pub(super) events: broadcast::Receiver<Event>,
    pub(super) states: StatusEvents,
    pub(super) rumors: RumorReceiver,
    pub(super) messages: broadcast::Receiver<MirroredMessage>,
    pub(super) broadcasts: broadcast::Receiver<MirroredBroadcast>,
    pub(super) shutdown: watch::Receiver<bool>,
    pub(super) members: watch::Receiver<Vec<MemberInfo>>,
}

impl EventRecorder {
    pub(super) async fn run(mut self) {
        while let Some(what) = self.next().await {
            let tags = reported_tags(&what);
            let event = LoggedEvent { at: SystemTime::now(), what };
            self.log.send_modify(|log| {
                log.push(event);
                if let Some((of, tags)) = tags {
                    log.keep_tags(of, tags, |node| find(&self.members.borrow(), node).is_some());
                }
            });
        }
    }

    /// Waits for the next event. What was queued before the end is returned before `None`.
    async fn next(&mut self) -> Option<LoggedKind> {
        tokio::select! {
            biased;
            event = self.events.recv() => {
                logged(event, Source::Members, |event| {
                    let member = member_of(&event, &self.members.borrow());
                    let tags = self.states.tags(&event);
                    LoggedKind::Member { event, member, tags }
                })
            }
            event = self.states.next() => Some(LoggedKind::Status(event.into())),
            rumor = self.rumors.recv() => rumor.map(LoggedKind::Rumor),
            message = self.messages.recv() => {
                logged(message, Source::Messages, LoggedKind::Message)
            }
            rumor = self.broadcasts.recv() => {
                logged(rumor, Source::Broadcasts, LoggedKind::Broadcast)
            }
            _ = self.shutdown.wait_for(|is_shutdown| *is_shutdown) => None,
        }
    }
}

/// Returns the member that an event is about, if it is known.
fn member_of(event: &Event, members: &[MemberInfo]) -> Option<Box<KnownMember>> {
    let MemberInfo { name, addresses, .. } = find(members, subject(event)?)?;
    Some(KnownMember { name: name.clone(), addresses: addresses.as_slice().into() }.into())
}

/// Returns the member that an event reports as suspected or failed, with its tags.
fn reported_tags(what: &LoggedKind) -> Option<(NodeId, Tags)> {
    match what {
        LoggedKind::Member {
            event: Event::Suspected { node, .. } | Event::Failed { node, .. },
            tags,
            ..
        } => Some((*node, tags.clone())),
        _ => None,
    }
}

/// Returns the member that an event is about. Conflicts of names have two.
fn subject(event: &Event) -> Option<NodeId> {
    match event {
        Event::NameConflict { holder, rival, .. } => (holder == rival).then_some(*holder),
        _ => event.member(),
    }
}

/// Returns what to log, or `None` at the end of the source.
fn logged<T>(
    received: Result<T, RecvError>,
    source: Source,
    kind: impl FnOnce(T) -> LoggedKind,
) -> Option<LoggedKind> {
    match received {
        Ok(event) => Some(kind(event)),
        Err(RecvError::Lagged(count)) => Some(LoggedKind::Missed { source, count }),
        Err(RecvError::Closed) => None,
    }
}
