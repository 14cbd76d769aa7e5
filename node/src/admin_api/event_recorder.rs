//! The task that records the events of a node.

use std::time::SystemTime;

use rumormill_gossip::{Event, MemberInfo, RumorReceiver};
use rumormill_transport_api::NodeId;
use tokio::sync::{
    broadcast::{self, error::RecvError},
    watch,
};

use super::{
    event_log::{EventLog, KnownMember, LoggedEvent, LoggedKind, Source, Tags},
    members_json::tags_of,
    state_events::StateEvents,
};
use crate::{admin::server::MirroredMessage, member_lookup::find, node::WeakNode};

/// Records the events of a node, from its start until it has left or the admin server stops.
pub(super) struct EventRecorder<F> {
    pub(super) node: WeakNode,
    pub(super) log: watch::Sender<EventLog>,
    pub(super) events: broadcast::Receiver<Event>,
    pub(super) states: StateEvents,
    pub(super) rumors: RumorReceiver,
    pub(super) messages: broadcast::Receiver<MirroredMessage>,
    pub(super) shutdown: watch::Receiver<bool>,
    pub(super) members: MemberLookup<F>,
}

/// Finds the members that events are about.
pub(super) struct MemberLookup<F> {
    /// Returns all members by id.
    fetch: F,
    fetched: Vec<MemberInfo>,
    /// The number of events for which `fetched` is still used.
    events: usize,
}

impl<F: Fn() -> Vec<MemberInfo>> MemberLookup<F> {
    pub(super) fn new(fetch: F) -> Self {
        Self { fetch, fetched: Vec::new(), events: 0 }
    }

    /// Returns the member that an event is about, if it is known. The members are fetched once for all
    /// events that are queued.
    fn find(&mut self, event: &Event, queued: usize) -> Option<Box<KnownMember>> {
        if self.events == 0 {
            self.fetched = (self.fetch)();
            self.events = queued + 1;
        }
        self.events -= 1;
        let node = subject(event)?;
        let index = self.fetched.binary_search_by_key(&node, |member| member.node).ok()?;
        let MemberInfo { name, addresses, .. } = &self.fetched[index];
        Some(KnownMember { name: name.clone(), addresses: addresses.as_slice().into() }.into())
    }
}

impl<F: Fn() -> Vec<MemberInfo>> EventRecorder<F> {
    pub(super) async fn run(mut self) {
        while let Some(what) = self.next().await {
            let tags = self.reported_tags(&what);
            let event = LoggedEvent { at: SystemTime::now(), what };
            self.log.send_modify(|log| {
                log.push(event);
                if let Some((of, tags)) = tags {
                    log.keep_tags(of, tags, |node| find(&self.members.fetched, node).is_some());
                }
            });
        }
    }

    /// Returns the member that an event reports as suspected or failed, if its tags are still known.
    fn reported_tags(&self, what: &LoggedKind) -> Option<(NodeId, Tags)> {
        let LoggedKind::Member {
            event: Event::Suspected { node, .. } | Event::Failed { node, .. },
            ..
        } = what
        else {
            return None;
        };
        // The view may have lost the member already: a failure can be known before any suspicion.
        let state = self.node.upgrade()?.state().last_state(*node)?;
        Some((*node, tags_of(Some(&state)).into()))
    }

    /// Waits for the next event. What was queued before the end is returned before `None`.
    async fn next(&mut self) -> Option<LoggedKind> {
        tokio::select! {
            biased;
            event = self.events.recv() => {
                let queued = self.events.len();
                logged(event, Source::Members, |event| {
                    let member = self.members.find(&event, queued);
                    LoggedKind::Member { event, member }
                })
            }
            event = self.states.next() => Some(LoggedKind::State(event.into())),
            rumor = self.rumors.recv() => rumor.map(LoggedKind::Rumor),
            message = self.messages.recv() => {
                logged(message, Source::Messages, LoggedKind::Message)
            }
            _ = self.shutdown.wait_for(|is_shutdown| *is_shutdown) => None,
        }
    }
}

/// Returns the member that an event is about. Conflicts of names have two.
fn subject(event: &Event) -> Option<NodeId> {
    match event {
        Event::Joined(node)
        | Event::Cleared(node)
        | Event::Returned(node)
        | Event::Updated(node)
        | Event::Described(node)
        | Event::Left(node)
        | Event::Suspected { node, .. }
        | Event::Failed { node, .. } => Some(*node),
        Event::NameConflict { holder, rival, .. } => (holder == rival).then_some(*holder),
        Event::IdentityConflict { .. } => None,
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
