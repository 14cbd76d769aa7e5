//! One node's copy of the states of all members, and how it keeps that current. Pure.
//!
//! A member signs a *head*: its version and the hash of its whole state. A change is pushed over the tree
//! of `ring.rs` as the head and an unsigned delta, and a receiver takes the result only if it has the
//! hash. A key that is missing from the state is deleted, so there are no tombstones. Repair compares
//! sums of heads with a child, and fetches what is missing. Beyond 56 KiB all that applies to a summary of
//! the state, and `pull.rs` brings the rest.

mod degraded;
mod look;
mod members;
mod pull;
mod push;
mod repair;

mod entry;
mod incoming;
mod store;

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use bytes::Bytes;
use rand::rngs::StdRng;
use rumormill_identity::SIGNATURE_LEN;
use rumormill_primitives::{Rate, RateUsage};
use rumormill_transport_api::NodeId;
use tracing::{info, warn};

use crate::{
    edit::Edit,
    error::StateError,
    member_state::{MAX_STATE, MemberState},
    replica::{
        entry::{Large, Whole},
        incoming::Incoming,
        look::Looks,
        pull::Pull,
        push::OpenPushes,
        repair::Repair,
        store::Store,
    },
    ring::{Hop, Ring},
    view::View,
    wire::{Changes, Digest, Head, MAX_PUSHED, Message, Version},
};

/// What a node holds of the state of members, and what it has refused or dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The bytes of all states that the node holds.
    pub bytes: usize,
    /// Live members whose state the node does not hold, because all states together would exceed
    /// `state.max_total`. It still has their tags and readiness.
    pub skipped: usize,
    /// Versions of its own state that the node has signed.
    pub signed: u64,
    /// Versions of other members that it has accepted.
    pub accepted: u64,
    /// Versions with a wrong signature, or with contents that their member has not signed.
    pub forged: u64,
    /// Messages that could not be decoded.
    pub malformed: u64,
    /// Pushed versions that were dropped because their member signs too many. Repair brings the latest.
    pub over_quota: u64,
    /// Messages and versions of unknown members that found no room. Repair brings them later.
    pub overflowed: u64,
}

/// The state machine. Its times count from any fixed moment.
pub(crate) struct Replica {
    own: NodeId,
    cluster: Box<str>,
    sign: Sign,
    rng: StdRng,
    /// The present state of this node, which may be ahead of what it has signed.
    local: MemberState,
    max_local: usize,
    has_unsigned: bool,
    /// The number of the version that this node has signed last.
    number: u64,
    /// How many pushes of its own state are open, by the number of the version with which they began.
    own_pushes: BTreeMap<u64, usize>,
    /// The open pushes, by origin, receiver and bound.
    open_pushes: BTreeMap<[NodeId; 3], OpenPushes>,
    /// Whether the first pushes of this node's state have ended.
    has_pushed_first: bool,
    signing_quota: RateUsage<Duration>,
    /// The warnings about states that do not arrive.
    warnings: RateUsage<Duration>,
    /// Whether the program reads states, so that members are asked for those that are missing.
    is_wanted: bool,
    view: View,
    has_view_changed: bool,
    degraded: degraded::Degraded,
    ring: Ring,
    /// The live members whose state is missing, each with how often it was asked in vain.
    missing: BTreeMap<NodeId, u8>,
    looks: Looks,
    /// The live members whose large state is behind their summary.
    pulls: BTreeMap<NodeId, Pull>,
    store: Store,
    repair: Repair,
    incoming: Incoming,
    calls: Vec<(Call, Message)>,
    stats: Stats,
}

pub(crate) type Sign = Box<dyn Fn(&[u8; 32]) -> [u8; SIGNATURE_LEN] + Send>;

/// A request that the driver makes. It returns this with the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) to: NodeId,
    pub(crate) step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Push(Push),
    Sum,
    Versions,
    /// A fetch of the states that the other node has shown to have.
    Fetch,
    /// A fetch of a missing state from its member.
    Ask,
    /// The question whether this start of a member has a state.
    Look {
        epoch: u64,
    },
    /// A pull of the large state of a member, whose reply has at most `max_len` bytes.
    Pull {
        of: NodeId,
        max_len: u32,
    },
}

/// A push of the latest version of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Push {
    pub(crate) origin: NodeId,
    /// The number of the version for which the range was first served.
    number: u64,
    hop: Hop,
    is_delta: bool,
    /// The bytes of the state, the delta and the changes that it carries.
    len: usize,
}

impl Push {
    /// Whether it has to travel over a stream, so that its receiver sees it arrive.
    pub(crate) fn is_long(self) -> bool {
        !self.is_delta && self.len > entry::MAX_DELTA
    }
}

impl Replica {
    pub(crate) fn new(own: NodeId, cluster: &str, sign: Sign, rng: StdRng) -> Self {
        Self {
            own,
            cluster: cluster.into(),
            sign,
            rng,
            local: MemberState::default(),
            max_local: MAX_STATE,
            has_unsigned: false,
            number: 0,
            own_pushes: BTreeMap::new(),
            open_pushes: BTreeMap::new(),
            has_pushed_first: false,
            signing_quota: RateUsage::default(),
            warnings: RateUsage::default(),
            is_wanted: false,
            view: View::default(),
            has_view_changed: false,
            degraded: degraded::Degraded::default(),
            ring: Ring::new(own, [].into_iter()),
            missing: BTreeMap::new(),
            looks: Looks::new(),
            pulls: BTreeMap::new(),
            store: Store::new(MAX_ALL_STATES),
            repair: Repair::default(),
            incoming: Incoming::default(),
            calls: Vec::new(),
            stats: Stats::default(),
        }
    }

    /// Sets the most bytes of this node's state and of all states, before the first use.
    pub(crate) fn with_limits(self, max_local: usize, max_total: usize) -> Self {
        Self { max_local, store: Store::new(max_total), ..self }
    }

    pub(crate) fn view(&self) -> &View {
        &self.view
    }

    /// Returns the summary of a member, even if that has failed lately.
    pub(crate) fn last_summary(&self, node: NodeId) -> Option<&MemberState> {
        match self.view.get(node) {
            Some(member) => member.summary.as_ref(),
            None => self.store.get(node)?.summary.as_ref(),
        }
    }

    /// Whether a member is known to have signed a state, and so replies to requests.
    pub(crate) fn has_signed(&self, node: NodeId) -> bool {
        self.last_summary(node).is_some()
    }

    pub(crate) fn local(&self) -> &MemberState {
        &self.local
    }

    /// Whether no summary is missing, but of members that do not reply.
    pub(crate) fn is_synced(&self) -> bool {
        self.missing.values().all(|failures| *failures >= repair::MAX_FAILED_ASKS)
    }

    /// Whether a live member has no summary in the view, and none is expected soon.
    pub(crate) fn has_given_up_on(&self, node: NodeId) -> bool {
        let is_stateless = self.view.get(node).is_some_and(|member| member.summary.is_none());
        let failures = self.missing.get(&node);
        is_stateless && failures.is_none_or(|failures| *failures >= repair::MAX_FAILED_ASKS)
    }

    /// Returns the number of the version that has the present state of this node, if it is signed.
    pub(crate) fn signed_number(&self) -> Option<u64> {
        (!self.has_unsigned).then_some(self.number)
    }

    /// The number of the version that this node has signed last.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Whether the pushes of this node's versions up to `number` have ended.
    pub(crate) fn has_pushed(&self, number: u64) -> bool {
        self.own_pushes.range(..=number).next().is_none()
    }

    pub(crate) fn stats(&self) -> Stats {
        Stats { bytes: self.store.bytes(), skipped: self.store.skipped(), ..self.stats }
    }

    pub(crate) fn count_malformed(&mut self) {
        self.stats.malformed += 1;
    }

    pub(crate) fn count_overflow(&mut self) {
        self.stats.overflowed += 1;
    }

    /// The source of random choices, which has the seed of the node.
    #[cfg(feature = "typed")]
    pub(crate) fn rng(&mut self) -> &mut StdRng {
        &mut self.rng
    }

    /// Returns whether the view, or what is missing from it, has changed since the last call.
    pub(crate) fn take_view_change(&mut self) -> bool {
        mem::take(&mut self.has_view_changed)
    }

    pub(crate) fn take_calls(&mut self) -> Vec<(Call, Message)> {
        mem::take(&mut self.calls)
    }

    /// Returns the state that this node would have after an edit.
    pub(crate) fn edited(&self, edit: &Edit) -> Result<MemberState, StateError> {
        edit.apply_within(&self.local, self.max_local)
    }

    /// Changes the state of this node. The next [`wake`](Self::wake) signs it.
    pub(crate) fn update(&mut self, edit: &Edit) -> Result<(), StateError> {
        let state = self.degraded.edit(self.own, &self.local, edit, self.max_local)?;
        if state != self.local {
            self.local = state.clone();
            self.has_unsigned = true;
            self.show(self.own, Some(state.clone()), Some(state));
        }
        Ok(())
    }

    /// Notes that the program reads states. Other members probably run the same program, so this node
    /// signs even an empty state, and spares them the request for it.
    pub(crate) fn want(&mut self) {
        if !mem::replace(&mut self.is_wanted, true) {
            self.has_unsigned |= self.store.get(self.own).is_none();
        }
    }

    /// When [`wake`](Self::wake) has something to do.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let calls = (!self.calls.is_empty()).then_some(Duration::ZERO);
        // The wait from the start of the clock is the time at which the quota allows it.
        let signing =
            self.has_unsigned.then(|| self.signing_quota.wait(1, SIGNING_RATE, Duration::ZERO));
        let pull = self.next_pull().map(|(due, _)| due);
        [calls, signing, pull, self.round_due(), self.asks_due(), self.store.next_expiry()]
            .into_iter()
            .flatten()
            .min()
    }

    pub(crate) fn wake(&mut self, now: Duration) {
        self.sign_if_due(now);
        self.store.expire(now, |node| self.view.departed(node).is_some());
        if self.round_due().is_some_and(|due| due <= now) {
            self.start_round();
        }
        if self.asks_due().is_some_and(|due| due <= now) {
            self.ask_members(now);
        }
        self.start_pulls(now);
    }

    /// Handles a request, and returns its reply; `None` if the message is no request.
    pub(crate) fn on_request(
        &mut self,
        now: Duration,
        from: NodeId,
        request: Message,
    ) -> Option<Message> {
        match request {
            Message::Push { bound, head, contents } => {
                Some(self.on_push(now, from, bound, head, contents, None))
            }
            Message::LargePush { changes, push } => {
                let Message::Push { bound, head, contents } = *push else { return None };
                Some(self.on_push(now, from, bound, head, contents, Some(&changes)))
            }
            Message::Pull { node, oldest, since, max_len } => {
                Some(self.on_pull(node, oldest, since, max_len))
            }
            Message::Sum(sum) => Some(self.on_sum(sum)),
            Message::Versions { ranges, versions } => {
                Some(self.on_versions(now, from, ranges, &versions))
            }
            Message::Fetch(nodes) => Some(self.on_fetch(now, nodes)),
            _ => None,
        }
    }

    /// Handles the reply to a call, or its failure.
    pub(crate) fn on_reply(&mut self, now: Duration, call: Call, reply: Option<Message>) {
        match (call.step, reply) {
            (Step::Push(push), reply) => self.on_pushed(push, reply.as_ref()),
            (Step::Pull { of, .. }, reply) => self.on_pulled(now, call.to, of, reply),
            (Step::Look { epoch }, reply) => self.on_looked(now, call.to, epoch, reply),
            (Step::Sum, Some(Message::Ranges(sums))) => self.on_ranges(now, call.to, &sums),
            (_, Some(Message::States { has_more, states })) => {
                self.on_states(now, call, has_more, states);
            }
            (_, reply) => self.on_no_states(now, call, reply.is_some()),
        }
    }

    /// Signs the state of this node and pushes it, if it has changed and the quota allows.
    fn sign_if_due(&mut self, now: Duration) {
        let Some(epoch) = self.view.get(self.own).map(|member| member.epoch()) else { return };
        if !self.has_unsigned || !self.signing_quota.try_take(1, SIGNING_RATE, now) {
            return;
        }
        self.has_unsigned = false;
        self.stats.signed += 1;
        let local = self.local.clone();
        let summary = local.is_large().then(|| Digest::of(&local).add_to(&local.summary()));
        let (version, state) =
            Version { epoch, number: self.number }.next(summary.as_ref().unwrap_or(&local));
        self.number = version.number;
        let mut head = Head::unsigned(self.own, version, &state);
        head.signature = (self.sign)(&head.digest(&self.cluster));
        let previous = self.store.state(self.own);
        let delta = previous.map(|previous| Bytes::from(previous.delta_to(&state)));
        self.keep(now, head.clone(), state.clone(), delta);
        if let Some(since) = self.store.large(self.own).map(Large::revision) {
            let changes = Changes::of(&local, since, MAX_PUSHED);
            self.keep_whole(now, Whole::new(head, state, local), changes);
        }
        self.push_to_children(self.own, self.own);
    }

    /// Stores a version that is genuine and newer than the known one.
    fn keep(&mut self, now: Duration, head: Head, state: MemberState, delta: Option<Bytes>) {
        let node = head.node;
        let displaced = self.store.insert(head, state, delta, self.own);
        displaced.into_iter().chain([node]).for_each(|node| self.reconcile(now, node));
        self.repair.schedule.on_change(now);
    }

    /// Logs that the state of a member does not arrive. One cause often affects many members.
    fn report_missing(&mut self, now: Duration, member: NodeId, problem: &str) {
        let name = self.view.get(member).map(crate::Member::name);
        if self.warnings.try_take(1, WARNING_RATE, now) {
            warn!(%member, name, "{problem}");
        } else {
            info!(%member, name, "{problem}");
        }
    }

    /// Puts the state and the summary of a live member into the view.
    fn show(&mut self, node: NodeId, state: Option<MemberState>, summary: Option<MemberState>) {
        let Some(index) = self.view.index(node) else { return };
        let [state, summary] =
            [state, summary].map(|state| Some(self.degraded.shown(node, state?)));
        let shown = &self.view.members[index];
        if shown.state != state || shown.summary != summary {
            let member = &mut Arc::make_mut(&mut self.view.members)[index];
            member.state = state;
            member.summary = summary;
            self.has_view_changed = true;
        }
    }
}

/// The most bytes of all states on a node by default. Beyond it the largest are not held, which
/// [`Stats::skipped`] shows.
pub const MAX_ALL_STATES: usize = 64 << 20;
/// A node signs ten versions a second, and as many at once. Changes in between are merged.
const SIGNING_RATE: Rate = Rate::per_second(10, 10);
/// It accepts twice as many of each other member.
const ACCEPTED_RATE: Rate = Rate::per_second(20, 20);
/// Further states that do not arrive are logged at a lower level.
const WARNING_RATE: Rate = Rate::new(1, Duration::from_secs(60), 1);

#[cfg(test)]
mod tests;
