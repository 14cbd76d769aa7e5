//! Runs the replica with a clock, the membership and calls.
//!
//! The replica is behind a lock, so that reads and writes of the program need no task switch. It follows
//! the membership only from its first use on, by the program or by another node.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rand::rngs::StdRng;
use rumormill_endpoint::{Endpoint, Features};
use rumormill_gossip::{Gossip, MemberInfo};
use rumormill_identity::SIGNATURE_LEN;
use rumormill_protocol::{ErrorKind, Protocols, ServeError};
use rumormill_transport_api::{NodeId, sync::Mutex};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tracing::{Instrument, debug, debug_span};

use crate::{
    exchange::Exchange,
    replica::{Call, Replica, Step},
    view::View,
    wire::{Message, PURPOSE},
};

/// What the driver's task and the handles share.
pub(crate) struct Driver {
    pub(crate) node: NodeId,
    pub(crate) protocols: Protocols,
    /// How long a member has to reply to a short request.
    pub(crate) timeout: Duration,
    /// Weak, so that handles do not keep a node running.
    endpoint: Weak<Endpoint>,
    exchange: Exchange,
    locked: Mutex<Locked>,
    /// Changes with the view. It is true once the node has left.
    is_closed: watch::Sender<bool>,
    has_joined: watch::Receiver<bool>,
    wake: Notify,
    start: Instant,
}

/// Waits for changes of the view.
pub(crate) struct ViewReceiver {
    driver: Arc<Driver>,
    is_closed: watch::Receiver<bool>,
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
}

type Calls = JoinSet<(Call, Result<Bytes, ErrorKind>)>;

impl Driver {
    /// Serves the protocol, and starts the task, which ends with the membership.
    pub(crate) fn start(
        endpoint: &Arc<Endpoint>,
        gossip: &Gossip,
        protocols: &Protocols,
        has_joined: watch::Receiver<bool>,
        timeout: Duration,
        rng: StdRng,
    ) -> Result<Arc<Self>, ServeError> {
        let node = endpoint.node();
        let signer = Arc::downgrade(endpoint);
        let sign = move |digest: &[u8; 32]| {
            signer.upgrade().map_or([0; SIGNATURE_LEN], |endpoint| endpoint.sign(PURPOSE, digest))
        };
        let replica = Replica::new(node, endpoint.cluster(), Box::new(sign), rng);
        let (own, others) = gossip.watch_records();
        let membership = Membership { own, others };
        let driver = Arc::new(Self {
            node,
            protocols: protocols.clone(),
            timeout,
            endpoint: Arc::downgrade(endpoint),
            exchange: Exchange {
                calls: CALLS.into(),
                streams: STREAMS.into(),
                max_len: MAX_MESSAGE,
            },
            locked: Mutex::new(Locked {
                replica,
                is_active: false,
                membership: membership.clone(),
            }),
            is_closed: watch::Sender::new(false),
            has_joined,
            wake: Notify::new(),
            start: Instant::now(),
        });
        let weak = Arc::downgrade(&driver);
        driver
            .exchange
            .serve(protocols, move |from, request| weak.upgrade()?.on_request(from, request))?;
        let span = debug_span!(parent: None, "state", local = %node);
        tokio::spawn(driver.clone().run(membership).instrument(span));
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
        ViewReceiver { driver: self.clone(), is_closed: self.is_closed.subscribe() }
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.is_closed.borrow() || self.locked.lock().membership.own.has_changed().is_err()
    }

    /// Waits until the node has joined and has the state of each live member. Returns false if it leaves
    /// first.
    pub(crate) async fn synced(self: &Arc<Self>) -> bool {
        let mut has_joined = self.has_joined.clone();
        let mut views = self.views();
        views.current();
        if has_joined.wait_for(|has_joined| *has_joined).await.is_err() {
            return false;
        }
        while !self.with(|replica, _| replica.is_synced()) {
            if views.changed().await.is_none() {
                return false;
            }
        }
        true
    }

    fn step<T>(&self, locked: &mut Locked, change: impl FnOnce(&mut Replica, Duration) -> T) -> T {
        let Locked { replica, is_active, membership } = locked;
        let now = self.start.elapsed();
        {
            let own = membership.own.borrow_and_update();
            let others = membership.others.borrow_and_update();
            if !std::mem::replace(is_active, true) || own.has_changed() || others.has_changed() {
                replica.set_members(now, &own, &others, |node| self.has_feature(node));
            }
        }
        let result = change(replica, now);
        if replica.take_view_change() {
            self.is_closed.send_modify(|_| ());
        }
        result
    }

    fn has_feature(&self, node: NodeId) -> bool {
        let endpoint = self.endpoint.upgrade();
        endpoint.is_some_and(|endpoint| endpoint.require_features(node, Features::STATE).is_ok())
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
                Err(ErrorKind::Unsupported) => replica.set_unsupported(now, call.to),
                Err(error) => {
                    debug!(to = %call.to, step = ?call.step, %error, "a request has failed")
                }
            }
            replica.on_reply(now, call, reply.ok().flatten());
        });
    }

    async fn run(self: Arc<Self>, mut membership: Membership) {
        let mut calls = Calls::new();
        loop {
            let is_active = self.locked.lock().is_active;
            let deadline = is_active.then(|| self.start_calls(&mut calls)).flatten();
            tokio::select! {
                biased;
                changed = membership.own.changed() => if changed.is_err() { break },
                Some(Ok((call, reply))) = calls.join_next() => self.on_reply(call, reply),
                changed = membership.others.changed(), if is_active => if changed.is_err() { break },
                () = self.wake.notified() => (),
                () = sleep_until_some(deadline) => (),
            }
        }
        self.is_closed.send_replace(true);
    }

    /// Wakes the replica and starts its calls. Returns when it has to be woken again.
    fn start_calls(self: &Arc<Self>, calls: &mut Calls) -> Option<Instant> {
        self.step(&mut self.locked.lock(), |replica, now| {
            replica.wake(now);
            for (call, request) in replica.take_calls() {
                let timeout = match call.step {
                    Step::Push { .. } if calls.len() >= MAX_CALLS => {
                        replica.count_overflow();
                        continue;
                    }
                    Step::Versions | Step::Fetch => self.timeout * PAGE_TIMEOUTS,
                    _ => self.timeout,
                };
                let driver = self.clone();
                let request = request.encode();
                calls.spawn(async move {
                    (
                        call,
                        driver
                            .exchange
                            .request(&driver.protocols, call.to, &request, timeout)
                            .await,
                    )
                });
            }
            replica.deadline().map(|deadline| self.start + deadline)
        })
    }
}

impl ViewReceiver {
    /// Returns the present view. Later changes end the next [`changed`](Self::changed).
    pub(crate) fn current(&mut self) -> View {
        self.is_closed.mark_unchanged();
        self.driver.view()
    }

    /// Waits until the view may have changed, and returns it; `None` once the node has left. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Option<View> {
        if !*self.is_closed.borrow() {
            self.is_closed.changed().await.ok()?;
        }
        let is_closed = *self.is_closed.borrow();
        (!is_closed).then(|| self.current())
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
/// A full page of states is shorter.
const MAX_MESSAGE: usize = 512 << 10;
/// The open calls, beyond which pushes are dropped and counted. Repair has a few dozen at most.
const MAX_CALLS: usize = 1024;
/// How many times as long as a short request a page of states may take.
const PAGE_TIMEOUTS: u32 = 5;
