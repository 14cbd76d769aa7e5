//! Spreads the changes of one shared value, and repairs it.
//!
//! A member that holds a value has a key for it in its state. The holders are a ring, over whose tree
//! changes are pushed. docs/reference/wire.md specifies the requests.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_protocol::ServeError;
use rumormill_transport_api::{NodeId, sync::Mutex};
use tokio::{
    sync::{Notify, mpsc, watch},
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep_until},
};
use tracing::{debug, warn};

use super::{MAX_SHARED, Merge, SharedError};
use crate::{
    driver::Driver, edit::Edit, error::StateError, exchange::Exchange, ring::Ring, view::View,
};

/// One node's copy of a value.
pub(super) struct Holder<T> {
    pub(super) value: watch::Sender<T>,
    pub(super) is_synced: watch::Sender<bool>,
    driver: Arc<Driver>,
    exchange: Exchange,
    /// The changes of this node that are not sent yet, merged.
    unsent: Mutex<Option<T>>,
    has_unsent: Notify,
    /// Changes of others that this node passes on, each with its bound.
    forwards: mpsc::Sender<(NodeId, Bytes)>,
    has_warned: Mutex<bool>,
}

impl<T: Merge> Holder<T> {
    pub(super) fn start(
        driver: Arc<Driver>,
        name: &str,
    ) -> Result<(Arc<Self>, AbortHandle), ServeError> {
        let exchange = Exchange {
            calls: format!("rumormill/shared/{name}").into(),
            streams: format!("rumormill/shared-long/{name}").into(),
            max_len: MAX_SHARED + 33,
        };
        let (forwards, forwarded) = mpsc::channel(MAX_FORWARDS);
        let holder = Arc::new(Self {
            value: watch::Sender::default(),
            is_synced: watch::Sender::new(false),
            driver,
            exchange,
            unsent: Mutex::new(None),
            has_unsent: Notify::new(),
            forwards,
            has_warned: Mutex::new(false),
        });
        let weak = Arc::downgrade(&holder);
        let handler = move |_, request| weak.upgrade()?.on_request(&request);
        holder.exchange.serve(&holder.driver.protocols, handler)?;
        let running = holder.clone();
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                () = running.spread(forwarded) => (),
                _ = running.repair() => (),
            }
        });
        Ok((holder, task.abort_handle()))
    }

    /// The key in the states of the holders, which is also the name of the protocol.
    pub(super) fn key(&self) -> &str {
        &self.exchange.calls
    }

    pub(super) fn announce(&self, is_held: bool) -> Result<(), StateError> {
        let mut edit = Edit::default();
        edit.put_reserved(self.key(), is_held.then(Vec::new));
        self.driver.with(|replica, _| replica.update(&edit))
    }

    pub(super) fn stop(&self) {
        self.announce(false).expect("invariant: a state without a key is no larger");
        self.driver.protocols.stop_serving(&self.exchange.streams);
        self.driver.protocols.stop_serving(&self.exchange.calls);
    }

    pub(super) fn merge_local(&self, change: T) -> Result<(), SharedError> {
        if self.driver.is_closed() {
            return Err(SharedError::Closed);
        }
        encode(&[], &change).ok_or(SharedError::Unencodable)?;
        if self.value.send_if_modified(|value| value.merge(change.clone())) {
            self.unsent.lock().get_or_insert_default().merge(change);
            self.has_unsent.notify_one();
        }
        Ok(())
    }

    fn on_request(&self, request: &Bytes) -> Option<Bytes> {
        match request.split_first() {
            Some((&CHANGE, rest)) if rest.len() >= 32 => {
                self.merge_encoded(&rest[32..])?;
                let bound = NodeId(*rest.first_chunk()?);
                if self.forwards.try_send((bound, request.slice(33..))).is_err() {
                    self.driver.with(|replica, _| replica.count_overflow());
                }
                Some(Bytes::new())
            }
            Some((&COMPARE, hash)) if hash.len() == 32 => {
                let is_synced = if *self.is_synced.borrow() { SYNCED } else { 0 };
                let reply = self.encoded(&[is_synced | DIFFERS])?;
                let is_same = blake3::hash(&reply[1..]).as_bytes() == hash;
                Some(if is_same { vec![is_synced] } else { reply }.into())
            }
            Some((&WHOLE, value)) => self.merge_encoded(value).map(|()| Bytes::new()),
            _ => {
                self.driver.with(|replica, _| replica.count_malformed());
                None
            }
        }
    }

    /// Pushes the changes of this node and passes those of others on.
    async fn spread(self: &Arc<Self>, mut forwarded: mpsc::Receiver<(NodeId, Bytes)>) {
        let mut pushes = JoinSet::new();
        loop {
            let has_room = pushes.len() < MAX_PUSHES;
            let (bound, change) = tokio::select! {
                biased;
                Some(_) = pushes.join_next() => continue,
                () = self.has_unsent.notified(), if has_room => {
                    let unsent = self.unsent.lock().take();
                    let Some(change) = unsent.and_then(|unsent| encode(&[], &unsent)) else { continue };
                    (self.driver.node, change.into())
                }
                Some(forward) = forwarded.recv(), if has_room => forward,
            };
            let ring = Arc::new(self.ring(&self.driver.view()));
            for (child, bound) in ring.children(bound) {
                pushes.spawn(self.clone().push(ring.clone(), child, bound, change.clone()));
            }
        }
    }

    /// Sends a change to the first member of a range that replies.
    async fn push(self: Arc<Self>, ring: Arc<Ring>, child: NodeId, bound: NodeId, change: Bytes) {
        let request = [&[CHANGE][..], &bound.0, &change].concat();
        let mut next = Some(child);
        while let Some(to) = next
            && self.request(to, &request, self.driver.timeout).await.is_none()
        {
            next = ring.substitute(to, bound);
        }
    }

    /// Compares the value with a child: a second after a change of it or of the holders, and then more
    /// and more rarely. Returns once the node has left.
    async fn repair(&self) -> Option<()> {
        self.first_sync().await?;
        let mut views = self.driver.views();
        let mut changes = self.value.subscribe();
        let mut holders = self.holders(&views.current());
        let mut due = Instant::now() + MIN_INTERVAL;
        let mut interval = MIN_INTERVAL;
        loop {
            tokio::select! {
                biased;
                () = sleep_until(due) => {
                    let children = self.ring(&self.driver.view()).children(self.driver.node);
                    if let Some((to, _)) = self.driver.with(|replica, _| replica.choose(&children)) {
                        self.compare(to).await;
                    }
                    let max = MAX_INTERVAL + MAX_INTERVAL_PER_HOLDER * holders.len().min(2000) as u32;
                    due = Instant::now() + interval;
                    interval = (interval * 4).min(max);
                    continue;
                }
                view = views.changed() => {
                    let new = self.holders(&view?);
                    if std::mem::replace(&mut holders, new) == holders {
                        continue;
                    }
                }
                _ = changes.changed() => (),
            }
            due = due.min(Instant::now() + MIN_INTERVAL);
            interval = MIN_INTERVAL;
        }
    }

    /// Merges the values of holders until one of them is synced, or none is left.
    async fn first_sync(&self) -> Option<()> {
        self.driver.synced().await.then_some(())?;
        let mut merged = BTreeSet::new();
        loop {
            let holders = self.holders(&self.driver.view()).into_iter().map(|(node, _)| node);
            let rest: Vec<_> = holders.filter(|node| !merged.contains(node)).collect();
            let Some(to) = self.driver.with(|replica, _| replica.choose(&rest)) else { break };
            match self.compare(to).await {
                Some(true) => break,
                Some(false) => _ = merged.insert(to),
                None if self.driver.is_closed() => return None,
                None => sleep_until(Instant::now() + MIN_INTERVAL / 4).await,
            }
        }
        self.is_synced.send_replace(true);
        Some(())
    }

    /// Makes the value of this node and of another one equal. Returns whether the other one is synced.
    async fn compare(&self, to: NodeId) -> Option<bool> {
        let hash = blake3::hash(&self.encoded(&[])?);
        let timeout = self.driver.timeout * WHOLE_TIMEOUTS;
        let reply = self.request(to, &[&[COMPARE][..], hash.as_bytes()].concat(), timeout).await?;
        let (flags, theirs) = reply.split_first()?;
        if flags & DIFFERS != 0 {
            self.merge_encoded(theirs)?;
            if let Some(whole) = self.encoded(&[WHOLE]).filter(|whole| whole[1..] != *theirs) {
                self.request(to, &whole, timeout).await;
            }
        }
        Some(flags & SYNCED != 0)
    }

    async fn request(&self, to: NodeId, request: &[u8], timeout: Duration) -> Option<Bytes> {
        let reply = self.exchange.request(&self.driver.protocols, to, request, timeout).await;
        reply
            .inspect_err(|error| debug!(%to, value = self.key(), %error, "a request has failed"))
            .ok()
    }

    fn merge_encoded(&self, bytes: &[u8]) -> Option<()> {
        let Ok((other, [])) = postcard::take_from_bytes(bytes) else {
            self.driver.with(|replica, _| replica.count_malformed());
            self.warn_once(
                "a member holds another type under this name; a changed type needs a new name",
            );
            return None;
        };
        self.value.send_if_modified(|value| value.merge(other));
        Some(())
    }

    fn encoded(&self, head: &[u8]) -> Option<Vec<u8>> {
        let encoded = encode(head, &*self.value.borrow());
        if encoded.is_none() {
            self.warn_once(
                "the value is longer than 16 MiB, so joiners do not get it, and it is not repaired",
            );
        }
        encoded
    }

    fn warn_once(&self, problem: &str) {
        if !std::mem::replace(&mut *self.has_warned.lock(), true) {
            warn!(value = self.key(), "{problem}");
        }
    }

    /// Returns the other holders with their epochs, by id.
    fn holders(&self, view: &View) -> Vec<(NodeId, u64)> {
        let others = view.iter().filter(|member| !member.is_local());
        let holders = others
            .filter(|member| member.state().is_some_and(|state| state.get(self.key()).is_some()));
        holders.map(|member| (member.id(), member.epoch())).collect()
    }

    fn ring(&self, view: &View) -> Ring {
        Ring::new(self.driver.node, self.holders(view).into_iter().map(|(node, _)| node))
    }
}

fn encode(head: &[u8], value: &impl Merge) -> Option<Vec<u8>> {
    postcard::to_extend(value, head.to_vec())
        .ok()
        .filter(|bytes| bytes.len() - head.len() <= MAX_SHARED)
}

/// The first bytes of requests.
const CHANGE: u8 = 0;
const COMPARE: u8 = 1;
const WHOLE: u8 = 2;
/// The flags of the reply to a comparison.
const SYNCED: u8 = 1;
const DIFFERS: u8 = 2;
/// The pushes that are open, beyond which changes of this node are merged and those of others wait.
const MAX_PUSHES: usize = 64;
/// The changes of others that wait. Further ones are not passed on but counted, and repair brings them.
const MAX_FORWARDS: usize = 256;
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(30);
const MAX_INTERVAL_PER_HOLDER: Duration = Duration::from_millis(100);
/// How many times as long as a change the whole value may take.
const WHOLE_TIMEOUTS: u32 = 10;
