//! The view of a client: a copy of what a member sees, with only the tags and the readiness of each state.

use std::{collections::BTreeMap, fmt, sync::Arc};

use rumormill_endpoint::Endpoint;
use rumormill_gossip::MemberInfo;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_protocol::{Protocols, ServiceClient};
use rumormill_transport_api::NodeId;
use tokio::{runtime::Handle, task::JoinHandle};

use crate::{
    changes::MemberChanges,
    followed::Followed,
    member_state::{MemberState, READINESS_KEY, TAG_PREFIX, encode_entry},
    observer::{Observer, Views, ZONE_TAG},
    owners::Owners,
    placement::Placement,
    selector::Selector,
    services::Services,
    signal::Signal,
    view::{Departed, Member, View},
};

/// Holds the view of a client, for its watches, owners and services. Cheap to clone.
#[derive(Clone)]
pub struct Mirror(Arc<Inner>);

struct Inner {
    node: NodeId,
    protocols: Protocols,
    zone: Option<Box<str>>,
    state: Mutex<State>,
    services: Mutex<Services>,
    followed: Mutex<Followed>,
    changed: Signal,
    closed: Signal,
    runtime: Handle,
}

#[derive(Default)]
struct State {
    view: View,
    changes: u64,
    is_closed: bool,
}

/// Waits for changes of the view.
pub(crate) struct MirrorReceiver {
    mirror: Mirror,
    /// The number of changes up to the last view that it has returned.
    seen: u64,
}

impl Mirror {
    /// Returns the empty view of a client with these tags.
    pub fn new(
        endpoint: &Endpoint,
        protocols: &Protocols,
        tags: &BTreeMap<Box<str>, Box<str>>,
    ) -> Self {
        Self(Arc::new(Inner {
            node: endpoint.node(),
            protocols: protocols.clone(),
            zone: tags.get(ZONE_TAG).cloned(),
            state: Mutex::default(),
            services: Mutex::new(Services::new(Some(endpoint.internals().session()))),
            followed: Mutex::default(),
            changed: Signal::default(),
            closed: Signal::default(),
            runtime: endpoint.internals().runtime().clone(),
        }))
    }

    /// Replaces the members, including those that have failed or left. They come by id, each with its summary.
    /// `degraded` are those that have found themselves degraded.
    pub fn set<'a>(
        &self,
        all: impl Iterator<Item = (&'a MemberInfo, Option<&'a MemberState>)>,
        degraded: Arc<[NodeId]>,
    ) {
        let mut members = Vec::new();
        let mut departed = Vec::new();
        for (info, summary) in all {
            let MemberInfo { node, standing: status, version, .. } = *info;
            if status.is_live() {
                let info = Arc::new(info.clone());
                let summary = summary.cloned();
                members.push(Member { info, state: summary.clone(), summary, is_local: false });
            } else {
                departed.push(Departed { node, epoch: version.epoch, status });
            }
        }
        let mut state = self.0.state.lock();
        state.view = View { members: Arc::new(members), departed: Arc::new(departed), degraded };
        state.changes += 1;
        drop(state);
        self.0.changed.notify();
    }

    /// Ends all watches, owners and services.
    pub fn close(&self) {
        self.0.state.lock().is_closed = true;
        self.0.closed.notify();
        self.0.changed.notify();
    }

    /// The present view.
    pub fn view(&self) -> View {
        self.0.state.lock().view.clone()
    }

    /// See [`ClusterState::watch_selected`](crate::ClusterState::watch_selected).
    pub fn watch_selected(&self, selector: &Selector) -> (View, MemberChanges) {
        MemberChanges::start(Views::Client(self.views()), selector.clone())
    }

    /// See [`ClusterState::wait_for`](crate::ClusterState::wait_for).
    pub async fn wait_for(&self, mut is_enough: impl FnMut(&View) -> bool) -> Option<View> {
        let mut views = self.views();
        let mut view = views.current();
        while !is_enough(&view) {
            view = views.changed().await?;
        }
        Some(view)
    }

    /// See [`ClusterState::owners`](crate::ClusterState::owners).
    pub fn owners(&self, placement: Placement) -> Owners {
        self.0.followed.lock().get(Observer::Client(self.clone()), placement)
    }

    /// See [`ClusterState::service`](crate::ClusterState::service).
    pub fn service(&self, selector: Selector) -> ServiceClient {
        self.0.services.lock().get(&Observer::Client(self.clone()), selector)
    }

    /// Returns the state of a member that has its latest tags and readiness.
    pub fn summary_of(member: &Member) -> Option<MemberState> {
        member.summary.clone()
    }

    /// Returns the members that have found themselves degraded.
    pub fn degraded_in(view: &View) -> &[NodeId] {
        &view.degraded
    }

    /// Encodes what a client gets of a state: the readiness behind its length, and the tags as a state.
    pub fn encode_summary(summary: &MemberState) -> Vec<u8> {
        let readiness = summary.readiness().value().unwrap_or_default();
        let mut bytes = [&[readiness.len() as u8], readiness].concat();
        for (key, value) in summary.with_prefix(TAG_PREFIX) {
            encode_entry((key, Some(value)), &mut bytes);
        }
        bytes
    }

    /// Decodes a summary. The tags alone may be as long as a state, so the readiness is added to them.
    pub fn decode_summary(bytes: &[u8]) -> Option<MemberState> {
        let (len, rest) = bytes.split_first()?;
        let (value, tags) = rest.split_at_checked(usize::from(*len))?;
        let mut entry = Vec::new();
        if !value.is_empty() {
            encode_entry((READINESS_KEY, Some(value)), &mut entry);
        }
        Some(MemberState::decode(tags)?.with_readiness(MemberState::decode(&entry)?.readiness()))
    }

    pub(crate) fn node(&self) -> NodeId {
        self.0.node
    }

    pub(crate) fn protocols(&self) -> &Protocols {
        &self.0.protocols
    }

    pub(crate) fn zone(&self) -> Option<&str> {
        self.0.zone.as_deref()
    }

    pub(crate) fn views(&self) -> MirrorReceiver {
        MirrorReceiver { mirror: self.clone(), seen: self.0.state.lock().changes }
    }

    /// Starts a task on the runtime of the client. It is dropped when the client is closed.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let inner = self.0.clone();
        self.0.runtime.spawn(boxed(async move {
            tokio::select! {
                biased;
                () = inner.closed.until(|| inner.state.lock().is_closed.then_some(())) => (),
                () = task => (),
            }
        }))
    }
}

impl MirrorReceiver {
    pub(crate) fn current(&mut self) -> View {
        let state = self.mirror.0.state.lock();
        self.seen = state.changes;
        state.view.clone()
    }

    /// Waits until the view has changed, and returns it; `None` once the client is closed. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Option<View> {
        let inner = &self.mirror.0;
        let is_closed = || {
            let state = inner.state.lock();
            (state.is_closed || state.changes != self.seen).then_some(state.is_closed)
        };
        if inner.changed.until(is_closed).await { None } else { Some(self.current()) }
    }
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Mirror({})", self.0.node)
    }
}
