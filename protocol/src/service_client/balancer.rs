//! Picks the member for each attempt of a call, and learns from its outcome. Pure.

use std::{mem, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::RetryBudget;
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use super::{
    candidates::Candidate,
    health::Health,
    load::{Load, Pick},
    refusals::Refusals,
};

/// The members of a service, with what one caller has learned of them.
#[derive(Debug)]
pub(super) struct Balancer {
    /// By id.
    members: Vec<Member>,
    /// The choice for first attempts, which is kept so that a call need not look at all members.
    choice: Option<Choice>,
    pub(super) budget: RetryBudget,
    /// Whether the candidates will not change any more.
    pub(super) is_closed: bool,
    picks: u64,
    next_serial: u64,
    pub(super) rng: StdRng,
}

/// An attempt that counts as in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) to: NodeId,
    pub(super) start: Instant,
    /// The usual latency of the member.
    pub(super) latency: Option<Duration>,
    /// `None` if the member is no candidate.
    serial: Option<u64>,
}

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The caller has stopped waiting, or the fault is its own.
    Abandoned,
    Busy,
    Failed,
    /// The member does not serve this protocol, or not for this caller.
    Refused,
    Replied,
    /// A reply whose time is not that of a call: the error of a handler, or an opened stream.
    RepliedUntimed,
}

#[derive(Debug)]
struct Member {
    candidate: Candidate,
    /// Differs from that of any earlier entry for the same id, whose attempts may still end.
    serial: u64,
    is_in_own_zone: bool,
    health: Health,
    load: Load,
    refusals: Refusals,
}

/// A member gets calls only if none has a lower rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Healthy,
    Busy,
    Suspected,
    Ejected,
    /// An owner that is no longer ready, and whose keys have not moved yet.
    NoCandidate,
    /// It has refused the protocol of this call.
    Refusing,
}

/// The indices of the members with the lowest rank.
#[derive(Debug, Default)]
struct Choice {
    own_zone: Vec<usize>,
    others: Vec<usize>,
    /// When the rank of a member changes by itself.
    expiry: Option<Instant>,
    /// The only protocol for which it holds, while a member is avoided for some protocol.
    protocol: Option<Box<str>>,
}

impl Balancer {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            members: Vec::new(),
            choice: None,
            budget: RetryBudget::new(RETRIES_PER_THOUSAND_CALLS, MAX_SAVED_RETRIES),
            is_closed: false,
            picks: 0,
            next_serial: 0,
            rng: StdRng::seed_from_u64(seed),
        }
    }

    /// Returns the candidates, by id.
    pub(super) fn candidates(&self) -> impl Iterator<Item = &Candidate> {
        self.members.iter().map(|member| &member.candidate)
    }

    /// Replaces the members. What is known of those that stay is kept.
    pub(super) fn set_candidates(&mut self, own_zone: Option<&str>, mut new: Vec<Candidate>) {
        new.sort_by_key(|candidate| candidate.id);
        new.dedup_by_key(|candidate| candidate.id);
        let mut old = mem::take(&mut self.members).into_iter().peekable();
        for candidate in new {
            while old.next_if(|member| member.candidate.id < candidate.id).is_some() {}
            let is_in_own_zone = own_zone.is_some() && candidate.zone.as_deref() == own_zone;
            let same = old.next_if(|member| member.candidate.id == candidate.id);
            let (serial, health, load, refusals) = match same {
                Some(old) if old.candidate.epoch == candidate.epoch => {
                    (old.serial, old.health, old.load, old.refusals)
                }
                _ => {
                    self.next_serial += 1;
                    (self.next_serial, Health::default(), Load::default(), Refusals::default())
                }
            };
            self.members.push(Member { candidate, serial, is_in_own_zone, health, load, refusals });
        }
        self.choice = None;
    }

    /// Returns the better of two random members that are not among `tried`.
    pub(super) fn pick(
        &mut self,
        protocol: &str,
        tried: &[NodeId],
        now: Instant,
    ) -> Option<NodeId> {
        let for_retry;
        let pick = self.next_pick(now);
        let choice = if tried.is_empty() {
            self.choice.take_if(|choice| !choice.holds(protocol, now));
            self.choice
                .get_or_insert_with(|| Choice::among(&mut self.members, protocol, tried, now))
        } else {
            for_retry = Choice::among(&mut self.members, protocol, tried, now);
            &for_retry
        };
        let mut better = |indices| better_of_two(&self.members, indices, pick, &mut self.rng);
        let member = match better(&choice.own_zone) {
            Some(own) if own.load.is_congested(now) => {
                let other = better(&choice.others);
                other.filter(|other| other.load.relieves(&own.load, pick)).unwrap_or(own)
            }
            Some(own) => own,
            None => better(&choice.others)?,
        };
        Some(member.candidate.id)
    }

    /// Returns the first member of `order` with the lowest rank that is not among `tried`.
    pub(super) fn pick_in_order(
        &self,
        protocol: &str,
        order: &[NodeId],
        tried: &[NodeId],
        now: Instant,
    ) -> Option<NodeId> {
        let rank = |id: &NodeId| {
            self.get(*id).map_or(Rank::NoCandidate, |member| member.rank_for(protocol, tried, now))
        };
        order.iter().copied().filter(|id| !tried.contains(id)).min_by_key(rank)
    }

    /// Counts an attempt as in flight, until [`end`](Self::end).
    pub(super) fn begin(&mut self, to: NodeId, now: Instant) -> Attempt {
        let pick = self.next_pick(now);
        self.picks += 1;
        let Some(index) = self.index(to) else {
            return Attempt { to, start: now, latency: None, serial: None };
        };
        let member = &mut self.members[index];
        member.load.begin(pick);
        Attempt { to, start: now, latency: member.load.latency(), serial: Some(member.serial) }
    }

    /// Counts the end of an attempt. If that ejects the member, returns for how long.
    pub(super) fn end(
        &mut self,
        protocol: &str,
        attempt: Attempt,
        outcome: Outcome,
        now: Instant,
    ) -> Option<Duration> {
        let index = self.index(attempt.to)?;
        let Member { serial, health, load, refusals, .. } = &mut self.members[index];
        if attempt.serial != Some(*serial) {
            return None;
        }
        load.end(matches!(outcome, Outcome::Replied | Outcome::RepliedUntimed), now);
        match outcome {
            Outcome::Replied => load.record(now - attempt.start),
            // A member must not attract calls by failing them quickly.
            Outcome::Abandoned | Outcome::Failed => load.record_at_least(now - attempt.start),
            Outcome::Busy | Outcome::Refused | Outcome::RepliedUntimed => (),
        }
        let changes_rank = match outcome {
            Outcome::Replied | Outcome::RepliedUntimed => {
                let had_refused = refusals.remove(protocol);
                health.on_reply() || had_refused
            }
            Outcome::Refused => {
                refusals.add(protocol, now);
                true
            }
            Outcome::Busy => health.on_busy(now, &mut self.rng),
            Outcome::Failed if health.on_failure(now) => return self.eject(index, now),
            Outcome::Abandoned | Outcome::Failed => false,
        };
        if changes_rank {
            self.choice = None;
        }
        None
    }

    /// Whether a member is suspected, or takes no more calls.
    pub(super) fn is_gone(&self, id: NodeId) -> bool {
        self.get(id).is_none_or(|member| member.candidate.is_suspected)
    }

    /// Ejects a member, unless more than half would then be ejected.
    fn eject(&mut self, index: usize, now: Instant) -> Option<Duration> {
        let ejected = self.members.iter().filter(|member| member.rank(now) == Rank::Ejected);
        if ejected.count() >= self.members.len() / 2 {
            return None;
        }
        self.choice = None;
        Some(self.members[index].health.eject(now, &mut self.rng))
    }

    fn next_pick(&self, now: Instant) -> Pick {
        Pick { now, number: self.picks, members: self.members.len() as u64 }
    }

    fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.get(self.index(id)?)
    }

    fn index(&self, id: NodeId) -> Option<usize> {
        self.members.binary_search_by(|member| member.candidate.id.cmp(&id)).ok()
    }
}

impl Member {
    /// Only a first attempt finds out whether a refusal still holds, so a call meets few of them.
    fn rank_for(&self, protocol: &str, tried: &[NodeId], now: Instant) -> Rank {
        let end = self.refusals.end_of(protocol);
        if end.is_some_and(|end| end > now || !tried.is_empty()) {
            Rank::Refusing
        } else {
            self.rank(now)
        }
    }

    fn rank(&self, now: Instant) -> Rank {
        if self.health.ejected_until(now).is_some() {
            Rank::Ejected
        } else if self.candidate.is_suspected {
            Rank::Suspected
        } else if self.health.busy_until(now).is_some() {
            Rank::Busy
        } else {
            Rank::Healthy
        }
    }
}

impl Choice {
    fn among(members: &mut [Member], protocol: &str, tried: &[NodeId], now: Instant) -> Self {
        // Healthy members may have gone since the others were ejected.
        let max_ejected = members.len() / 2;
        let ejected = members.iter_mut().filter(|member| member.rank(now) == Rank::Ejected);
        ejected.skip(max_ejected).for_each(|member| member.health.readmit());

        let ends = members
            .iter()
            .flat_map(|member| [member.health.busy_until(now), member.health.ejected_until(now)]);
        let refusal_end = members.iter().filter_map(|member| member.refusals.next_end(now)).min();
        let mut choice = Self {
            expiry: ends.flatten().chain(refusal_end).min(),
            protocol: refusal_end.map(|_| protocol.into()),
            ..Self::default()
        };
        let rank = |member: &Member| member.rank_for(protocol, tried, now);
        let untried =
            members.iter().enumerate().filter(|(_, member)| !tried.contains(&member.candidate.id));
        let lowest = untried.clone().map(|(_, member)| rank(member)).min();
        for (index, member) in untried.filter(|(_, member)| Some(rank(member)) == lowest) {
            // If all are busy, the caller's zone has no more room than the others.
            if member.is_in_own_zone && lowest == Some(Rank::Healthy) {
                choice.own_zone.push(index);
            } else {
                choice.others.push(index);
            }
        }
        choice
    }

    fn holds(&self, protocol: &str, now: Instant) -> bool {
        self.expiry.is_none_or(|expiry| expiry > now)
            && self.protocol.as_deref().is_none_or(|only| only == protocol)
    }
}

fn better_of_two<'a>(
    members: &'a [Member],
    indices: &[usize],
    pick: Pick,
    rng: &mut StdRng,
) -> Option<&'a Member> {
    let len = indices.len();
    if len < 2 {
        return members.get(*indices.first()?);
    }
    let position = rng.random_range(0..len);
    let first = &members[indices[position]];
    let second = &members[indices[(position + rng.random_range(1..len)) % len]];
    Some(if second.load.is_better_than(&first.load, pick) { second } else { first })
}

const RETRIES_PER_THOUSAND_CALLS: u32 = 100;
/// The retries with which a client begins, and the most that it saves up.
const MAX_SAVED_RETRIES: u32 = 20;
