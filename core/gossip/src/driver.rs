//! Runs the membership state machine with an endpoint and a clock.

// The docs of `Gossip` list its methods in the order of these modules.
mod broadcast_request;
pub(crate) mod internals;
pub(crate) mod topic;

mod crash_checks;
mod degraded;
#[cfg(feature = "stream")]
mod event_stream;
mod exclusion;
mod gap_log;
mod incidents;
mod member_list;
mod outputs;
mod peers;
mod publish_queue;
mod reachability;
mod rumor_channel;
mod search;
mod sources;
mod subscriber_queue;
pub(crate) mod subscription;
mod topic_hub;
#[cfg(feature = "typed")]
pub(crate) mod typed_topic;
pub(crate) mod zone;

use std::{
    future::{pending, ready},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng};
use rumormill_endpoint::{Clock, Endpoint, Error as EndpointError, Inbox, Message, flow::Flow};
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::{broadcast, mpsc, oneshot, watch},
    task::{JoinHandle, yield_now},
    time::{Instant, Sleep, sleep_until, timeout},
};
use tracing::{Instrument, debug, debug_span};

use self::internals::GossipInternals;
use crate::{
    Config, Counters, Event, ForgetError, Grant, Incidents, Input, LeaveReport, MAX_METADATA,
    MemberInfo, Profile, ProfileError, Reach, Signer, Start, Swim, Time, Via,
    broadcast::{quota_config::QuotaConfig, tree::wire::is_tree_message},
    driver::{
        broadcast_request::{BroadcastRequest, Broadcasts},
        crash_checks::CrashChecks,
        member_list::MemberList,
        peers::FormerMembers,
        reachability::Reachability,
        rumor_channel::{RumorChannel, RumorSender},
        search::SearchInbox,
        sources::{Sources, Work, when_woken},
    },
    ordered_watch,
    relay::{Relay, RelayHandle, RelayRates},
};

#[cfg(feature = "stream")]
pub use event_stream::EventStream;
#[cfg(feature = "stream")]
pub use event_stream::MissedEvents;

pub use exclusion::Exclusion;
pub use rumor_channel::{RumorEvent, RumorReceiver};

/// The membership of a node in its cluster, over an endpoint.
///
/// Dropping it ends membership without notice, as a crash would; [`leave`](Self::leave) tells the
/// other members.
pub struct Gossip {
    endpoint: Arc<Endpoint>,
    commands: mpsc::Sender<Command>,
    members: ordered_watch::Receiver<Vec<MemberInfo>>,
    own_member: watch::Receiver<MemberInfo>,
    /// Since when each member has its status, by id.
    status_times: watch::Receiver<Vec<member_list::StatusTime>>,
    brokers: watch::Receiver<Vec<(NodeId, Addr)>>,
    reach: watch::Receiver<Reach>,
    removals: broadcast::Sender<NodeId>,
    events: broadcast::Sender<Event>,
    rumor_channel: Arc<RumorChannel>,
    topics: Arc<topic_hub::TopicHub>,
    counters: watch::Receiver<Counters>,
    incidents: watch::Receiver<Incidents>,
    key_conflict: watch::Receiver<Option<KeyConflict>>,
    exclusion: watch::Sender<Option<Exclusion>>,
    unsent: Arc<AtomicU64>,
    degraded: Arc<degraded::Degraded>,
    relay: RelayHandle,
    search_inbox: Arc<SearchInbox>,
    detects_crashes: Arc<AtomicBool>,
    task: Mutex<Option<JoinHandle<()>>>,
}

/// The process that continues with this node's key, after this one has ended for it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyConflict {
    /// Its addresses, as far as this version can read them.
    pub addresses: Vec<Addr>,
    /// Its session.
    pub session: u64,
}

/// Why a node could not join.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The endpoint could not connect to the address.
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    /// Membership has ended: this node has left, or another process uses its key.
    #[error("membership has ended; start it again")]
    Over,
    /// The node at the address sent no members: it runs no membership, or has left.
    #[error("{0} replies but sends no members; unless it is only busy, join another one")]
    Silent(NodeId),
}

rumormill_primitives::readable_debug!(JoinError);

#[derive(Debug)]
enum Command {
    Broadcast(BroadcastRequest),
    Contact(NodeId),
    Forget(NodeId, oneshot::Sender<Result<(), ForgetError>>),
    Recheck(Recheck),
    SetProfile(Profile),
    SetMetadata(Bytes),
    Leave(Duration, oneshot::Sender<LeaveReport>),
}

/// Signs with the key of an endpoint.
struct EndpointSigner(Arc<Endpoint>);

/// How much of the admission of each member is checked.
#[derive(Clone, Copy, Debug)]
enum Recheck {
    All,
    /// All but the signatures, which were verified when the records arrived.
    Tickets,
}

impl Signer for EndpointSigner {
    fn node(&self) -> NodeId {
        self.0.node()
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        self.0.internals().sign(purpose, digest)
    }

    fn admits(&self, node: NodeId, ticket: &[u8]) -> Grant {
        match self.0.admits(node, ticket) {
            Ok(Some(ticket)) => Grant::Named(ticket.name),
            Ok(None) => Grant::Member,
            Err(_) => Grant::None,
        }
    }

    fn unix_seconds(&self, _now: Time) -> u64 {
        self.0.internals().clock().unix_seconds()
    }

    fn ticket(&self) -> Bytes {
        self.0.ticket()
    }
}

impl Gossip {
    /// Starts the membership of the endpoint's node. `inboxes` are those of the endpoint for
    /// control and gossip, and it takes all messages from them.
    ///
    /// Must be called inside a tokio runtime. With a `seed`, all random choices are repeatable, for
    /// simulations; without one, they are seeded by the system.
    ///
    /// # Errors
    /// [`ProfileError`] if no record can hold the profile.
    pub fn start(
        endpoint: Arc<Endpoint>,
        inboxes: [Inbox; 2],
        config: Config,
        profile: Profile,
        seed: Option<u64>,
    ) -> Result<Self, ProfileError> {
        let config = peers::clamp_config(config, &endpoint);
        let quota = QuotaConfig::from(&config.rumors);
        let topics = quota.for_topics().values;
        debug!(?topics, rumors = ?quota.low().values, "computed the quotas");
        let mut rng = seed.map_or_else(rand::make_rng, StdRng::seed_from_u64);
        let clock = endpoint.internals().clock();
        let broadcasts = Broadcasts::new(&config.rumors, quota, clock);
        let start = Start {
            cluster: endpoint.cluster().into(),
            session: endpoint.internals().session(),
            epoch: clock.millis(),
            profile,
        };
        let relay_rates = RelayRates::from(&config);
        let signer = EndpointSigner(endpoint.clone());
        let swim = Swim::new(config, signer, start, now(&clock), &mut rng)?;
        let swim = swim.with_conns(endpoint.clone());
        let (commands, command_receiver) = mpsc::channel(MAX_COMMANDS);
        let member_list = MemberList::default();
        let members = member_list.members.subscribe();
        let brokers = member_list.brokers.subscribe();
        let reach = member_list.reach.subscribe();
        let removals = member_list.removals.clone();
        let status_times = member_list.status_times.subscribe();
        let events = broadcast::Sender::new(MAX_EVENTS);
        let unsent = Arc::default();
        let rumor_channel = Arc::<RumorChannel>::default();
        let (counters_sender, counters) = watch::channel(swim.counters());
        let (incidents_sender, incidents) = watch::channel(swim.incidents());
        let (key_conflict_sender, key_conflict) = watch::channel(None);
        let (own_member_sender, own_member) = watch::channel(member_list::own_info(&swim));
        let endpoint_events = endpoint.events();
        let span = debug_span!(parent: None, "gossip", local = %endpoint.node());
        let relay = Relay::start(endpoint.clone(), members.clone(), relay_rates, span.clone());
        let relay_handle = relay.handle();
        let detects_crashes = Arc::new(AtomicBool::new(true));
        let driver = Driver {
            endpoint: endpoint.clone(),
            clock_offset: clock_offset(&clock),
            clock,
            swim,
            member_list,
            own_member_sender,
            former_members: FormerMembers::default(),
            events: events.clone(),
            rumor_sender: RumorSender(Arc::clone(&rumor_channel)),
            broadcasts,
            counters_sender,
            incidents_sender,
            key_conflict_sender,
            unsent: Arc::clone(&unsent),
            degraded: Arc::default(),
            reachability: Reachability::default(),
            relay,
            search_inbox: Arc::default(),
            leave_reply: None,
        };
        let topics = Arc::clone(&driver.broadcasts.hub);
        let degraded = Arc::clone(&driver.degraded);
        let search_inbox = Arc::clone(&driver.search_inbox);
        let [control, gossip] = inboxes;
        let crash_checks = CrashChecks::new(endpoint.clone(), detects_crashes.clone());
        let sources =
            Sources { commands: command_receiver, crash_checks, control, endpoint_events };
        let run = driver.run(sources, gossip, rng);
        let task = tokio::spawn(endpoint.internals().pausable(Box::pin(run.instrument(span))));
        let task = Mutex::new(Some(task));
        Ok(Self {
            endpoint,
            commands,
            members,
            own_member,
            status_times,
            brokers,
            reach,
            removals,
            events,
            rumor_channel,
            topics,
            counters,
            incidents,
            key_conflict,
            exclusion: watch::Sender::new(None),
            unsent,
            degraded,
            relay: relay_handle,
            search_inbox,
            detects_crashes,
            task,
        })
    }

    /// Joins the cluster of the node at `addr`. Returns once the members that this node knows are
    /// known here, itself included, and how far their topics have come. [`events`](Self::events)
    /// reports each of them, and those that come later.
    ///
    /// # Errors
    /// [`JoinError`].
    ///
    /// # Cancel safety
    /// Dropping the future may leave a conn to the node, and members may still be added.
    pub async fn join(&self, addr: &Addr) -> Result<NodeId, JoinError> {
        self.internals().join_connected(self.endpoint.internals().connect_once(addr).await?).await
    }

    /// Whether a seed will still reply to the last request of a join. One that many nodes join acks a request long
    /// before it replies, and would send all its members for each repetition.
    fn is_reply_pending(&self, seed: NodeId) -> bool {
        // A seed that is listed as gone may have replied, and its refutation may be lost.
        let is_listed = self.members.borrow().iter().any(|member| member.node == seed);
        let status = self.endpoint.internals().peer_report(seed).gossip(Flow::DEFAULT);
        status.is_some_and(|status| status.in_flight > 0 || !(status.has_datagrams || is_listed))
    }

    /// All other known members by id, including those that failed or left.
    pub fn members(&self) -> Vec<MemberInfo> {
        self.members.borrow().clone()
    }

    /// The other members that are alive, as far as this node knows, by id. Those under suspicion
    /// count as alive.
    pub fn live_members(&self) -> Vec<MemberInfo> {
        let members = self.members.borrow();
        members.iter().filter(|member| member.standing.is_live()).cloned().collect()
    }

    /// The addresses that other live members announce for their brokers, by id. Whether they may be
    /// dialled is not checked.
    pub fn brokers(&self) -> watch::Receiver<Vec<(NodeId, Addr)>> {
        self.brokers.clone()
    }

    /// How long a member has had its status, as far as this node knows; `None` if it knows no such
    /// member. A member that had failed or left before this node joined counts from the join. That of a
    /// [degraded](Self::degraded_members) member counts from its degradation.
    pub fn status_since(&self, node: NodeId) -> Option<Duration> {
        let times = self.status_times.borrow();
        let index = times.binary_search_by_key(&node, |time| time.node).ok()?;
        Some(now(&self.endpoint.internals().clock()).since(times[index].since))
    }

    /// Forgets a member that has failed or left and will not return, in the whole cluster: no member
    /// lists or contacts it any more. This is no ban: if the node starts again, or was only
    /// unreachable, it is a member again as soon as it contacts one.
    ///
    /// Returns once this node has forgotten it; the others follow within seconds. A member that was
    /// forgotten before may be forgotten again, in case others still know it.
    ///
    /// # Errors
    /// [`ForgetError`]; nothing has changed.
    ///
    /// # Cancel safety
    /// Dropping the future may or may not prevent it.
    pub async fn forget(&self, node: NodeId) -> Result<(), ForgetError> {
        let (reply, result) = oneshot::channel();
        let command = Command::Forget(node, reply);
        self.commands.send(command).await.map_err(|_| ForgetError::Over)?;
        result.await.unwrap_or(Err(ForgetError::Over))
    }

    /// Waits until the members satisfy `is_enough`, and returns them. If membership ends before, it
    /// returns the last known members. Cancel-safe.
    pub async fn wait_for(
        &self,
        mut is_enough: impl FnMut(&Vec<MemberInfo>) -> bool,
    ) -> Vec<MemberInfo> {
        let mut members = self.members.clone();
        loop {
            if let Some(seen) = Some(members.borrow_and_update()).filter(|seen| is_enough(seen)) {
                return seen.clone();
            }
            if members.changed().await.is_err() {
                return self.members();
            }
        }
    }

    /// Subscribes to membership events from now on. A slow receiver misses the oldest events, and
    /// learns how many.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.events.subscribe()
    }

    /// Subscribes to membership events from now on, as a `Stream`.
    #[cfg(feature = "stream")]
    pub fn event_stream(&self) -> EventStream {
        EventStream::new(self.events(), self.key_conflict.clone())
    }

    /// What was carried, refused or dropped so far.
    pub fn counters(&self) -> Counters {
        let counters = *self.counters.borrow();
        self.relay.count(&self.topics.count(&counters))
    }

    /// Messages that the endpoint did not accept. They need no attention, since messages are
    /// repeated.
    pub fn unsent(&self) -> u64 {
        self.unsent.load(Relaxed)
    }

    /// Waits until another process continues with this node's key, and this one has ended because of it.
    /// Unlike [`events`](Self::events), it also reports what happened before the call. Cancel-safe.
    pub async fn key_conflict(&self) -> KeyConflict {
        let mut conflict = self.key_conflict.clone();
        // The guard ends with this statement, so that the future is `Send`.
        let found = conflict.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        match found {
            Some(conflict) => conflict,
            None => pending().await,
        }
    }

    /// Whether membership has ended: this node has left, or another process has its key.
    pub fn is_over(&self) -> bool {
        self.commands.is_closed()
    }

    /// Changes the profile of this node.
    ///
    /// # Errors
    /// [`ProfileError`] if no record can hold it; nothing has changed.
    ///
    /// # Cancel safety
    /// Dropping the future changes nothing.
    pub async fn change(&self, profile: Profile) -> Result<(), ProfileError> {
        profile.check()?;
        // An error means that membership has ended, and there is nothing left to change.
        drop(self.commands.send(Command::SetProfile(profile)).await);
        Ok(())
    }

    /// Changes the metadata of this node. All other members fetch them.
    ///
    /// # Errors
    /// [`ProfileError::Metadata`] if they are longer than [`MAX_METADATA`]; nothing has changed.
    ///
    /// # Cancel safety
    /// Dropping the future changes nothing.
    pub async fn set_metadata(&self, metadata: impl Into<Bytes>) -> Result<(), ProfileError> {
        let metadata = metadata.into();
        if metadata.len() > MAX_METADATA {
            return Err(ProfileError::Metadata(metadata.len()));
        }
        drop(self.commands.send(Command::SetMetadata(metadata)).await);
        Ok(())
    }

    /// Leaves the cluster, and waits until enough members have confirmed it and have this node's topic
    /// messages, or until `timeout` has passed. Returns `None` if membership had ended before.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop the leave.
    pub async fn leave(&self, timeout: Duration) -> Option<LeaveReport> {
        let (reply, report) = oneshot::channel();
        self.commands.send(Command::Leave(timeout, reply)).await.ok()?;
        report.await.ok()
    }
}

impl GossipInternals<'_> {
    /// Like [`join`](Gossip::join), for a node to which the endpoint has just connected.
    pub async fn join_connected(&self, node: NodeId) -> Result<NodeId, JoinError> {
        let is_here = |member: &MemberInfo| member.node == node && member.standing.is_live();
        let mut asked = None;
        for _ in 0..MAX_JOIN_ATTEMPTS {
            // A seed that has restarted knows nothing of the last request.
            let session = self.endpoint.internals().live_session(node);
            if asked.replace(session) != Some(session) || !self.is_reply_pending(node) {
                self.commands.send(Command::Contact(node)).await.map_err(|_| JoinError::Over)?;
            }
            if node == self.endpoint.node() {
                return Ok(node);
            }
            // The request or its reply may have been lost with a conn.
            let seen =
                timeout(JOIN_REPLY_TIMEOUT, self.wait_for(|members| members.iter().any(is_here)))
                    .await;
            if seen.is_ok_and(|members| members.iter().any(is_here)) {
                self.topics.watermarks_settled().await;
                return Ok(node);
            }
        }
        Err(JoinError::Silent(node))
    }

    /// Begins an exchange of the lists of members with a node. Cancel-safe.
    pub async fn exchange_members(&self, node: NodeId) {
        // An error means that membership has ended.
        drop(self.commands.send(Command::Contact(node)).await);
    }

    /// Sets whether this member relays conns between other members that cannot dial each other. It
    /// does by default. Its own conns may be relayed by others in any case.
    pub fn set_relaying(&self, is_relaying: bool) {
        self.relay.set_enabled(is_relaying);
    }

    /// Sets whether a member that refuses dials is declared failed without the full suspicion. It is by
    /// default. If not, this node waits for the full suspicion of others, and they do so for this one.
    ///
    /// A change takes effect within a probe interval.
    pub fn set_crash_detection(&self, is_on: bool) {
        self.detects_crashes.store(is_on, Relaxed);
    }

    /// Removes the members that the endpoint does not admit any more, with their rumors. Call it after
    /// [`set_admission`](rumormill_endpoint::Endpoint::set_admission). Cancel-safe.
    pub async fn recheck_admission(&self) {
        drop(self.commands.send(Command::Recheck(Recheck::All)).await);
    }

    /// Like [`recheck_admission`](Self::recheck_admission), but verifies no signature. It suffices when
    /// tickets were revoked or time has passed. Cancel-safe.
    pub async fn recheck_tickets(&self) {
        drop(self.commands.send(Command::Recheck(Recheck::Tickets)).await);
    }
}

impl Drop for Gossip {
    fn drop(&mut self) {
        self.endpoint.internals().set_starved(false);
        self.topics.queue.close();
        let task = self.task.lock().take();
        task.iter().for_each(JoinHandle::abort);
    }
}

/// The state of the task that runs the membership.
struct Driver {
    endpoint: Arc<Endpoint>,
    clock: Clock,
    /// The seconds by which the system clock was ahead of the monotonic one.
    clock_offset: i64,
    swim: Swim<EndpointSigner>,
    member_list: MemberList,
    own_member_sender: watch::Sender<MemberInfo>,
    former_members: FormerMembers,
    events: broadcast::Sender<Event>,
    rumor_sender: RumorSender,
    broadcasts: Broadcasts,
    counters_sender: watch::Sender<Counters>,
    incidents_sender: watch::Sender<Incidents>,
    key_conflict_sender: watch::Sender<Option<KeyConflict>>,
    unsent: Arc<AtomicU64>,
    degraded: Arc<degraded::Degraded>,
    reachability: Reachability,
    relay: Relay,
    search_inbox: Arc<SearchInbox>,
    leave_reply: Option<oneshot::Sender<LeaveReport>>,
}

/// Wakes the state machine.
struct Timer {
    sleep: Pin<Box<Sleep>>,
    /// The deadline for which it is set, until it has fired. Most messages leave that as it is.
    deadline: Option<Option<Time>>,
    /// Since when the task has found a message each time that it looked.
    backlog_since: Option<Instant>,
}

impl Driver {
    async fn run(mut self, mut sources: Sources, mut gossip: Inbox, mut rng: StdRng) {
        self.deliver_topics(now(&self.clock));
        let mut timer = Timer {
            sleep: Box::pin(sleep_until(Instant::now())),
            deadline: None,
            backlog_since: None,
        };
        while !self.swim.is_over() {
            let work = {
                let next = pin!(sources.next());
                let next = pin!(when_woken(next));
                self.carry_broadcasts(next, &mut gossip, &mut timer, &mut rng).await
            };
            let input = match work {
                Work::Command(Command::Broadcast(request)) if self.broadcasts.is_quick() => {
                    self.broadcast(request);
                    continue;
                }
                Work::Command(command) => self.handle_command(command),
                Work::Connected(node) if self.swim.has_alert(node) => {
                    self.swim.as_dyn().inform_alerted(node, Via::Stream);
                    None
                }
                Work::Connected(_) => continue,
                Work::Crash(event) => {
                    self.on_crash_event(&mut sources.crash_checks, event, &mut rng);
                    None
                }
                Work::Input(input) => Some(input),
                Work::Stop => return,
                Work::Timer => None,
            };
            let is_promised = self.broadcasts.hub.is_promised.load(Relaxed);
            self.swim.broadcaster.set_topics_promised(is_promised);
            if input.is_none() {
                self.take_arrived(&mut sources.control, &mut rng).await;
            }
            let now = now(&self.clock);
            self.check_clock(now);
            self.apply_degradation_switch(now);
            match input {
                Some(input) => self.handle_input(now, input, &mut rng),
                None => self.swim.wake(now, &mut rng),
            }
            self.check_crashes(&mut sources.crash_checks, now, &mut rng);
            self.endpoint.internals().set_starved(self.swim.restraint(now).is_starved);
            self.handle_outputs(now);
            self.check_reachability();
            self.broadcasts.hub.trim(now);
        }
    }

    /// Sends and receives broadcasts until there is other work.
    async fn carry_broadcasts(
        &mut self,
        mut next: Pin<&mut impl Future<Output = Work>>,
        gossip: &mut Inbox,
        timer: &mut Timer,
        rng: &mut StdRng,
    ) -> Work {
        loop {
            self.send_paced_rumors();
            self.send_topics().await;
            self.yield_to_subscribers().await;
            let deadline = self.swim.deadline();
            if timer.deadline.replace(deadline) != Some(deadline) {
                timer.sleep.as_mut().reset(self.next_wake(deadline));
            }
            // It is polled only if all else is pending.
            let idle = async {
                timer.backlog_since = None;
                pending().await
            };
            let endpoint = self.endpoint.internals();
            let message = tokio::select! {
                biased;
                // First, so that a flood of messages does not keep this node from probing.
                () = &mut timer.sleep => {
                    timer.deadline = None;
                    let backlog = timer.backlog_since.map_or(Duration::ZERO, |since| since.elapsed());
                    self.swim.on_own_wait(timer.sleep.deadline().elapsed(), backlog);
                    return Work::Timer;
                }
                work = &mut next => return work,
                node = self.former_members.next_reached() => return Work::Input(Input::Contact(node)),
                message = gossip.recv() => message,
                // Last, since each turn takes what is there.
                () = self.broadcasts.hub.queue.wake.notified() => continue,
                () = endpoint.gossip_taken(), if self.broadcasts.is_uplink_full => continue,
                () = idle => continue,
            };
            timer.backlog_since.get_or_insert_with(Instant::now);
            let Some(message) = message else { return Work::Stop };
            if is_tree_message(&message.bytes) {
                self.receive_broadcast(message.from, message.bytes, rng);
            } else if let Some(message) = self.relay.take(message)
                && let Some(Message { from, bytes, .. }) = self.search_inbox.take(message)
            {
                return Work::Input(Input::Received { from, bytes });
            }
        }
    }

    /// Handles the messages that have arrived before the state machine is woken. On a busy machine this
    /// task may run long after an ack has arrived, and would take its sender for a failed member.
    async fn take_arrived(&mut self, control: &mut Inbox, rng: &mut StdRng) {
        for _ in 0..READ_TASKS {
            yield_now().await;
        }
        let mut arrived = Vec::new();
        // Cancel-safe: either messages are taken into `arrived`, or there are none.
        tokio::select! {
            biased;
            _ = control.recv_many(&mut arrived) => (),
            () = ready(()) => (),
        }
        for Message { from, bytes, .. } in arrived {
            self.handle_input(now(&self.clock), Input::Received { from, bytes }, rng);
        }
    }

    fn handle_input(&mut self, now: Time, input: Input, rng: &mut StdRng) {
        if let Input::Received { from, .. } = &input {
            self.note_heard(*from);
        }
        self.swim.handle(now, input, rng);
    }

    /// Tells the state machine if the system clock was set, or the machine has slept.
    fn check_clock(&mut self, now: Time) {
        let offset = clock_offset(&self.clock);
        if offset.abs_diff(self.clock_offset) > MAX_CLOCK_DRIFT {
            let seconds = offset.saturating_sub(self.clock_offset);
            tracing::info!(seconds, "the system clock was set, or the machine has slept");
            self.clock_offset = offset;
            self.swim.as_dyn().clock_changed(now);
        }
    }

    /// Returns the input that a command stands for, unless it was handled here.
    fn handle_command(&mut self, command: Command) -> Option<Input> {
        match command {
            Command::Broadcast(request) => {
                self.broadcast(request);
                None
            }
            Command::Contact(node) => Some(Input::Contact(node)),
            Command::Forget(node, reply) => {
                // An error means that the caller does not wait any more.
                reply.send(self.swim.as_dyn().forget(now(&self.clock), node)).ok();
                None
            }
            Command::Recheck(recheck) => {
                self.recheck(recheck);
                None
            }
            Command::SetProfile(profile) => Some(Input::Changed(profile)),
            Command::SetMetadata(metadata) => Some(Input::Described(metadata)),
            Command::Leave(timeout, reply) => {
                self.broadcasts.hub.queue.close();
                self.take_from_hub();
                self.leave_reply = Some(reply);
                Some(Input::Leave(timeout))
            }
        }
    }

    /// When the state machine has to be woken.
    fn next_wake(&self, deadline: Option<Time>) -> Instant {
        let wait = deadline.map(|due| due.since(now(&self.clock)));
        Instant::now() + wait.unwrap_or(MAX_WAKE_INTERVAL).min(MAX_WAKE_INTERVAL)
    }

    fn recheck(&mut self, recheck: Recheck) {
        let endpoint = &self.endpoint;
        let now = now(&self.clock);
        let revoked = self.swim.as_dyn().remove_denied(now, |record| match recheck {
            Recheck::All => endpoint.admits(record.node, &record.ticket).map(drop),
            Recheck::Tickets => endpoint.internals().still_admits(record.node, &record.ticket),
        });
        self.handle_outputs(now);
        revoked.into_iter().for_each(|node| _ = self.member_list.removals.send(node));
    }
}

/// The seconds by which the system clock is ahead of the monotonic one.
fn clock_offset(clock: &Clock) -> i64 {
    clock.unix_seconds().cast_signed().wrapping_sub(clock.seconds().cast_signed())
}

fn now(clock: &Clock) -> Time {
    Time(Duration::from_nanos(clock.nanos()))
}

/// How often a join requests the members of a node, and how long it waits for each reply.
const MAX_JOIN_ATTEMPTS: u32 = 5;
const JOIN_REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Commands that wait for the task, at most; beyond it, their callers wait.
const MAX_COMMANDS: usize = 16;
/// Events that are kept for slow receivers, at most; beyond it, the oldest are dropped.
const MAX_EVENTS: usize = 4096;
/// The seconds by which the system clock may part from the monotonic one before records are dated
/// anew.
const MAX_CLOCK_DRIFT: u64 = 5;
/// How often the task yields before it judges a probe, so that the tasks of a transport can pass on
/// what has arrived: one reads the socket, one the conn, and one opens the frames.
const READ_TASKS: usize = 3;
/// The longest time between two wakes of the state machine.
const MAX_WAKE_INTERVAL: Duration = Duration::from_secs(3600);
