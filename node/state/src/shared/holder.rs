//! Holds one shared value: its task, and the replies to other holders.
//!
//! `push.rs` spreads changes over the tree of the holders, and `repair.rs` brings what that has missed.

mod hand_over;
mod push;
mod repair;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::{Buf, Bytes};
use rand::RngExt;
use rumormill_primitives::sync::Mutex;
use rumormill_protocol::{ErrorKind, ServeError};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::{Notify, mpsc, watch},
    task::JoinHandle,
    time::timeout,
};
use tracing::{debug, warn};

use self::push::{Forward, MAX_FORWARDS};
use super::{
    Merge, SharedError,
    backlog::{Backlog, Pending},
    first_sync::Failure,
    holders::{HELD, Holders},
    journal::{Change, Journal, Summary},
    offers::Offers,
    value::{Fault, MAX_MERGED, Value},
    wire::{Message, Status},
};
use crate::{
    driver::{Driver, Flush},
    edit::Edit,
    error::StateError,
    exchange::Exchange,
    signal::Signal,
};

/// What the handles of a value, its task and its handlers share.
pub(super) struct Holder<T> {
    pub(super) current: watch::Sender<T>,
    driver: Arc<Driver>,
    exchange: Exchange,
    /// The program's code runs under this lock, and may use the driver.
    value: Mutex<Value<T>>,
    /// Stands for the unsent changes of the value. It is locked after the value.
    unsent: Mutex<Option<Pending>>,
    backlog: Arc<Backlog>,
    forwards: mpsc::Sender<Forward>,
    offers: Mutex<Offers>,
    /// Each open pull or fetch has a clone of this.
    pulls: Arc<()>,
    /// The changes that the latest pull or fetch was made for.
    pulled: Mutex<Summary>,
    /// The result of the first sync, once that has ended.
    sync: Mutex<Option<Result<(), SharedError>>>,
    sync_ended: Signal,
    /// The value on which the first sync has failed was merged since.
    obstacle_merged: Notify,
    has_unsent: Notify,
    has_changed: Notify,
    is_released: Notify,
    is_leaving: AtomicBool,
    logged: Mutex<BTreeSet<Fault>>,
}

impl<T: Merge> Holder<T> {
    /// Serves the value, and starts its task, which ends after [`release`](Self::release).
    pub(super) fn start(driver: Arc<Driver>, name: &str) -> Result<Arc<Self>, ServeError> {
        let calls = format!("rumormill/shared/{name}");
        let streams = format!("rumormill/shared-long/{name}");
        let current = watch::Sender::default();
        let journal = Journal::new(new_source(&driver));
        let (forwards, forwarded) = mpsc::channel(MAX_FORWARDS);
        let holder = Arc::new(Self {
            value: Mutex::new(Value::new(driver.now(), current.clone(), journal)),
            current,
            driver,
            exchange: Exchange::new(&calls, &streams, MAX_MESSAGE),
            unsent: Mutex::default(),
            backlog: Arc::default(),
            forwards,
            offers: Mutex::default(),
            pulls: Arc::default(),
            pulled: Mutex::default(),
            sync: Mutex::default(),
            sync_ended: Signal::default(),
            obstacle_merged: Notify::new(),
            has_unsent: Notify::new(),
            has_changed: Notify::new(),
            is_released: Notify::new(),
            is_leaving: AtomicBool::new(false),
            logged: Mutex::default(),
        });
        let weak = Arc::downgrade(&holder);
        holder.driver.register(weak.clone());
        let handler = move |from, request| weak.upgrade()?.on_request(from, request);
        holder.exchange.serve(&holder.driver.protocols, handler)?;
        let running = holder.clone();
        holder.driver.spawn(async move {
            tokio::select! {
                biased;
                () = running.spread(forwarded) => (),
                () = running.hold() => (),
            }
        });
        Ok(holder)
    }

    /// The key in the states of the holders, which is also the name of the protocol.
    pub(super) fn key(&self) -> &str {
        &self.exchange.calls
    }

    pub(super) fn announce(&self, is_held: bool) -> Result<(), StateError> {
        let mut edit = Edit::default();
        edit.put_reserved(self.key(), is_held.then(|| HELD.to_vec()));
        self.driver.with(|replica, _| replica.update(&edit))
    }

    /// Frees the name at once. The task still delivers the changes that it has accepted.
    pub(super) fn release(&self) {
        self.announce(false).expect("invariant: a state without a key is no larger");
        self.driver.protocols.stop_serving(&self.exchange.streams);
        self.driver.protocols.stop_serving(&self.exchange.calls);
        self.is_released.notify_one();
    }

    pub(super) fn merge_local(&self, change: T) -> Result<(), SharedError> {
        // Locked first, so that the hand-over of a leave sees each change that passes the check.
        let mut value = self.value.lock();
        if self.driver.is_closed() {
            return Err(SharedError::Closed);
        }
        self.driver.check_admitted().map_err(SharedError::Excluded)?;
        value.merge_local(self.driver.now(), change)?;
        if value.has_unsent() {
            self.driver.unheard_changes.fetch_add(1, Relaxed);
            self.unsent.lock().get_or_insert_with(|| self.backlog.add());
            self.has_unsent.notify_one();
            self.has_changed.notify_one();
        }
        Ok(())
    }

    /// Waits until the first sync has a result for which `is_final` holds.
    pub(super) async fn synced(
        &self,
        is_final: fn(&Result<(), SharedError>) -> bool,
    ) -> Result<(), SharedError> {
        tokio::select! {
            biased;
            result = self.sync_ended.until(|| self.sync.lock().clone().filter(is_final)) => result,
            () = self.driver.closed() => Err(SharedError::Closed),
        }
    }

    /// Waits until the first sync has any result, or the node has looked for its cluster for too long.
    pub(super) async fn try_synced(&self) -> Result<(), SharedError> {
        if let Ok(result) = timeout(JOIN_TIMEOUT, self.synced(|_| true)).await {
            return result;
        }
        match self.driver.protocols.internals().why_not_joined() {
            Some(reason) => Err(SharedError::NotJoined { reason: reason.into() }),
            None => self.synced(|_| true).await,
        }
    }

    /// Repairs the value until it is released, and then hands it over.
    async fn hold(&self) {
        tokio::select! {
            biased;
            () = self.is_released.notified() => (),
            () = self.repair() => (),
        }
        if !self.value.lock().is_default() {
            // A node that has just started knows no holder yet.
            timeout(JOIN_TIMEOUT, self.driver.synced()).await.unwrap_or_default();
        }
        self.hand_over().await;
    }

    fn on_request(&self, from: NodeId, request: Bytes) -> Option<Bytes> {
        let reply = match Message::decode(request) {
            Some(Message::Push { bound, change }) => self.on_push(bound, change),
            Some(Message::Offer { bound, id }) => Ok(self.on_offer(from, bound, id)),
            Some(Message::Probe(digest)) => Ok(Message::Status(self.status(digest))),
            Some(Message::Pull(theirs)) => {
                let missing = self.value.lock().journal.missing(self.driver.now(), &theirs);
                Ok(Message::Changes(missing.changes))
            }
            Some(Message::Changes(changes)) => self.merge_changes(&changes).map(|()| Message::Done),
            Some(Message::Check { digest, hash }) => self.on_check(digest, hash),
            Some(Message::Fetch) => self.snapshot(),
            Some(Message::Snapshot { summary, value, .. }) => {
                self.merge_whole(&value, &summary).map(|()| Message::Done)
            }
            _ => Err(self.malformed()),
        };
        reply.ok().as_ref().map(Message::encode)
    }

    fn on_check(&self, digest: [u8; 32], hash: [u8; 32]) -> Result<Message, Failure> {
        self.with_value(|value, now| {
            if value.has_unsent() || value.journal.summary(now).digest() != digest {
                Ok(Message::Busy)
            } else if value.hash()? == hash {
                value.verify(now);
                Ok(Message::Done)
            } else {
                Ok(Message::Wanted)
            }
        })
    }

    fn status(&self, digest: [u8; 32]) -> Status {
        let is_syncing = self.sync.lock().is_none();
        let summary = Some(self.summary()).filter(|summary| summary.digest() != digest);
        let awaits_pushes = self.offers(|offers| offers.wanted() > 0);
        Status {
            is_synced: self.is_synced(),
            is_busy: is_syncing || self.is_receiving() || awaits_pushes,
            is_leaving: self.is_leaving.load(Relaxed),
            summary,
        }
    }

    fn snapshot(&self) -> Result<Message, Failure> {
        let is_synced = self.is_synced();
        self.with_value(|value, now| {
            let summary = value.journal.summary(now);
            Ok(Message::Snapshot { is_synced, summary, value: value.encode()? })
        })
    }

    /// Merges all changes that can be merged.
    fn merge_changes(&self, changes: &[Change]) -> Result<(), Failure> {
        let mut result = Ok(());
        for change in changes {
            let merged = self.with_value(|value, now| value.merge_change(now, change));
            result = result.and(merged);
            self.offers.lock().remove(self.driver.now(), change.id);
            self.has_changed.notify_one();
        }
        result
    }

    fn merge_whole(&self, bytes: &[u8], summary: &Summary) -> Result<(), Failure> {
        if self.with_value(|value, now| value.merge_whole(now, bytes, summary))? {
            self.has_changed.notify_one();
        }
        Ok(())
    }

    /// Calls `work` with the value and the time.
    fn with_value<R>(
        &self,
        work: impl FnOnce(&mut Value<T>, Duration) -> Result<R, Fault>,
    ) -> Result<R, Failure> {
        let result = work(&mut self.value.lock(), self.driver.now());
        result.map_err(|fault| self.on_fault(fault))
    }

    /// Logs each kind of fault once.
    fn on_fault(&self, fault: Fault) -> Failure {
        if self.logged.lock().insert(fault) {
            warn!(value = self.key(), "{fault}");
        }
        if fault == Fault::OtherType { self.malformed() } else { Failure::Refused }
    }

    /// Sends a request, and returns its reply. All that may be long goes over a stream.
    async fn request(&self, to: NodeId, request: &Message) -> Result<Message, Failure> {
        let is_pull = matches!(request, Message::Pull(_) | Message::Fetch);
        let request = request.encode();
        let reply = if is_pull {
            let _open = self.pulls.clone();
            self.exchange.transfer(self.driver.callee(to), &request).await
        } else {
            self.exchange.request(self.driver.callee(to), &request).await
        };
        let reply = reply.map_err(|error| {
            debug!(%to, value = self.key(), %error, "a request has failed");
            match error {
                ErrorKind::Busy => Failure::Busy,
                ErrorKind::InvalidReply
                | ErrorKind::InvalidRequest
                | ErrorKind::Panicked
                | ErrorKind::Reset => Failure::Refused,
                _ => Failure::NoReply,
            }
        })?;
        Message::decode(reply).ok_or_else(|| self.malformed())
    }

    fn malformed(&self) -> Failure {
        self.driver.with(|replica, _| replica.count_malformed());
        Failure::Refused
    }

    fn summary(&self) -> Summary {
        self.value.lock().journal.summary(self.driver.now())
    }

    fn holders(&self) -> Holders {
        Holders::new(self.driver.node, self.driver.view(), self.key())
    }

    fn is_synced(&self) -> bool {
        *self.sync.lock() == Some(Ok(()))
    }

    fn is_pulling(&self) -> bool {
        Arc::strong_count(&self.pulls) > 1
    }

    /// Whether something long is arriving that was not offered, and so may have any change.
    fn is_receiving(&self) -> bool {
        let (arriving, _) = self.exchange.arriving();
        self.is_pulling() || arriving > self.offers(|offers| offers.wanted())
    }

    /// Calls `work` with the offers whose changes can still arrive.
    fn offers<R>(&self, work: impl FnOnce(&mut Offers) -> R) -> R {
        let now = self.driver.now();
        let (_, oldest) = self.exchange.arriving();
        let mut offers = self.offers.lock();
        offers.expire(now, now.saturating_sub(oldest), self.driver.timeout * OFFER_TIMEOUTS);
        work(&mut offers)
    }
}

impl<T: Merge> Flush for Holder<T> {
    fn flush(self: Arc<Self>) -> JoinHandle<()> {
        self.is_leaving.store(true, Relaxed);
        self.driver.clone().spawn(async move { self.hand_over().await })
    }
}

/// Returns a random source that differs even between nodes with the same seed.
fn new_source(driver: &Driver) -> u64 {
    let epoch = driver.view().get(driver.node).map_or(0, |own| own.epoch());
    let random: u64 = driver.with(|replica, _| replica.rng().random());
    let parts = [&driver.node.0[..], &epoch.to_be_bytes(), &random.to_be_bytes()];
    blake3::hash(&parts.concat()).as_bytes().as_slice().get_u64()
}

/// A snapshot with a full summary is shorter.
const MAX_MESSAGE: usize = MAX_MERGED + (128 << 10);
/// For how many timeouts of a request an offer holds without a transfer.
const OFFER_TIMEOUTS: u32 = 5;
/// How long `try_synced` or a released value waits for its node to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause before the first sync or a hand-over asks again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long a holder holds back because a transfer is open, which may bring the same changes.
const MAX_DEFERRAL: Duration = Duration::from_secs(300);
