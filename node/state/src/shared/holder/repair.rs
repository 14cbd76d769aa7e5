//! Brings a shared value to joiners, and repairs what pushes have missed.
//!
//! A round compares summaries with a child, and both get the changes that they lack. The whole value is
//! sent only if the journal no longer has those, or if the same changes have led to different values.

use std::{collections::BTreeMap, future::pending, time::Duration};

use rand::seq::IndexedRandom;
use rumormill_endpoint::{Jitter, Retry};
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::{Failure, Holder, MAX_DEFERRAL, OFFER_TIMEOUTS, RETRY_PAUSE, push::is_long};
use crate::{
    ring::id_after,
    schedule::{MIN_INTERVAL, Schedule},
    shared::{
        Merge, SharedError,
        first_sync::FirstSync,
        holders::Peer,
        journal::Summary,
        wire::{Message, Status},
    },
};

/// How long rounds leave out a holder whose value cannot be used, which grows with each refusal.
struct BackOff {
    until: Instant,
    /// The attempt of [`BACK_OFF`] that it waits for.
    attempt: u32,
}

impl<T: Merge> Holder<T> {
    /// Syncs the value, and then repairs it. Returns once the node has left.
    pub(super) async fn repair(&self) {
        while self.driver.synced().await {
            let (obstacle, error) = self.first_sync().await.unzip();
            if let Some(error) = &error {
                warn!(value = self.key(), %error, "a shared value is not synced; repair goes on");
            }
            *self.sync.lock() = Some(error.map_or(Ok(()), Err));
            self.sync_ended.notify();
            tokio::select! {
                biased;
                () = self.rounds() => return,
                () = self.unblocked(obstacle) => (),
                () = self.obstacle_merged.notified() => (),
            }
        }
    }

    /// Waits until the holder on which the first sync has failed is gone, and the value is still not synced.
    /// The holders that remain may all have failed on it, so that no round would ever find a synced one.
    async fn unblocked(&self, obstacle: Option<Peer>) {
        let Some(obstacle) = obstacle else { return pending().await };
        let mut views = self.driver.views();
        while !self.is_synced() {
            if self.holders().get(obstacle.node) != Some(obstacle) {
                return;
            }
            if views.changed().await.is_none() {
                break;
            }
        }
        pending().await
    }

    /// Starts rounds, soon after a change of the value or of the holders. Returns once the node has left.
    async fn rounds(&self) {
        let mut views = self.driver.views();
        let mut peers = self.holders().peers;
        let mut back_offs = BTreeMap::new();
        let mut last_round = Instant::now();
        let end_round = |schedule: &mut Schedule, holders| {
            self.driver.with(|replica, now| schedule.end_round(now, holders, replica.rng()));
        };
        // The first sync counts as a round that has brought a change.
        let mut schedule = Schedule::default();
        schedule.on_change(self.driver.now());
        end_round(&mut schedule, peers.len());
        loop {
            let wait = schedule.due().saturating_sub(self.driver.now());
            tokio::select! {
                biased;
                () = sleep_until(Instant::now() + wait) => {
                    if self.is_receiving() && last_round.elapsed() < MAX_DEFERRAL {
                        schedule.on_change(self.driver.now());
                    } else {
                        if !self.round(&mut back_offs).await {
                            schedule.on_incomplete();
                        }
                        last_round = Instant::now();
                    }
                    end_round(&mut schedule, peers.len());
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
            schedule.on_change(self.driver.now());
        }
    }

    /// Merges the values of holders until one of them is synced, or none is left that could be. Returns a
    /// holder whose value is missing then, and why.
    async fn first_sync(&self) -> Option<(Peer, SharedError)> {
        let mut sync = FirstSync::default();
        while let Some(peer) = self.choose(&sync.candidates(self.holders().peers)) {
            match self.sync_with(peer).await {
                Ok(true) => return None,
                Ok(false) => sync.on_merged(peer),
                Err(failure) => {
                    sync.on_failure(self.driver.now(), peer, failure);
                    sleep_until(Instant::now() + RETRY_PAUSE).await;
                }
            }
        }
        sync.obstacle()
    }

    /// Merges the value of a holder. Returns whether that one is synced.
    async fn sync_with(&self, peer: Peer) -> Result<bool, Failure> {
        // The probe only saves copies, so the fetch does not depend on it.
        let status = self.probe(peer.node, &self.summary()).await;
        let theirs = status.ok().and_then(|status| status.summary);
        self.fetch(peer.node, theirs.unwrap_or_default()).await
    }

    /// Repairs the value with a random child, or with a holder that has abandoned an offer. Returns false if that
    /// should be repeated soon.
    async fn round(&self, back_offs: &mut BTreeMap<Peer, BackOff>) -> bool {
        let mut children = match self.drop_abandoned_offers().await {
            Some(sender) => vec![sender],
            None => self.holders().children(self.driver.node),
        };
        let all = children.len();
        let now = Instant::now();
        children.retain(|peer| back_offs.get(peer).is_none_or(|back_off| back_off.until <= now));
        let Some(peer) = self.choose(&children) else { return all == 0 };
        let result = self.reconcile(peer.node).await;
        if result == Err(Failure::Refused) {
            let last = back_offs.get(&peer).filter(|last| now < last.until + BACK_OFF.cap);
            // Each round may send the whole value, so the pause doubles twice.
            let attempt = last.map_or(1, |last| last.attempt.saturating_add(2));
            let pause = self.driver.with(|replica, _| BACK_OFF.wait(attempt, replica.rng()));
            back_offs.insert(peer, BackOff { until: Instant::now() + pause, attempt });
        }
        result.is_ok()
    }

    /// Gives each of two holders what it lacks.
    async fn reconcile(&self, to: NodeId) -> Result<(), Failure> {
        let ours = self.summary();
        let status = self.probe(to, &ours).await?;
        let Some(theirs) = &status.summary else { return self.check(to, &status).await };
        let lost =
            if self.is_receiving() { Summary::default() } else { self.pull(to, theirs).await? };
        let is_behind = || !self.lost(&lost).0.is_empty();
        let needs_whole = !status.is_busy && !self.send_changes(to, &ours, theirs).await?;
        if needs_whole || is_behind() {
            // A holder can have a change from a whole value while the push is still on its way to others.
            sleep_until(Instant::now() + self.driver.timeout).await;
        }
        let is_overdue = self.value.lock().is_overdue(self.driver.now());
        if (is_overdue || is_behind()) && !self.is_receiving() {
            self.fetch(to, theirs.clone()).await?;
        }
        if needs_whole {
            let status = self.probe(to, &ours).await?;
            if !status.is_busy && status.summary.is_some_and(|theirs| theirs.is_behind(&ours)) {
                self.send_snapshot(to).await?;
            }
        }
        // A change that is on its way can still be lost.
        if status.is_busy || self.summary().is_behind(theirs) { Err(Failure::Busy) } else { Ok(()) }
    }

    /// Merges the changes of a holder that this one has lost, as far as they are kept. Returns their sources.
    async fn pull(&self, from: NodeId, theirs: &Summary) -> Result<Summary, Failure> {
        let lost = self.lost(theirs);
        if lost.0.is_empty() {
            return Ok(lost);
        }
        *self.pulled.lock() = lost.clone();
        match self.request(from, &Message::Pull(self.summary().only(&lost, theirs))).await? {
            Message::Changes(changes) => self.merge_changes(&changes).map(|()| lost),
            _ => Err(self.malformed()),
        }
    }

    /// Returns the sources of `theirs` of which this holder lacks a change that no push is bringing.
    fn lost(&self, theirs: &Summary) -> Summary {
        let ours = self.summary();
        let now = self.driver.now();
        let timeout = self.driver.timeout * OFFER_TIMEOUTS;
        self.offers(|offers| ours.lost(theirs, |id| offers.is_on_its_way(now, id, timeout)))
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
            self.note_merged(to, status.is_synced);
            return Ok(());
        }
        self.fetch(to, Summary::default()).await?;
        if self.differs(to).await? { self.send_snapshot(to).await } else { Ok(()) }
    }

    pub(super) async fn probe(&self, to: NodeId, ours: &Summary) -> Result<Status, Failure> {
        match self.request(to, &Message::Probe(ours.digest())).await? {
            Message::Status(status) => Ok(status),
            _ => Err(self.malformed()),
        }
    }

    /// Returns whether the same changes have led to another value at a holder.
    pub(super) async fn differs(&self, to: NodeId) -> Result<bool, Failure> {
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

    /// Sends a holder the changes of `ours` that it lacks. Later ones are being pushed. Returns whether the
    /// journal had all of them.
    pub(super) async fn send_changes(
        &self,
        to: NodeId,
        ours: &Summary,
        theirs: &Summary,
    ) -> Result<bool, Failure> {
        let mut missing = self.value.lock().journal.missing(self.driver.now(), theirs);
        missing.changes.retain(|change| ours.has(change.id));
        let (long, short): (Vec<_>, Vec<_>) =
            missing.changes.into_iter().partition(|change| is_long(&change.bytes));
        if !short.is_empty() {
            self.request(to, &Message::Changes(short)).await?;
        }
        for change in &long {
            self.deliver(to, id_after(to), change).await?;
        }
        Ok(missing.is_complete)
    }

    pub(super) async fn send_snapshot(&self, to: NodeId) -> Result<(), Failure> {
        self.request(to, &self.snapshot()?).await.map(drop)
    }

    /// Merges the value of a holder, which has the changes of `theirs`. Returns whether that one is synced.
    async fn fetch(&self, from: NodeId, theirs: Summary) -> Result<bool, Failure> {
        *self.pulled.lock() = theirs;
        let Message::Snapshot { is_synced, summary, value } =
            self.request(from, &Message::Fetch).await?
        else {
            return Err(self.malformed());
        };
        self.merge_whole(&value, &summary)?;
        self.note_merged(from, is_synced);
        Ok(is_synced)
    }

    /// Notes that the value includes that of another holder, which makes up for a failed first sync.
    fn note_merged(&self, holder: NodeId, is_synced: bool) {
        match self.sync.lock().as_mut() {
            Some(result) if is_synced => *result = Ok(()),
            // All holders may have failed on each other, so that only another first sync makes one synced.
            Some(Err(SharedError::Incompatible { node } | SharedError::NoReply { node }))
                if *node == holder =>
            {
                self.obstacle_merged.notify_waiters();
            }
            _ => (),
        }
        self.sync_ended.notify();
    }

    fn choose(&self, peers: &[Peer]) -> Option<Peer> {
        self.driver.with(|replica, _| peers.choose(replica.rng()).copied())
    }
}

const BACK_OFF: Retry = Retry {
    attempts: u32::MAX,
    base: MIN_INTERVAL,
    cap: Duration::from_secs(600),
    jitter: Jitter::Half,
};
