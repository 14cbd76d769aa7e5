//! The membership state machine: inputs go in, outputs come out.

mod receive;
mod send;
mod timers;

pub(crate) mod crash;
mod degradation;
mod exchange;
mod forget;
mod identity;
pub(crate) mod incidents;
mod outage;
mod suspect;
mod sweep;
mod update;

mod broadcasts;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use rand::{Rng, RngExt};
use rumormill_endpoint::Features;
use rumormill_endpoint::flow::Receipt;
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::broadcaster::Broadcaster,
    config::Config,
    conns::{Conns, Unreported},
    counters::Counters,
    detector::{
        neighbors::Contacts,
        probe::{Awareness, Prober},
        starvation::Starvation,
        sweep::Sweeper,
    },
    encoding::{Zone, remove_features},
    members::{
        forget::Forgotten, key_conflict::Process, leave::Leave, member::Member,
        membership::Membership, metadata::MetadataStore, table::MemberTable,
    },
    message::encode_record,
    outbox::{Outbox, queue::BroadcastQueue},
    output::{Event, Input, Output, Via},
    signed::{
        record::{Profile, ProfileError, Record, RecordHeader, RecordState, Version},
        signer::{ClusterSigner, Signer},
    },
    time::{EXPIRE_EVERY, Time},
};

/// The membership of one node, as a state machine without a clock, sockets or randomness of its
/// own.
///
/// After each [`handle`](Self::handle) and [`wake`](Self::wake), take all outputs with
/// [`poll`](Self::poll). Call `wake` at [`deadline`](Self::deadline). The outcome depends only on these
/// calls, and on what the signer and the [conns](Self::with_conns) answer.
#[derive(Debug)]
pub struct Swim<S: ?Sized> {
    config: Config,
    profile: Profile,
    own: Record,
    metadata: MetadataStore,
    table: MemberTable,
    prober: Prober,
    sweeper: Sweeper,
    awareness: Awareness,
    starvation: Starvation,
    outage: outage::Outage,
    crashes: crash::Crashes,
    degradation: degradation::Degradation,
    incident_log: incidents::IncidentLog,
    /// Members that were forgotten on request, for those that do not know it yet.
    forget_queue: BroadcastQueue<NodeId>,
    pub(crate) broadcaster: Broadcaster,
    /// The zone that this node's records are to have.
    zone: Zone,
    leave: Option<Leave>,
    timers: Timers,
    exchanges: exchange::Exchanges,
    contacts: Contacts,
    /// The accusations of each accuser in the current minute, and when that minute began.
    accusation_counts: BTreeMap<NodeId, (Time, usize)>,
    /// Whether the message that is being handled shows that its sender needs this node's record.
    owes_record: bool,
    /// The forgotten members that the sender of that message has told of.
    known_forgotten: Vec<Forgotten>,
    process: Process,
    /// The record of the process that continues with this node's key, once this one has ended for it.
    successor: Option<Record>,
    /// The unknown nodes that were asked to authenticate themselves, and when.
    challenged: BTreeMap<NodeId, Time>,
    /// The latest time that a caller has passed in.
    last_call: Time,
    conns: Arc<dyn Conns>,
    outbox: Outbox,
    counters: Counters,
    is_over: bool,
    /// The last field, so that a reference coerces to one with a `dyn Signer`.
    signer: ClusterSigner<S>,
}

/// What a node starts with.
// Complete: only our own crates use it, and they match or build all of it.
#[derive(Clone, Debug)]
pub struct Start {
    /// The name of its cluster. What is signed in one cluster is invalid in another.
    pub cluster: Box<str>,
    /// The random number of this start, which is also the session of the endpoint's frames.
    pub session: u64,
    /// Higher than at every earlier start, for example the milliseconds since 1970.
    pub epoch: u64,
    /// What its first record says.
    pub profile: Profile,
}

/// When each periodic task is due.
#[derive(Debug)]
struct Timers {
    probe: Time,
    /// When the current probe was sent.
    probe_began: Time,
    gossip: Time,
    exchange: Option<Time>,
    heal: Option<Time>,
    /// When to exchange state again after a join.
    follow_up_exchange: Option<Time>,
    re_sign: Time,
    expire: Time,
}

impl<S: Signer> Swim<S> {
    /// Creates a node that knows no other member yet; [`Input::Contact`] introduces the first one.
    ///
    /// # Errors
    /// [`ProfileError`] if no record can hold the profile.
    pub fn new(
        config: Config,
        signer: S,
        start: Start,
        now: Time,
        rng: &mut impl Rng,
    ) -> Result<Self, ProfileError> {
        start.profile.check()?;
        let profile = with_quota(start.profile.with_features(), &config);
        let signer = ClusterSigner::new(signer, &start.cluster);
        signer.check()?;
        let version = Version { epoch: start.epoch, n: 1 };
        let session = start.session;
        let issued = signer.unix_seconds(now);
        let header = RecordHeader { session, version, state: RecordState::Alive, issued };
        let own = Record::sign(header, profile.clone(), &signer);
        let mut swim = Self {
            table: MemberTable::new(&config),
            forget_queue: BroadcastQueue::new(config.members_max.max(64)),
            timers: Timers::new(&config, now, rng),
            prober: Prober::new(own.node),
            sweeper: Sweeper::default(),
            awareness: Awareness::default(),
            starvation: Starvation::default(),
            outage: outage::Outage::default(),
            crashes: crash::Crashes::default(),
            degradation: degradation::Degradation::new(&config),
            broadcaster: Broadcaster::new(&config, &own, now, rng),
            zone: Zone::NONE,
            incident_log: incidents::IncidentLog::default(),
            leave: None,
            exchanges: exchange::Exchanges::default(),
            contacts: Contacts::default(),
            accusation_counts: BTreeMap::new(),
            owes_record: false,
            known_forgotten: Vec::new(),
            process: Process::new(issued),
            successor: None,
            challenged: BTreeMap::new(),
            last_call: now,
            conns: Arc::new(Unreported),
            outbox: Outbox::new(&config, now),
            counters: Counters::default(),
            is_over: false,
            config,
            signer,
            profile,
            own,
            metadata: MetadataStore::default(),
        };
        swim.queue_own_record();
        Ok(swim)
    }

    /// Sets the conns that carry the messages. Without them, each member counts as responsive, and no
    /// uplink as full.
    #[must_use]
    pub fn with_conns(self, conns: Arc<dyn Conns>) -> Self {
        Self { conns, ..self }
    }

    /// Handles an input.
    pub fn handle(&mut self, now: Time, input: Input, rng: &mut impl Rng) {
        self.as_dyn().on_input(now, input, rng);
    }

    /// Does what is due. A call that comes too early changes nothing; one that comes late is
    /// handled as a pause of this node.
    pub fn wake(&mut self, now: Time, rng: &mut impl Rng) {
        self.as_dyn().on_timers(now, rng);
    }

    /// When [`wake`](Self::wake) has to be called, unless an input comes earlier.
    pub fn deadline(&self) -> Option<Time> {
        Swim::dyn_next_due(self)
    }

    /// Erases the type of the signer. What is called on the result is compiled once, in this crate
    /// and with its optimisation, and not for each signer in each program.
    pub(crate) fn as_dyn(&mut self) -> &mut Swim<dyn Signer + '_> {
        self
    }
}

impl Swim<dyn Signer + '_> {
    fn on_input(&mut self, now: Time, input: Input, rng: &mut dyn Rng) {
        if self.is_over {
            return;
        }
        self.handle_pause(now);
        match input {
            Input::Received { from, bytes } => self.receive(now, from, &bytes, rng),
            Input::Contact(node) if node != self.node() => {
                self.schedule_follow_up_exchange(now);
                self.request_state(node, Via::Stream);
                self.broadcasting().exchange_watermarks(node, now);
            }
            Input::Contact(_) => (),
            Input::Unreachable(node) => self.prober.on_unreachable(node),
            Input::Changed(profile) => self.set_profile(profile, now),
            Input::Described(metadata) => {
                let profile = Profile { metadata, ..self.profile.clone() };
                self.set_profile(profile, now);
            }
            Input::Leave(timeout) => {
                self.broadcasting().flush_batches(now);
                self.begin_leave(now, timeout, rng);
            }
        }
    }

    /// Not generic, for the reason that [`Swim::as_dyn`] gives.
    fn dyn_next_due(&self) -> Option<Time> {
        self.next_due()
    }
}

impl<S: Signer + ?Sized> Swim<S> {
    fn next_due(&self) -> Option<Time> {
        if self.is_over {
            return None;
        }
        let probe = self.prober.current.as_ref().and_then(|probe| probe.escalate_at);
        let gossip = self.config.gossip_interval.filter(|_| self.has_updates());
        let regular = [
            (!self.prober.order().is_empty()).then_some(self.timers.probe),
            probe,
            self.sweeper.current.as_ref().map(|sweep| sweep.round_end),
            gossip.map(|_| self.timers.gossip),
            self.timers.exchange.filter(|_| self.table.live_count() > 0),
            self.timers.heal.filter(|_| self.has_absent()),
            self.timers.follow_up_exchange,
            Some(self.timers.re_sign),
            Some(self.timers.expire),
            self.prober.next_indirect_due(),
            self.table.next_due(),
            self.next_alert_due(),
            self.degradation.next_due(),
            self.metadata.next_due(),
            self.broadcaster.next_due(&self.config, !self.prober.order().is_empty()),
            self.leave.as_ref().map(Leave::next_due),
        ];
        regular.into_iter().flatten().min()
    }

    /// Returns the next output, or `None` until there is another input or `wake`.
    pub fn poll(&mut self) -> Option<Output> {
        self.poll_with_receipt().map(|(output, _)| output)
    }

    /// Like [`poll`](Self::poll), for a caller that [keeps receipts](crate::Conns::keeps_receipts).
    pub fn poll_with_receipt(&mut self) -> Option<(Output, Option<Receipt>)> {
        self.outbox.outputs.pop_front()
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.own.node
    }

    /// The current record of this node.
    pub fn own(&self) -> &Record {
        &self.own
    }

    /// All other known members by id, including those that failed or left.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.table.iter()
    }

    /// The member with this id.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.table.get(node)
    }

    pub(crate) fn own_metadata(&self) -> Bytes {
        self.profile.metadata.clone()
    }

    /// The metadata of a member; `None` until the first ones have arrived. After a change, the former
    /// ones are returned until [`Event::Described`] reports the new ones.
    pub fn metadata(&self, node: NodeId) -> Option<Bytes> {
        let record = &self.table.get(node)?.record;
        self.metadata.latest(node, &record.metadata)
    }

    /// The number of other members that are alive or suspected.
    pub fn live(&self) -> usize {
        self.table.live_count()
    }

    /// The live member that holds this name, this node excluded.
    pub fn named(&self, name: &str) -> Option<NodeId> {
        self.table.names().holder(name)
    }

    /// The local health score, from 0 to 8: how slow this node considers itself.
    pub fn health(&self) -> u32 {
        self.awareness.score()
    }

    /// What was carried, refused or dropped.
    pub fn counters(&self) -> Counters {
        self.broadcaster.count(&Counters {
            spread_dropped: self.outbox.updates.dropped + self.forget_queue.dropped,
            unsent: self.outbox.unsent,
            unserved: self.outbox.unserved,
            ..self.counters
        })
    }

    /// Returns the record of the process that continues with this node's key, if this one has ended
    /// because of it.
    pub fn successor(&self) -> Option<&Record> {
        self.successor.as_ref()
    }

    /// Handles that the system clock was set, or that the machine has slept. Either leaves a wrong
    /// date on this node's record, and after a long sleep the other members have forgotten it.
    pub fn clock_changed(&mut self, now: Time) {
        // An ack from before the sleep does not come any more.
        self.prober.current = None;
        self.sweeper.current = None;
        if !self.is_over && self.own.state == RecordState::Alive {
            self.reissue(RecordState::Alive, now);
        }
    }

    /// Whether membership has ended, because this node has left or another process uses its key.
    /// Nothing more will come out of it.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Sets whether this node probes all members, or only its neighbors.
    pub(crate) fn set_probes_all(&mut self, probes_all: bool) {
        self.prober.set_probes_all(probes_all);
    }

    /// The number of live members, this node included.
    fn size(&self) -> usize {
        self.table.live_count() + 1
    }

    fn membership(&self) -> Membership<'_> {
        let Self { own, table, prober, conns, process, .. } = self;
        Membership { own, table, prober, conns: &**conns, member_since: process.member_since }
    }

    fn has_updates(&self) -> bool {
        let has_news = !self.outbox.updates.is_empty() || !self.forget_queue.is_empty();
        has_news && !self.prober.order().is_empty()
    }

    fn event(&mut self, event: Event) {
        self.outbox.emit(Output::Event(event));
    }

    fn set_profile(&mut self, profile: Profile, now: Time) {
        if self.own.state == RecordState::Alive && profile.check().is_ok() {
            let name = profile.name.clone();
            self.profile = with_quota(profile.with_features(), &self.config);
            self.reissue(RecordState::Alive, now);
            self.check_name(&name, self.node());
        }
    }

    /// Signs a new record, which replaces all earlier ones.
    fn reissue(&mut self, state: RecordState, now: Time) {
        let Version { epoch, n } = self.own.version;
        self.reissue_as(Version { epoch, n: n.saturating_add(1) }, state, now);
    }

    fn reissue_as(&mut self, version: Version, state: RecordState, now: Time) {
        let session = self.own.session;
        let issued = self.signer.unix_seconds(now);
        let header = RecordHeader { session, version, state, issued };
        let profile = self.with_zone(self.crashes.advertised(self.profile.clone()));
        let profile = self.degradation.condition().mark(&profile);
        self.own = Record::sign(header, profile, &self.signer);
        self.queue_own_record();
    }

    fn queue_own_record(&mut self) {
        self.outbox.updates.put_record(self.own.node, encode_record(&self.own));
    }
}

/// Returns the profile for a node's records. Origins would overrun one that has lowered its quota, so its records
/// lack the feature.
fn with_quota(mut profile: Profile, config: &Config) -> Profile {
    if !config.rumors.quota().is_high() {
        remove_features(&mut profile.addresses, Features::HIGH_QUOTA);
    }
    profile
}

impl Timers {
    /// Starts the periodic tasks at random points of their intervals, so that nodes that start
    /// together do not stay in step.
    fn new(config: &Config, now: Time, rng: &mut dyn Rng) -> Self {
        let mut within = |interval: Duration| now + interval.mul_f64(rng.random());
        Self {
            probe: within(config.probe_interval),
            probe_began: now,
            gossip: now,
            exchange: config.exchange_interval.map(&mut within),
            heal: config.heal_interval.map(&mut within),
            follow_up_exchange: None,
            re_sign: now + config.resign_interval,
            expire: now + EXPIRE_EVERY,
        }
    }
}

#[cfg(test)]
mod tests;
