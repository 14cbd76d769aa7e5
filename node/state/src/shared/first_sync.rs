//! Which holders a joiner asks for a shared value, and when it gives up. Pure.

use std::{collections::BTreeMap, time::Duration};

use super::{SharedError, holders::Peer};

/// What a joiner has tried with each holder. Its times count from any fixed moment.
#[derive(Default)]
pub(super) struct FirstSync(BTreeMap<Peer, Attempts>);

/// Why a request to another holder has not done its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// It serves as many transfers as it may.
    Busy,
    NoReply,
    /// One of the two holders cannot use the value of the other, or cannot send its own.
    Refused,
}

#[derive(Clone, Copy, Default)]
struct Attempts {
    failures: u32,
    refusals: u32,
    silences: u32,
    silent_since: Option<Duration>,
    /// Whether its value was merged, though it is not synced itself.
    is_merged: bool,
    is_given_up: bool,
}

impl FirstSync {
    /// Returns those of the present holders that may be asked next; none if the sync has ended.
    pub(super) fn candidates(&mut self, mut holders: Vec<Peer>) -> Vec<Peer> {
        self.0.retain(|peer, _| holders.binary_search(peer).is_ok());
        if self.unmerged(|attempts| attempts.refusals).count() >= MAX_FAILING {
            return Vec::new();
        }
        if self.unmerged(|attempts| attempts.silences).count() >= MAX_FAILING {
            holders.retain(|peer| self.0.contains_key(peer));
        }
        let attempts = |peer: &Peer| self.0.get(peer).copied().unwrap_or_default();
        holders.retain(|peer| !attempts(peer).is_merged && !attempts(peer).is_given_up);
        let fewest = holders.iter().map(|peer| attempts(peer).failures).min();
        holders.retain(|peer| Some(attempts(peer).failures) == fewest);
        holders
    }

    /// Notes that the value of a holder was merged, which is not synced itself.
    pub(super) fn on_merged(&mut self, peer: Peer) {
        self.0.entry(peer).or_default().is_merged = true;
    }

    pub(super) fn on_failure(&mut self, now: Duration, peer: Peer, failure: Failure) {
        let attempts = self.0.entry(peer).or_default();
        attempts.failures += 1;
        match failure {
            // The transfers that it serves end, or they fail.
            Failure::Busy => (),
            Failure::NoReply => {
                attempts.silences += 1;
                let deadline = *attempts.silent_since.get_or_insert(now) + SILENCE_TIMEOUT;
                attempts.is_given_up = attempts.silences >= MIN_SILENCES && now >= deadline;
            }
            Failure::Refused => {
                attempts.refusals += 1;
                attempts.is_given_up = attempts.refusals >= MAX_REFUSALS;
            }
        }
    }

    /// Returns a holder whose value is missing after the end of the sync, and why.
    pub(super) fn obstacle(&self) -> Option<(Peer, SharedError)> {
        if let Some(peer) = self.unmerged(|attempts| attempts.refusals).next() {
            return Some((peer, SharedError::Incompatible { node: peer.node }));
        }
        let peer = self.unmerged(|attempts| attempts.silences).next()?;
        Some((peer, SharedError::NoReply { node: peer.node }))
    }

    /// Returns the holders whose value is missing, and that have had a failure of one kind.
    fn unmerged(&self, count: fn(&Attempts) -> u32) -> impl Iterator<Item = Peer> {
        let failing = move |attempts: &Attempts| !attempts.is_merged && count(attempts) > 0;
        self.0.iter().filter(move |(_, attempts)| failing(attempts)).map(|(peer, _)| *peer)
    }
}

/// How long and how often a holder is asked that does not reply. A transfer can take longer than that
/// time before it is cut, so the time alone does not decide.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
const MIN_SILENCES: u32 = 3;
/// How often a value is fetched that cannot be used.
const MAX_REFUSALS: u32 = 2;
/// The holders that refuse, or are silent, beyond which no further one is asked.
const MAX_FAILING: usize = 8;

#[cfg(test)]
mod tests {
    use rumormill_transport_api::NodeId;

    use super::*;

    const START: Duration = Duration::ZERO;

    fn peers(count: u8) -> Vec<Peer> {
        (0..count).map(|at| Peer { node: NodeId([at; 32]), epoch: 1 }).collect()
    }

    #[test]
    fn a_long_transfer_that_is_cut_does_not_end_the_sync() {
        let all = peers(2);
        let mut sync = FirstSync::default();
        sync.on_failure(START, all[0], Failure::NoReply);
        assert_eq!(sync.candidates(all.clone()), [all[1]]);
        sync.on_failure(SILENCE_TIMEOUT * 2, all[1], Failure::NoReply);
        assert_eq!(sync.candidates(vec![all[0]]), [all[0]]);
        sync.on_failure(SILENCE_TIMEOUT * 4, all[0], Failure::NoReply);
        assert_eq!(sync.candidates(vec![all[0]]), [all[0]]);
    }

    #[test]
    fn a_sync_ends_soon_however_many_holders_fail() {
        let node = NodeId([0; 32]);
        for (failure, error, max_attempts) in [
            (Failure::NoReply, SharedError::NoReply { node }, 32),
            (Failure::Refused, SharedError::Incompatible { node }, 8),
        ] {
            let mut sync = FirstSync::default();
            let mut attempts = 0;
            while let Some(&peer) = sync.candidates(peers(200)).first() {
                sync.on_failure(Duration::from_secs(5) * attempts, peer, failure);
                attempts += 1;
                assert!(attempts <= max_attempts);
            }
            assert_eq!(sync.obstacle(), Some((peers(1)[0], error)));
        }
    }
}
