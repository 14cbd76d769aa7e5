//! Runs the replica with a clock, the membership and calls.
//!
//! The replica is behind a lock, so that reads and writes of the program need no task switch. It follows
//! the membership only from its first use on, by the program or by another node.

use std::{
    future::pending,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use rand::rngs::StdRng;
use rumormill_endpoint::Endpoint;
use rumormill_gossip::{Exclusion, Gossip, MemberInfo, Reach, ZoneSetter};
use rumormill_identity::SIGNATURE_LEN;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_protocol::{ErrorKind, Protocols, ServeError};
use rumormill_transport_api::NodeId;
use tokio::{
    runtime::Handle,
    sync::{Notify, SetOnce, watch},
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep_until},
};
use tracing::{Instrument, Span, debug, debug_span, trace};

use crate::{
    exchange::{Callee, Exchange, MAX_SHORT},
    key_watches::KeyWatches,
    replica::{Call, Replica, Step},
    signal::Signal,
    view::View,
    wire::{Message, PURPOSE},
};

/// What the driver's task and the handles share.
pub(crate) struct Driver {
    pub(crate) node: NodeId,
    pub(crate) protocols: Protocols,
    /// How long a request waits for a member that the endpoint does not reach.
    pub(crate) timeout: Duration,
    pub(crate) zone: ZoneSetter,
    pub(crate) reach: watch::Receiver<Reach>,
    pub(crate) exclusion: watch::Receiver<Option<Exclusion>>,
    /// The changes of shared values since a member was last heard, which a leave would lose.
    #[cfg(feature = "typed")]
    pub(crate) unheard_changes: Arc<AtomicU64>,
    /// Weak, so that handles do not keep a node running.
    endpoint: Weak<Endpoint>,
    exchange: Exchange,
    /// For the messages of large states.
    large_exchange: Exchange,
    locked: Mutex<Locked>,
    /// It is locked after the replica.
    pub(crate) key_watches: Mutex<KeyWatches>,
    values: Mutex<Vec<Weak<dyn Flush>>>,
    /// Whether the node has found or founded its cluster.
    pub(crate) has_cluster: Arc<SetOnce<()>>,
    pub(crate) started: Instant,
    view_changes: AtomicU64,
    /// Whether the node has announced the drain of its leave, which no change takes back.
    pub(crate) is_leaving: AtomicBool,
    /// Whether the leave has begun to deliver the last changes. Later ones might not arrive.
    pub(crate) refuses_changes: AtomicBool,
    has_ended: AtomicBool,
    /// Notified when the view changes, and when the node joins or leaves.
    changed: Signal,
    /// Notified whenever the task has run.
    stepped: Signal,
    ended: Signal,
    wake: Notify,
    start: Instant,
    runtime: Handle,
    span: Span,
}

/// A shared value, as the leave of its node sees it.
pub(crate) trait Flush: Send + Sync {
    /// Starts a task that ends when other members have what the value has accepted so far.
    fn flush(self: Arc<Self>) -> JoinHandle<()>;
}

/// Waits for changes of the view.
pub(crate) struct ViewReceiver {
    driver: Arc<Driver>,
    /// The number of changes up to the last view that it has returned.
    seen: u64,
    /// Whether it only follows what arrives anyway.
    is_passive: bool,
}

struct Locked {
    replica: Replica,
    is_active: bool,
    membership: Membership,
}

#[derive(Clone)]
struct Membership {
    own: watch::Receiver<MemberInfo>,
    others: watch::Receiver<Vec<MemberInfo>>,
    degraded: watch::Receiver<Vec<NodeId>>,
}

type Calls = JoinSet<(Call, Result<Bytes, ErrorKind>)>;

impl Driver {
    /// Serves the protocol, and starts the task, which ends with the membership.
    pub(crate) fn start(
        endpoint: &Arc<Endpoint>,
        gossip: &Gossip,
        protocols: &Protocols,
        has_cluster: Arc<SetOnce<()>>,
        timeout: Duration,
        (max_local, max_total): (usize, usize),
        rng: StdRng,
    ) -> Result<Arc<Self>, ServeError> {
        let node = endpoint.node();
        let signer = Arc::downgrade(endpoint);
        let sign = move |digest: &[u8; 32]| {
            signer
                .upgrade()
                .map_or([0; SIGNATURE_LEN], |endpoint| endpoint.internals().sign(PURPOSE, digest))
        };
        let replica = Replica::new(node, endpoint.cluster(), Box::new(sign), rng)
            .with_limits(max_local, max_total);
        let (own, others) = gossip.watch_records();
        let membership = Membership { own, others, degraded: gossip.internals().watch_degraded() };
        let driver = Arc::new(Self {
            node,
            protocols: protocols.clone(),
            timeout,
            zone: gossip.internals().zone_setter(),
            reach: gossip.internals().watch_reach(),
            exclusion: gossip.internals().watch_exclusion(),
            #[cfg(feature = "typed")]
            unheard_changes: gossip.internals().unheard_changes().clone(),
            endpoint: Arc::downgrade(endpoint),
            exchange: Exchange::new(CALLS, STREAMS, MAX_MESSAGE).with_max_streams(MAX_STREAMS),
            large_exchange: Exchange::new(LARGE_CALLS, LARGE_STREAMS, MAX_MESSAGE)
                .with_max_streams(MAX_LARGE_STREAMS),
            locked: Mutex::new(Locked {
                replica,
                is_active: false,
                membership: membership.clone(),
            }),
            key_watches: Mutex::default(),
            values: Mutex::default(),
            has_cluster,
            started: Instant::now(),
            view_changes: AtomicU64::new(0),
            is_leaving: AtomicBool::new(false),
            refuses_changes: AtomicBool::new(false),
            has_ended: AtomicBool::new(false),
            changed: Signal::default(),
            stepped: Signal::default(),
            ended: Signal::default(),
            wake: Notify::new(),
            start: Instant::now(),
            runtime: Handle::current(),
            span: debug_span!(parent: None, "state", local = %node),
        });
        for exchange in [&driver.exchange, &driver.large_exchange] {
            let weak = Arc::downgrade(&driver);
            exchange
                .serve(protocols, move |from, request| weak.upgrade()?.on_request(from, request))?;
        }
        tokio::spawn(boxed(driver.clone().run(membership).instrument(driver.span.clone())));
        Ok(driver)
    }

    /// Calls `change` with a replica that knows the present members, and the time.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut Replica, Duration) -> T) -> T {
        let mut locked = self.locked.lock();
        let before = (locked.is_active, locked.replica.deadline());
        let result = self.step(&mut locked, change);
        if before != (true, locked.replica.deadline()) {
            self.wake.notify_one();
        }
        result
    }

    /// Reads the replica as it is, which does not count as a use.
    pub(crate) fn peek<T>(&self, read: impl FnOnce(&Replica) -> T) -> T {
        read(&self.locked.lock().replica)
    }

    /// Returns the present view, and asks members for their states from now on.
    pub(crate) fn view(&self) -> View {
        self.with(|replica, _| {
            replica.want();
            replica.view().clone()
        })
    }

    pub(crate) fn views(self: &Arc<Self>) -> ViewReceiver {
        ViewReceiver {
            driver: self.clone(),
            seen: self.view_changes.load(SeqCst),
            is_passive: false,
        }
    }

    /// Returns views that ask no member for its state.
    pub(crate) fn passive_views(self: &Arc<Self>) -> ViewReceiver {
        ViewReceiver { is_passive: true, ..self.views() }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.refuses_changes.load(SeqCst)
            || self.has_ended()
            || self.locked.lock().membership.own.has_changed().is_err()
    }

    /// Fails while no member would get a change, since the cluster does not admit this node.
    pub(crate) fn check_admitted(&self) -> Result<(), Exclusion> {
        self.exclusion.borrow().map_or(Ok(()), Err)
    }

    /// Waits until the node has left.
    pub(crate) async fn closed(&self) {
        self.ended.until(|| self.has_ended().then_some(())).await;
    }

    pub(crate) fn callee(&self, node: NodeId) -> Callee<'_> {
        let is_serving = self.peek(|replica| replica.has_signed(node));
        let Self { protocols, endpoint, timeout, .. } = self;
        Callee { node, protocols, endpoint, timeout: *timeout, is_serving }
    }

    /// The time on the clock of the replica.
    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Starts a task on the runtime of the node and under its span. It is dropped when the node has left.
    pub(crate) fn spawn(
        self: &Arc<Self>,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let driver = self.clone();
        let task = async move {
            tokio::select! {
                biased;
                () = driver.closed() => (),
                () = task => (),
            }
        };
        self.runtime.spawn(boxed(task.instrument(self.span.clone())))
    }

    /// Waits until the node has its cluster, and the summary of each live member. Returns false if it leaves
    /// first.
    pub(crate) async fn synced(&self) -> bool {
        self.view();
        let has_cluster = || {
            let has_cluster = self.has_cluster.initialized();
            (has_cluster || self.has_ended()).then_some(has_cluster)
        };
        self.changed.until(has_cluster).await && self.has_states().await
    }

    /// Waits until the node has the summary of each live member. Returns false if it leaves first.
    pub(crate) async fn has_states(&self) -> bool {
        self.until(Replica::is_synced).await
    }

    /// Waits until the replica meets a condition. Returns false if the node leaves first.
    pub(crate) async fn until(&self, condition: fn(&Replica) -> bool) -> bool {
        let is_met = || {
            let is_met = self.with(|replica, _| condition(replica));
            (is_met || self.has_ended()).then_some(is_met)
        };
        self.changed.until(is_met).await
    }

    /// Lets [`flushed`](Self::flushed) wait for a shared value, for as long as that exists.
    #[cfg(feature = "typed")]
    pub(crate) fn register(&self, value: Weak<dyn Flush>) {
        let mut values = self.values.lock();
        values.retain(|value| value.strong_count() > 0);
        values.push(value);
    }

    /// Waits until the changes that the state and the shared values have accepted so far are delivered, or
    /// the node has left.
    pub(crate) async fn flushed(self: &Arc<Self>) {
        let values = self.values.lock().clone();
        let flushes: Vec<_> = values.iter().filter_map(Weak::upgrade).map(Flush::flush).collect();
        self.pushed().await;
        self.pulled().await;
        for flush in flushes {
            flush.await.unwrap_or_default();
        }
    }

    /// Waits until the pushes of the present state have ended, or the node has left.
    pub(crate) async fn pushed(&self) {
        let before = self.peek(Replica::number);
        let mut number = None;
        let mut has_pushed = |replica: &Replica| {
            // Any later version has the changes, even if the program has made further ones.
            let later = Some(replica.number()).filter(|number| *number > before);
            number = number.or(later).or_else(|| replica.signed_number());
            number.is_some_and(|number| replica.has_pushed(number))
        };
        self.stepped.until(|| (self.peek(&mut has_pushed) || self.has_ended()).then_some(())).await;
    }

    /// Waits until no member that replies shows an older version of this node's large state.
    async fn pulled(self: &Arc<Self>) {
        let Some((inquiry, members)) = self.peek(Replica::inquiry) else { return };
        let inquiry = inquiry.encode();
        let mut open = JoinSet::new();
        for member in members {
            if open.len() >= MAX_INQUIRIES {
                open.join_next().await;
            }
            let driver = self.clone();
            let inquiry = inquiry.clone();
            let asking = async move {
                while driver.pull(driver.callee(member), &inquiry, MAX_SHORT).await
                    == Ok(Message::Behind.encode())
                {
                    sleep_until(Instant::now() + INQUIRY_INTERVAL).await;
                }
            };
            open.spawn_on(asking.instrument(self.span.clone()), &self.runtime);
        }
        while open.join_next().await.is_some() {}
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(SeqCst)
    }

    fn step<T>(&self, locked: &mut Locked, change: impl FnOnce(&mut Replica, Duration) -> T) -> T {
        let now = self.now();
        self.apply_membership(locked, now);
        let replica = &mut locked.replica;
        let result = change(replica, now);
        if replica.take_view_change() {
            self.view_changes.fetch_add(1, SeqCst);
            self.key_watches.lock().update(replica.view());
            self.changed.notify();
        }
        result
    }

    fn apply_membership(&self, locked: &mut Locked, now: Duration) {
        let Locked { replica, is_active, membership, .. } = locked;
        let own = membership.own.borrow_and_update();
        let others = membership.others.borrow_and_update();
        if !std::mem::replace(is_active, true) || own.has_changed() || others.has_changed() {
            replica.set_members(now, &own, &others);
        }
        // While the members are borrowed, so that one that fails meanwhile is still degraded.
        let degraded = membership.degraded.borrow_and_update();
        if degraded.has_changed() {
            replica.set_degraded(now, &degraded);
        }
    }

    fn is_connected(&self, node: NodeId) -> bool {
        self.endpoint
            .upgrade()
            .is_some_and(|endpoint| endpoint.internals().live_session(node).is_some())
    }

    fn on_request(&self, from: NodeId, request: Bytes) -> Option<Bytes> {
        let request = Message::decode(request);
        let reply = self.with(|replica, now| {
            let reply = request.and_then(|request| replica.on_request(now, from, request));
            if reply.is_none() {
                replica.count_malformed();
            }
            reply
        });
        reply.as_ref().map(Message::encode)
    }

    fn on_reply(&self, call: Call, reply: Result<Bytes, ErrorKind>) {
        let reply = reply.map(Message::decode);
        self.step(&mut self.locked.lock(), |replica, now| {
            match &reply {
                Ok(Some(_)) => (),
                Ok(None) => replica.count_malformed(),
                Err(error) => {
                    debug!(to = %call.to, step = ?call.step, %error, "a request has failed")
                }
            }
            replica.on_reply(now, call, reply.ok().flatten());
        });
    }

    async fn run(self: Arc<Self>, mut membership: Membership) {
        let mut calls = Calls::new();
        let mut is_joining = true;
        loop {
            let is_active = self.locked.lock().is_active;
            let deadline = is_active.then(|| self.start_calls(&mut calls)).flatten();
            self.stepped.notify();
            tokio::select! {
                biased;
                changed = membership.own.changed() => if changed.is_err() { break },
                Some(Ok((call, reply))) = calls.join_next() => self.on_reply(call, reply),
                changed = membership.others.changed(), if is_active => if changed.is_err() { break },
                Ok(()) = membership.degraded.changed() => self.with(|_, _| ()),
                () = self.wake.notified() => (),
                _ = self.has_cluster.wait(), if is_active && is_joining => {
                    is_joining = false;
                    self.changed.notify();
                }
                () = sleep_until_some(deadline) => (),
            }
        }
        self.has_ended.store(true, SeqCst);
        self.key_watches.lock().wake_all();
        [&self.ended, &self.changed, &self.stepped].into_iter().for_each(Signal::notify);
    }

    /// Wakes the replica and starts its calls. Returns when it has to be woken again.
    fn start_calls(self: &Arc<Self>, calls: &mut Calls) -> Option<Instant> {
        self.step(&mut self.locked.lock(), |replica, now| {
            replica.fetch_first(now, |node| self.is_connected(node));
            if let (1.., age) = self.exchange.arriving() {
                replica.defer_round(now, now.saturating_sub(age));
            }
            replica.wake(now);
            for (call, request) in replica.take_calls() {
                let is_forward = matches!(call.step, Step::Push(push) if push.origin != self.node);
                if is_forward && calls.len() >= MAX_CALLS {
                    replica.count_overflow();
                    replica.on_reply(now, call, Some(Message::Done));
                    continue;
                }
                let driver = self.clone();
                let calling = async move { (call, driver.request(call, &request).await) };
                calls.spawn(calling.in_current_span());
            }
            replica.deadline().map(|deadline| self.start + deadline)
        })
    }

    async fn request(&self, call: Call, mut request: &Message) -> Result<Bytes, ErrorKind> {
        let mut to = self.callee(call.to);
        if let Message::LargePush { push, .. } = request {
            match self.large_exchange.request(to, &request.encode()).await {
                // Its streams are taken by pulls. The summary must not wait.
                Err(ErrorKind::Busy) => request = push,
                reply => return reply,
            }
        }
        let request = &request.encode();
        let is_long = match call.step {
            Step::Pull { max_len, .. } => return self.pull(to, request, max_len as usize).await,
            Step::Push(push) => push.is_long(),
            Step::Sum | Step::Look { .. } => false,
            Step::Versions | Step::Fetch | Step::Ask => self.peek(Replica::expects_long_states),
        };
        // These follow a message of the member, unless it is the first fetch, which uses a stream.
        to.is_serving |= match call.step {
            Step::Push(_) => is_long,
            Step::Fetch => !is_long,
            step => step == Step::Versions,
        };
        trace!(from = %self.node, to = %call.to, step = ?call.step, is_long, "sending a request");
        if is_long {
            self.exchange.transfer(to, request).await
        } else {
            self.exchange.request(to, request).await
        }
    }

    async fn pull(
        &self,
        to: Callee<'_>,
        request: &[u8],
        max_len: usize,
    ) -> Result<Bytes, ErrorKind> {
        let exchange = Exchange::new(LARGE_CALLS, LARGE_STREAMS, max_len);
        if max_len > MAX_SHORT {
            exchange.transfer(to, request).await
        } else {
            exchange.request(to, request).await
        }
    }
}

impl ViewReceiver {
    /// Returns the present view. Later changes end the next [`changed`](Self::changed).
    pub(crate) fn current(&mut self) -> View {
        self.seen = self.driver.view_changes.load(SeqCst);
        if self.is_passive {
            self.driver.peek(|replica| replica.view().clone())
        } else {
            self.driver.view()
        }
    }

    /// Waits until the view may have changed, and returns it; `None` once the node has left. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Option<View> {
        let driver = &self.driver;
        let has_changed = || driver.view_changes.load(SeqCst) != self.seen;
        driver.changed.until(|| (driver.has_ended() || has_changed()).then_some(())).await;
        (!driver.has_ended()).then(|| self.current())
    }

    /// Whether a live member has no summary, and none is expected soon.
    pub(crate) fn has_given_up_on(&self, node: NodeId) -> bool {
        self.driver.peek(|replica| replica.has_given_up_on(node))
    }
}

pub(crate) async fn sleep_until_some(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}

const CALLS: &str = "rumormill/state/1";
const STREAMS: &str = "rumormill/state-long/1";
const LARGE_CALLS: &str = "rumormill/large-state/1";
const LARGE_STREAMS: &str = "rumormill/large-state-long/1";
/// The long pushes and pages that a node serves at a time. Repair makes up for those that it refuses.
const MAX_STREAMS: usize = 128;
/// The long pulls that a node serves at a time, each with a copy of a state. Further ones are refused, and
/// their senders try other members.
const MAX_LARGE_STREAMS: usize = 8;
/// The members that a leaving node asks at a time whether they have its last large state, and how often.
const MAX_INQUIRIES: usize = 64;
const INQUIRY_INTERVAL: Duration = Duration::from_millis(100);
/// A full page of states is shorter.
const MAX_MESSAGE: usize = 512 << 10;
/// The open calls, beyond which pushes for other members are dropped and counted. Repair has a few dozen
/// at most, and the quota for signing bounds the pushes of this node.
const MAX_CALLS: usize = 1024;
