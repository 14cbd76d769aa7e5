//! Brings a shared value to joiners, repairs what pushes have missed, and hands it over at the end.
//!
//! A round compares summaries with a child, and both get the changes that they lack. The whole value is
//! sent only if the journal no longer has those, or if the same changes have led to different values.

use std::{collections::BTreeMap, time::Duration};

use rand::seq::IndexedRandom;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::warn;

use super::{Failure, Holder, MAX_DEFERRAL, push::is_long};
use crate::shared::{
    Merge, SharedError,
    holders::Peer,
    journal::Summary,
    wire::{DIFFERS, Message, SYNCED, Status},
};

/// What the first sync has tried with one holder.
#[derive(Clone, Copy, Default)]
struct Attempts {
    failures: u32,
    refusals: u32,
    is_merged: bool,
}

/// How long rounds leave out a holder whose value cannot be used, which grows with each refusal.
struct BackOff {
    until: Instant,
    pause: Duration,
}

impl<T: Merge> Holder<T> {
    /// Syncs the value. Then it starts rounds: a second after a change of the value or of the holders, and
    /// from then on more and more rarely. Returns once the node has left.
    pub(super) async fn repair(&self) {
        let result = self.first_sync().await;
        if let Some(error) = result.as_ref().err().filter(|error| **error != SharedError::Closed) {
            warn!(value = self.key(), %error, "a shared value is not synced; repair goes on");
        }
        *self.sync.lock() = Some(result);
        self.sync_ended.notify();

        let mut views = self.driver.views();
        let mut peers = self.holders().peers;
        let mut back_offs = BTreeMap::new();
        let mut last_round = Instant::now();
        let mut due = last_round + MIN_INTERVAL;
        let mut interval = MIN_INTERVAL;
        loop {
            tokio::select! {
                biased;
                () = sleep_until(due) => {
                    let mut max = MAX_INTERVAL + MAX_INTERVAL_PER_HOLDER * peers.len().min(2000) as u32;
                    if self.is_receiving() && last_round.elapsed() < MAX_DEFERRAL {
                        interval = MIN_INTERVAL;
                    } else {
                        if !self.round(&mut back_offs).await {
                            max = INTERVAL_AFTER_FAILURE;
                        }
                        last_round = Instant::now();
                    }
                    due = Instant::now() + interval.min(max);
                    interval = (interval * 4).min(max);
                    continue;
                }
                view = views.changed() => {
                    if view.is_none() {
                        return;
                    }
                    if std::mem::replace(&mut peers, self.holders().peers) == peers {
                        continue;
                    }
                    back_offs.retain(|peer, _| peers.binary_search(peer).is_ok());
                    self.value.lock().doubt(self.driver.now());
                }
                () = self.has_changed.notified() => (),
            }
            due = due.min(Instant::now() + MIN_INTERVAL);
            interval = MIN_INTERVAL;
        }
    }

    /// Waits for the open pushes. Then it makes sure that another holder has all that this one has, since
    /// a push may have failed, or may have begun before the holders were known.
    pub(super) async fn hand_over(&self) {
        self.backlog.delivered().await;
        if self.value.lock().is_default() {
            return;
        }
        timeout(self.driver.timeout, self.driver.has_states()).await.unwrap_or_default();
        let mut unsynced = Vec::new();
        for peer in self.holders().children(self.driver.node).into_iter().take(MAX_HAND_OVERS) {
            match self.give(peer).await {
                Ok(true) => return,
                Ok(false) => unsynced.push(peer.node),
                Err(_) => (),
            }
        }
        for to in unsynced {
            if self.send_snapshot(to).await.is_ok() {
                return;
            }
        }
    }

    /// Merges the values of holders until one of them is synced, or none is left that could be.
    async fn first_sync(&self) -> Result<(), SharedError> {
        if !self.driver.synced().await {
            return Err(SharedError::Closed);
        }
        let mut tried = BTreeMap::<Peer, Attempts>::new();
        let mut deadline = None;
        loop {
            let mut rest = self.holders().peers;
            tried.retain(|peer, _| rest.binary_search(peer).is_ok());
            let attempts = |peer: &Peer| tried.get(peer).copied().unwrap_or_default();
            rest.retain(|peer| !attempts(peer).is_merged && attempts(peer).refusals < MAX_REFUSALS);
            let fewest = rest.iter().map(|peer| attempts(peer).failures).min();
            rest.retain(|peer| Some(attempts(peer).failures) == fewest);
            let refusing = tried.iter().filter(|(_, tried)| tried.refusals > 0 && !tried.is_merged);
            let refusing: Vec<_> = refusing.map(|(peer, _)| peer.node).collect();
            let Some(peer) = self.choose(&rest).filter(|_| refusing.len() < MAX_REFUSING) else {
                return refusing
                    .first()
                    .map_or(Ok(()), |&node| Err(SharedError::Incompatible { node }));
            };
            let result = if peer.has_journal {
                self.fetch(peer.node).await
            } else {
                self.compare(peer.node).await
            };
            let attempts = tried.entry(peer).or_default();
            match result {
                Ok(true) => return Ok(()),
                Ok(false) => {
                    attempts.is_merged = true;
                    continue;
                }
                // The transfers that it serves end, or they fail.
                Err(Failure::Busy) => (),
                Err(Failure::Refused) => attempts.refusals += 1,
                Err(Failure::NoReply) => {
                    let now = Instant::now();
                    if *deadline.get_or_insert(now + SYNC_TIMEOUT) <= now {
                        return Err(SharedError::NoReply { node: peer.node });
                    }
                }
            }
            attempts.failures += 1;
            sleep_until(Instant::now() + SYNC_RETRY).await;
        }
    }

    /// Repairs the value with a random child. Returns false if that should be repeated soon.
    async fn round(&self, back_offs: &mut BTreeMap<Peer, BackOff>) -> bool {
        let mut children = self.holders().children(self.driver.node);
        let all = children.len();
        let now = Instant::now();
        children.retain(|peer| back_offs.get(peer).is_none_or(|back_off| back_off.until <= now));
        let Some(peer) = self.choose(&children) else { return all == 0 };
        let result = if peer.has_journal {
            self.reconcile(peer).await
        } else {
            self.reconcile_with_old(peer.node).await
        };
        if result == Err(Failure::Refused) {
            let last = back_offs.get(&peer).filter(|last| now < last.until + MAX_BACK_OFF);
            let pause = last.map_or(MIN_INTERVAL, |last| last.pause * 4);
            let pause = pause.min(MAX_BACK_OFF);
            back_offs.insert(peer, BackOff { until: Instant::now() + pause, pause });
        }
        result.is_ok()
    }

    /// Gives each of two holders what it lacks.
    async fn reconcile(&self, peer: Peer) -> Result<(), Failure> {
        let to = peer.node;
        let ours = self.summary();
        let status = self.probe(to, &ours).await?;
        let Some(theirs) = &status.summary else { return self.check(to, &status).await };
        if self.summary().is_behind(theirs) && !self.is_receiving() {
            match self.request(to, &Message::Pull(self.summary())).await? {
                Message::Changes(changes) => self.merge_changes(&changes)?,
                _ => return Err(self.malformed()),
            }
        }
        let needs_whole = !status.is_busy && !self.send_changes(peer, theirs).await?;
        if needs_whole || self.summary().is_behind(theirs) {
            // A holder can have a change from a whole value while the push is still on its way to others.
            sleep_until(Instant::now() + self.driver.timeout).await;
        }
        let is_overdue = self.value.lock().is_overdue(self.driver.now());
        if (is_overdue || self.summary().is_behind(theirs)) && !self.is_receiving() {
            self.fetch(to).await?;
        }
        if needs_whole {
            let status = self.probe(to, &ours).await?;
            if !status.is_busy && status.summary.is_some_and(|theirs| theirs.is_behind(&ours)) {
                self.send_snapshot(to).await?;
            }
        }
        if status.is_busy { Err(Failure::Busy) } else { Ok(()) }
    }

    /// If it is time for that, compares the value with that of a holder which has the same changes.
    async fn check(&self, to: NodeId, status: &Status) -> Result<(), Failure> {
        if status.is_busy {
            return Err(Failure::Busy);
        }
        if !self.value.lock().take_check(self.driver.now()) {
            return Ok(());
        }
        if !self.differs(to).await? {
            self.note_merged(status.is_synced);
            return Ok(());
        }
        self.fetch(to).await?;
        if self.differs(to).await? { self.send_snapshot(to).await } else { Ok(()) }
    }

    /// A node of 0.3 has only hashes, which differ while a change is on its way.
    async fn reconcile_with_old(&self, to: NodeId) -> Result<(), Failure> {
        let is_due = {
            let mut value = self.value.lock();
            let now = self.driver.now();
            value.take_check(now) || value.is_quiet(now)
        };
        if is_due { self.compare(to).await.map(drop) } else { Ok(()) }
    }

    /// Sends a holder all that it lacks. Returns false, and sends nothing, if it is not synced.
    async fn give(&self, peer: Peer) -> Result<bool, Failure> {
        let to = peer.node;
        if !peer.has_journal {
            return self.compare(to).await.map(|_| true);
        }
        let status = self.probe(to, &self.summary()).await?;
        let needs_whole = match &status.summary {
            _ if !status.is_synced => return Ok(false),
            Some(theirs) => !self.send_changes(peer, theirs).await?,
            None => self.differs(to).await == Ok(true),
        };
        if needs_whole {
            self.send_snapshot(to).await?;
        }
        Ok(true)
    }

    async fn probe(&self, to: NodeId, ours: &Summary) -> Result<Status, Failure> {
        match self.request(to, &Message::Probe(ours.digest())).await? {
            Message::Status(status) => Ok(status),
            _ => Err(self.malformed()),
        }
    }

    /// Returns whether the same changes have led to another value at a holder.
    async fn differs(&self, to: NodeId) -> Result<bool, Failure> {
        let check = self.with_value(|value, now| {
            if value.has_unsent() {
                return Ok(None);
            }
            Ok(Some(Message::Check {
                digest: value.journal.summary(now).digest(),
                hash: value.hash()?,
            }))
        })?;
        match self.request(to, &check.ok_or(Failure::Busy)?).await? {
            Message::Done => {
                self.value.lock().verify(self.driver.now());
                Ok(false)
            }
            Message::Wanted => Ok(true),
            _ => Err(Failure::Busy),
        }
    }

    /// Sends a holder the changes that it lacks. Returns whether the journal had all of them.
    async fn send_changes(&self, to: Peer, theirs: &Summary) -> Result<bool, Failure> {
        let missing = self.value.lock().journal.missing(self.driver.now(), theirs);
        let (long, short): (Vec<_>, Vec<_>) =
            missing.changes.into_iter().partition(|change| is_long(&change.bytes));
        if !short.is_empty() {
            self.request(to.node, &Message::Changes(short)).await?;
        }
        for change in &long {
            self.deliver(to, id_after(to.node), change).await?;
        }
        Ok(missing.is_complete)
    }

    async fn send_snapshot(&self, to: NodeId) -> Result<(), Failure> {
        self.request(to, &self.snapshot()?).await.map(drop)
    }

    /// Merges the value of a holder. Returns whether that one is synced.
    async fn fetch(&self, from: NodeId) -> Result<bool, Failure> {
        let Message::Snapshot { is_synced, summary, value } =
            self.request(from, &Message::Fetch).await?
        else {
            return Err(self.malformed());
        };
        self.merge_whole(&value, Some(&summary))?;
        self.note_merged(is_synced);
        Ok(is_synced)
    }

    /// Makes the value of this node and of one of 0.3 equal. Returns whether that one is synced.
    async fn compare(&self, to: NodeId) -> Result<bool, Failure> {
        let hash = self.with_value(|value, _| value.hash())?;
        let reply = self.request_bytes(to, &Message::Compare(hash)).await?;
        let (flags, theirs) = reply.split_first().ok_or_else(|| self.malformed())?;
        if flags & DIFFERS != 0 {
            self.merge_whole(theirs, None)?;
            let ours = self.encode_for_old()?;
            if ours != theirs {
                self.request(to, &Message::Whole(ours)).await?;
            }
        }
        self.note_merged(flags & SYNCED != 0);
        Ok(flags & SYNCED != 0)
    }

    /// Notes that the value includes that of another holder, which makes up for a failed first sync.
    fn note_merged(&self, is_synced: bool) {
        if let Some(result) = self.sync.lock().as_mut().filter(|_| is_synced) {
            *result = Ok(());
        }
    }

    fn choose(&self, peers: &[Peer]) -> Option<Peer> {
        self.driver.with(|replica, _| peers.choose(replica.rng()).copied())
    }
}

/// Returns the next id in the ring, which is the bound of a push that `node` does not pass on.
fn id_after(mut node: NodeId) -> NodeId {
    for byte in node.0.iter_mut().rev() {
        *byte = byte.wrapping_add(1);
        if *byte != 0 {
            break;
        }
    }
    node
}

const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(30);
const MAX_INTERVAL_PER_HOLDER: Duration = Duration::from_millis(100);
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(4);
const MAX_BACK_OFF: Duration = Duration::from_secs(600);
/// How long the first sync goes on after a holder has first failed to reply.
const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
const SYNC_RETRY: Duration = Duration::from_millis(250);
/// How often the first sync fetches a value that it cannot use, and from how many holders.
const MAX_REFUSALS: u32 = 2;
const MAX_REFUSING: usize = 8;
/// The holders that a hand-over tries.
const MAX_HAND_OVERS: usize = 3;
