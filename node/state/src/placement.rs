//! The function that assigns keys to members: rendezvous hashing over a fixed number of partitions. Pure.
//!
//! All nodes have to compute the same owners, so this is a wire format. docs/reference/wire.md specifies
//! it, with test vectors.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range, time::Duration};

use bytes::Buf;
use rumormill_gossip::Reach;
use rumormill_transport_api::NodeId;

use crate::{
    selector::Selector,
    view::{Member, View},
};

/// The rules by which keys are assigned to members. All nodes have to use the same ones.
///
/// The candidates are the [ready](Member::is_ready) members that match the selector, including this node
/// and those under suspicion. A join or a leave moves only the keys that the member gains or had.
///
/// ```
/// # use rumormill_state::Placement;
/// let placement = Placement::new("carts").among("role=store".parse()?).replicas(3).spread_by("zone");
/// # Ok::<(), rumormill_state::SelectorError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a placement does nothing until `node.owners` follows it"]
pub struct Placement {
    pub(crate) name: Box<str>,
    pub(crate) selector: Selector,
    pub(crate) partitions: u32,
    replicas: usize,
    spread_tag: Option<Box<str>>,
    weight_tag: Option<Box<str>>,
    is_by_name: bool,
    is_one_per_name: bool,
    min_members: usize,
    has_degraded_fallback: bool,
    pub(crate) settle: Duration,
}

/// All that a placement needs of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) node: NodeId,
    pub(crate) epoch: u64,
    pub(crate) seed: u64,
    pub(crate) weight: u8,
    /// Its value of the spread tag.
    pub(crate) group: Option<Box<str>>,
}

impl<S: AsRef<str>> From<S> for Placement {
    fn from(name: S) -> Self {
        Self::new(name.as_ref())
    }
}

impl Placement {
    /// Returns the rules for one use. Placements with different names are independent of each other.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            selector: Selector::default(),
            partitions: 4096,
            replicas: 1,
            spread_tag: None,
            weight_tag: None,
            is_by_name: false,
            is_one_per_name: false,
            min_members: 1,
            has_degraded_fallback: false,
            settle: DEFAULT_SETTLE,
        }
    }

    /// Limits the candidates to the members that match a selector. The default is all.
    pub fn among(self, selector: Selector) -> Self {
        Self { selector, ..self }
    }

    /// Sets the number of partitions, which is clamped to 1 to 1,048,576; 4,096 by default. A key always
    /// belongs to the same one. With 100 partitions for each member, shares differ by about a tenth.
    pub fn partitions(self, partitions: u32) -> Self {
        Self { partitions: partitions.clamp(1, MAX_PARTITIONS), ..self }
    }

    /// Sets how many members own each key, which is clamped to 1 to 32; one by default. A cluster with
    /// fewer candidates has fewer owners.
    pub fn replicas(self, replicas: usize) -> Self {
        Self { replicas: replicas.clamp(1, MAX_REPLICAS), ..self }
    }

    /// Spreads the owners of each key as evenly as possible over the values of a tag, such as `zone`. The
    /// members without the tag count as one further value.
    pub fn spread_by(self, tag: &str) -> Self {
        Self { spread_tag: Some(tag.into()), ..self }
    }

    /// Gives each member a share by the whole number in one of its tags. Weights above 100 count as 100,
    /// and 0 owns nothing. A member without such a number has the weight 1.
    pub fn weight_by(self, tag: &str) -> Self {
        Self { weight_tag: Some(tag.into()), ..self }
    }

    /// Hashes the names of members instead of their ids, so that one which starts with a fresh key keeps
    /// its share. Members without a name are hashed by their ids.
    ///
    /// Two members with one name own the same partitions, as a crashed process and its successor do for
    /// some seconds. Prefer [`one_per_name`](Self::one_per_name).
    pub fn by_name(self) -> Self {
        Self { is_by_name: true, ..self }
    }

    /// Hashes names as [`by_name`](Self::by_name) does, and counts each name once, so that two processes
    /// with one name are never two replicas of a key.
    ///
    /// Of the candidates with one name, the one that started first counts. Its successor takes over
    /// exactly its share when it drains, leaves or is reported failed. While all names differ, the owners
    /// are those of `by_name`. A name is what a member says about itself: its ticket is not consulted.
    pub fn one_per_name(self) -> Self {
        Self { is_one_per_name: true, ..self.by_name() }
    }

    /// Lets no member own anything while this node sees fewer candidates; one by default. With more than
    /// half of the cluster, the smaller side of a partition stops at about the time at which the larger one
    /// takes its keys: while most members are silent, [`Owners`](crate::Owners) count only those that reply.
    pub fn min_members(self, min_members: usize) -> Self {
        Self { min_members, ..self }
    }

    /// Lets all [degraded](crate::Readiness::Degraded) members be candidates while there are too few ready ones:
    /// none, or fewer than [`min_members`](Self::min_members). By default, that holds only for members that have
    /// found themselves degraded, and not for those whose program has set that readiness.
    pub fn fall_back_to_degraded(self) -> Self {
        Self { has_degraded_fallback: true, ..self }
    }

    /// Sets how long after a change of the candidates keys move, which is at most an hour; 1 s by default.
    /// Each member's change has its own time, and one that is undone by then moves no key. So a restart that is
    /// shorter than this moves none, if the member keeps its key pair or names are hashed. A new candidate takes over
    /// sooner only if a change would otherwise leave the keys without owners.
    pub fn settle(self, settle: Duration) -> Self {
        Self { settle: settle.min(MAX_SETTLE), ..self }
    }

    /// Returns the candidates, by id.
    pub(crate) fn candidates(&self, view: &View) -> Vec<Candidate> {
        let ready = self.if_enough(self.candidates_among(view, Member::is_ready));
        if !ready.is_empty() {
            return ready;
        }
        // A member stays degraded long after its trouble. That pays only if another one can take its keys.
        self.if_enough(self.ready_or_degraded(view))
    }

    /// Returns the candidates for the node `own`; none if it reaches fewer of them than the minimum.
    pub(crate) fn reached_candidates(
        &self,
        view: &View,
        reach: &Reach,
        own: NodeId,
    ) -> Vec<Candidate> {
        let candidates = self.candidates(view);
        let reached = reach.count(own, candidates.iter().map(|candidate| candidate.node));
        // Without a minimum, keys move only when their owners have failed.
        if self.min_members > 1 && reached < self.min_members { Vec::new() } else { candidates }
    }

    /// Says why no key has an owner, if members match but the node `own` reaches fewer than the minimum.
    pub(crate) fn shortage(&self, view: &View, reach: &Reach, own: NodeId) -> Option<String> {
        let min = self.min_members;
        if min <= 1 {
            return None;
        }
        let mut matching = self.candidates(view);
        if matching.is_empty() {
            matching = self.ready_or_degraded(view);
        }
        let reached = reach.count(own, matching.iter().map(|candidate| candidate.node));
        (!matching.is_empty() && reached < min).then(|| {
            format!(
                "min_members is {min}, but this node reaches only {reached} that could own keys"
            )
        })
    }

    fn ready_or_degraded(&self, view: &View) -> Vec<Candidate> {
        self.candidates_among(view, |member| {
            let may_fall_back = self.has_degraded_fallback || view.degraded.contains(&member.id());
            member.is_ready() || (member.is_degraded() && may_fall_back)
        })
    }

    fn candidates_among(
        &self,
        view: &View,
        wants_work: impl Fn(&Member) -> bool,
    ) -> Vec<Candidate> {
        let ready =
            view.iter().filter(|member| wants_work(member) && member.matches(&self.selector));
        let mut members: Vec<_> = ready.filter(|member| self.weight(member) > 0).collect();
        if self.is_one_per_name {
            members.sort_by_key(|member| (member.name(), member.epoch(), member.id()));
            members
                .dedup_by(|later, first| !first.name().is_empty() && later.name() == first.name());
            members.sort_by_key(|member| member.id());
        }
        let candidates = members.into_iter().map(|member| {
            let group = self.spread_tag.as_ref().and_then(|tag| member.tag(tag)).map(Box::from);
            let seed = self.seed(member);
            let weight = self.weight(member);
            Candidate { node: member.id(), epoch: member.epoch(), seed, weight, group }
        });
        candidates.collect()
    }

    /// Returns the candidates, or none if they are fewer than the minimum.
    pub(crate) fn if_enough(&self, candidates: Vec<Candidate>) -> Vec<Candidate> {
        if candidates.len() < self.min_members { Vec::new() } else { candidates }
    }

    /// Returns the same number of owners for each partition, the first owner first.
    pub(crate) fn assign(&self, candidates: &[Candidate]) -> Vec<NodeId> {
        self.assign_range(candidates, 0..self.partitions)
    }

    /// Returns the partition of a key and its owners, without computing those of other partitions.
    pub(crate) fn locate(&self, key: &[u8], candidates: &[Candidate]) -> (u32, Vec<NodeId>) {
        let partition = partition_of(key, self.partitions);
        (partition, self.assign_range(candidates, partition..partition + 1))
    }

    fn assign_range(&self, candidates: &[Candidate], partitions: Range<u32>) -> Vec<NodeId> {
        let replicas = self.replicas.min(candidates.len());
        let mut owners = Vec::with_capacity(partitions.len() * replicas);
        let mut scores = Vec::new();
        let mut used = vec![0_u8; candidates.len()];
        let mut numbers = BTreeMap::new();
        let groups: Vec<usize> = (candidates.iter().enumerate())
            .map(|(index, candidate)| *numbers.entry(&candidate.group).or_insert(index))
            .collect();
        for partition in partitions {
            let point = mix(u64::from(partition).wrapping_add(GOLDEN));
            scores.clear();
            scores.extend(candidates.iter().map(|candidate| candidate.score(point)).enumerate());
            used.fill(0);
            for _ in 0..replicas {
                let rank = |(index, score): (usize, u64)| {
                    (Reverse(used[groups[index]]), score, &candidates[index].node)
                };
                let best = (0..scores.len()).max_by_key(|at| rank(scores[*at]));
                let (best, _) = scores.swap_remove(best.unwrap_or_default());
                used[groups[best]] += 1;
                owners.push(candidates[best].node);
            }
        }
        owners
    }

    fn seed(&self, member: &Member) -> u64 {
        let id = member.id();
        let name = member.name().as_bytes();
        let identity = if self.is_by_name && !name.is_empty() { name } else { &id.0 };
        let key = blake3::hash(self.name.as_bytes());
        blake3::keyed_hash(key.as_bytes(), identity).as_bytes().as_slice().get_u64()
    }

    fn weight(&self, member: &Member) -> u8 {
        let number = self.weight_tag.as_ref().and_then(|tag| member.tag(tag)?.parse::<u64>().ok());
        number.unwrap_or(1).min(MAX_WEIGHT) as u8
    }
}

/// What shards read of their placement.
#[doc(hidden)]
impl Placement {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn selector(&self) -> &Selector {
        &self.selector
    }

    pub fn partition_count(&self) -> u32 {
        self.partitions
    }

    pub fn has_replicas(&self) -> bool {
        self.replicas > 1
    }
}

impl Candidate {
    /// The best of as many scores as the weight says. Logarithms would differ between machines.
    fn score(&self, point: u64) -> u64 {
        let seeds =
            (0..u64::from(self.weight)).map(|at| self.seed.wrapping_add(at.wrapping_mul(GOLDEN)));
        seeds.map(|seed| mix(seed ^ point)).max().unwrap_or_default()
    }
}

/// Returns the partition of a key: FNV-1a, mixed, and scaled to the number of partitions.
#[inline]
pub(crate) fn partition_of(key: &[u8], partitions: u32) -> u32 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let hash = mix(key.iter().fold(0xcbf2_9ce4_8422_2325, step));
    (((hash >> 32) * u64::from(partitions)) >> 32) as u32
}

/// The finalizer of SplitMix64.
#[inline]
fn mix(number: u64) -> u64 {
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
const MAX_PARTITIONS: u32 = 1 << 20;
const MAX_REPLICAS: usize = 32;
const MAX_WEIGHT: u64 = 100;
/// How long the owners of keys lag behind the members by default. A node that leaves serves on for that long.
pub const DEFAULT_SETTLE: Duration = Duration::from_secs(1);
const MAX_SETTLE: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rumormill_gossip::{MemberInfo, MemberStatus, Version};

    use super::*;
    use crate::{edit::Edit, member_state::MemberState};

    /// The members 1 to `len`, whose ids are 32 times their number. Each has its number as its `weight`,
    /// and whether that is odd as its `zone`.
    fn view(len: u8) -> View {
        let member = |number: u8| {
            let mut edit = Edit::default();
            edit.set_tag("weight", &number.to_string()).set_tag("zone", &(number % 2).to_string());
            let info = MemberInfo::new(
                NodeId([number; 32]),
                format!("m{number}").into(),
                Vec::new(),
                MemberStatus::Alive,
                None,
                Version::default(),
            );
            let state = edit.apply(&MemberState::default()).ok();
            Member { info: Arc::new(info), summary: state.clone(), state, is_local: false }
        };
        View { members: Arc::new((1..=len).map(member).collect()), ..View::default() }
    }

    fn owners(placement: &Placement, len: u8) -> Vec<u8> {
        placement.assign(&placement.candidates(&view(len))).iter().map(|node| node.0[0]).collect()
    }

    fn share(owners: &[u8], member: u8) -> usize {
        owners.iter().filter(|owner| **owner == member).count()
    }

    #[test]
    fn the_page_has_vectors() {
        let base = Placement::new("docs").partitions(4).replicas(2);
        let keys = ["", "a", "user/42"].map(|key| partition_of(key.as_bytes(), 4096));
        let lines = [
            format!("partitions of '', 'a' and 'user/42' among 4,096 = {keys:?}"),
            format!("plain = {:?}", owners(&base, 5)),
            format!("by name = {:?}", owners(&base.clone().by_name(), 5)),
            format!("by weight = {:?}", owners(&base.clone().weight_by("weight"), 5)),
            format!("spread by zone = {:?}", owners(&base.spread_by("zone"), 5)),
        ];
        let page = include_str!("../../../docs/reference/wire.md");
        assert!(lines.iter().all(|line| page.contains(line)), "{}", lines.join("\n"));
    }

    #[test]
    fn a_join_moves_only_the_share_of_the_joiner() {
        let placement = Placement::new("test");
        let (before, after) = (owners(&placement, 15), owners(&placement, 16));
        assert!(before.iter().zip(&after).all(|(old, new)| old == new || *new == 16));
        // 256 each, with a standard deviation of 15.5.
        assert!((1..=16).all(|member| share(&after, member).abs_diff(256) < 55));
    }

    #[test]
    fn a_name_counts_once_and_its_successor_takes_over_its_share() {
        let base = Placement::new("test").partitions(256).replicas(2);
        let before = owners(&base.clone().by_name(), 4);
        let placement = base.one_per_name();
        let assign = |view: &View| -> Vec<u8> {
            placement.assign(&placement.candidates(view)).iter().map(|node| node.0[0]).collect()
        };
        let mut view = view(5);
        let successor = Arc::make_mut(&mut Arc::make_mut(&mut view.members)[4].info);
        successor.name = "m2".into();
        successor.version.epoch += 1;
        assert_eq!(assign(&view), before);

        let after = assign(&view.filter(|member| member.id().0[0] != 2));
        assert!(before.iter().map(|owner| if *owner == 2 { 5 } else { *owner }).eq(after));

        for member in Arc::make_mut(&mut view.members) {
            Arc::make_mut(&mut member.info).name = "".into();
        }
        assert_eq!(placement.candidates(&view).len(), 5, "an empty name is no name");
    }

    #[test]
    fn shares_follow_the_weights() {
        let owners = owners(&Placement::new("test").partitions(10_000).weight_by("weight"), 4);
        assert!(
            (1..=4).all(|member| share(&owners, member).abs_diff(usize::from(member) * 1000) < 170)
        );
    }

    #[test]
    fn owners_are_distinct_and_spread_over_the_zones() {
        let placement = Placement::new("test").partitions(256).replicas(4).spread_by("zone");
        for owners in owners(&placement, 9).chunks(4) {
            assert_eq!(owners.iter().filter(|owner| *owner % 2 == 1).count(), 2, "{owners:?}");
            assert!(owners.iter().all(|owner| share(owners, *owner) == 1), "{owners:?}");
        }
        assert_eq!(owners(&placement, 3).len(), 3 * 256);
        assert!(owners(&placement.min_members(4), 3).is_empty());
    }

    #[test]
    fn similar_keys_spread_over_the_partitions() {
        let mut counts = [0_usize; 16];
        (0..16_000).for_each(|key| {
            counts[partition_of(format!("user/{key}").as_bytes(), 16) as usize] += 1
        });
        assert!(counts.iter().all(|count| count.abs_diff(1000) < 120), "{counts:?}");
    }
}
