//! Warns of live members that this node cannot reach, or only by a fallback or a relay, and of addresses that it does
//! not dial.
//!
//! Each is reported once. One cause often affects many members, so the first of them gets a warning, and the
//! others are summed up.

use std::{collections::BTreeMap, time::Duration};

use rumormill_endpoint::{DialDenied, PeerInfo, RouteFault};
use rumormill_primitives::{EventLimiter, Rate};
use rumormill_transport_api::{Addr, NodeId, excerpt};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::{
    Member, MemberStatus, Time, Via,
    detector::neighbors::MAX_NEIGHBORS,
    driver::{Driver, member_list::unpack_all, now},
    message::{Body, encode_body},
};

/// What was reported about members that are not reached.
#[derive(Debug)]
pub(super) struct Reachability {
    /// For each address of a member that is not dialled, the setting that would allow it.
    excluded: BTreeMap<NodeId, Vec<Option<&'static str>>>,
    /// The live members to which no address leads, or not all transports.
    unreached: BTreeMap<(NodeId, Loss), Unreached>,
    excluded_lines: EventLimiter,
    unreached_lines: BTreeMap<(Change, Loss), EventLimiter>,
    next_check: Time,
    relay_use: RelayUse,
}

#[derive(Clone, Copy, Debug)]
struct Unreached {
    since: Time,
    is_told: bool,
}

/// The addresses that do not lead to a member, each with the reason.
type Failures = Vec<(Addr, Box<str>)>;

/// What does not reach a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    All,
    /// Another transport carries the traffic, so the member looks healthy.
    Transport,
    /// Another member relays the traffic.
    Direct,
}

/// A change that a member's warnings are about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Lost,
    Found,
}

/// Since when this node takes part in relayed conns, as an end or as their relay.
///
/// A member can only relay to those that it has a conn with, and in a large cluster these are its
/// neighbors. Where not all members reach each other, the few that could relay would seldom have both
/// conns. So the nodes that take part in relayed conns probe all members, at the cost of handshakes.
#[derive(Debug, Default)]
struct RelayUse {
    /// The first and the last time at which it did.
    span: Option<(Time, Time)>,
    relayed_bytes: u64,
}

/// How often the routes to live members are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// For how many members that holds. The routes to more are checked less often, at the same cost.
const MEMBERS_PER_CHECK: f64 = 256.0;
/// How long no address leads to a live member before that is reported.
const UNREACHED_TIMEOUT: Duration = Duration::from_secs(10);
/// The lines about addresses that are not dialled. One member may have several, for different reasons.
const MAX_EXCLUDED_LINES: Rate = Rate::new(1, Duration::from_secs(60), 4);
/// The lines about each kind of change.
const MAX_UNREACHED_LINES: Rate = Rate::new(1, Duration::from_secs(60), 1);

/// How long relays have to be in use. A shorter use bridges a slow dial.
const MIN_USE: Duration = Duration::from_secs(30);

/// After how long a pause the use has ended.
const USE_TIMEOUT: Duration = Duration::from_secs(90);

impl Driver {
    /// Warns of the addresses of a member that this node does not dial, once for each setting that is the cause.
    pub(super) fn report_excluded(&mut self, node: NodeId, excluded: &[(Addr, DialDenied)]) {
        let settings = excluded.iter().map(|(_, why)| why.setting()).collect();
        for index in self.reachability.exclude(node, settings) {
            let (addr, why) = &excluded[index];
            if let Some(dropped) = self.reachability.excluded_lines.admit(Instant::now()) {
                let setting = why.setting();
                let unreported = non_zero(dropped);
                warn!(
                    %node, %addr, setting, %why, unreported,
                    "an address of a member is not dialled"
                );
            }
        }
    }

    /// Warns of live members that no address leads to, once when they have been out of reach for some
    /// time, and once when they are reached.
    pub(super) fn check_reachability(&mut self) {
        let now = now(&self.clock);
        if now < self.reachability.next_check {
            return;
        }
        let factor = (self.swim.live() as f64 / MEMBERS_PER_CHECK).max(1.0);
        self.reachability.next_check = now + CHECK_INTERVAL.mul_f64(factor);
        self.restore_live_peers();
        self.reachability.sum_up();
        let Self { reachability, swim, .. } = self;
        reachability.unreached.retain(|(node, _), _| swim.member(*node).is_some());
        reachability.excluded.retain(|node, _| swim.member(*node).is_some());
        if self.swim.live() == 0 && self.reachability.unreached.is_empty() {
            return;
        }
        if self.swim.is_cut_off_or_slow(now) {
            // The warnings would blame the wrong side, and the dials would add to the trouble.
            return self.reachability.unreached.retain(|_, known| known.is_told);
        }
        let troubled = self.endpoint.internals().troubled_peers();
        let mut is_relayed = false;
        let mut found: Vec<_> = self.reachability.unreached.keys().copied().collect();
        found.retain(|(node, _)| troubled.binary_search_by_key(node, |peer| peer.node).is_err());
        found.retain(|(node, _)| self.endpoint.peer_status(*node).is_some());
        found.into_iter().for_each(|key| self.check_loss(key, None, now));
        for peer in troubled {
            is_relayed |= peer.is_connected
                && self.endpoint.peer_status(peer.node).is_some_and(|status| status.is_relayed);
            let failures = self.failures(&peer);
            let is_lost = failures.is_some();
            if is_lost {
                self.dial_again(peer.node);
            }
            self.check_loss((peer.node, Loss::All), failures, now);
            if !is_lost {
                self.check_verdict(peer.node, now);
            }
        }
        let relayed_bytes = self.relay.relayed_bytes();
        self.swim.set_probes_all(self.reachability.relay_use.update(
            is_relayed,
            relayed_bytes,
            now,
        ));
    }

    /// Has a live member dialled whose last dials have failed. It may have been down then, and if it is
    /// no neighbor, no probe shows that it is back.
    fn dial_again(&mut self, node: NodeId) {
        let is_live = self.swim.member(node).is_some_and(|member| member.status().is_live());
        let is_new = !self.reachability.unreached.contains_key(&(node, Loss::All));
        if is_live && is_new && self.swim.live() > MAX_NEIGHBORS {
            self.send(node, Via::Packet, encode_body(&Body::Gossip).freeze(), None);
        }
    }

    fn check_verdict(&mut self, node: NodeId, now: Time) {
        let Some(verdict) = self.endpoint.route_verdict(node) else { return };
        let advertised =
            self.swim.member(node).map(|member| unpack_all(&member.record().addresses).len());
        if advertised.is_some() && self.reachability.excluded.get(&node).map(Vec::len) == advertised
        {
            // A relay is needed because this node dials none of the addresses, and the log has that cause already.
            return;
        }
        for (loss, fault) in
            [(Loss::Transport, RouteFault::Fallback), (Loss::Direct, RouteFault::Relayed)]
        {
            let is_lost = verdict.fault == Some(fault);
            // Otherwise a member whose conns come and go would be reported each time.
            if is_lost || verdict.is_clear() {
                let failed = verdict.failed.iter().map(|it| (it.addr.clone(), it.reason.clone()));
                self.check_loss((node, loss), is_lost.then(|| failed.collect()), now);
            }
        }
    }

    fn check_loss(&mut self, key: (NodeId, Loss), failures: Option<Failures>, now: Time) {
        let status = self.swim.member(key.0).map(Member::status);
        let Some(change) = self.reachability.update(key, status, failures.is_some(), now) else {
            return;
        };
        let (node, loss) = key;
        let lines = self.reachability.unreached_lines.entry((change, loss));
        match lines.or_insert_with(|| EventLimiter::new(MAX_UNREACHED_LINES)).admit(Instant::now())
        {
            Some(dropped) => {
                self.report_change(key, change, &failures.unwrap_or_default(), dropped)
            }
            None => {
                info!(%node, ?change, ?loss, ?failures, "the routes to a further member have changed")
            }
        }
    }

    /// Returns why no address leads to a peer; `None` if it is connected, or an address may lead to
    /// it.
    fn failures(&self, peer: &PeerInfo) -> Option<Failures> {
        let is_lost =
            self.endpoint.route_verdict(peer.node)?.fault == Some(RouteFault::Unreachable);
        (is_lost && !peer.is_connected)
            .then(|| Some(self.endpoint.peer_status(peer.node)?.failures))?
    }

    fn report_change(
        &self,
        (node, loss): (NodeId, Loss),
        change: Change,
        failures: &[(Addr, Box<str>)],
        dropped: u64,
    ) {
        let unreported = non_zero(dropped);
        let name = self.swim.member(node).map(|member| excerpt(&member.record().name));
        let name = name.unwrap_or_default();
        let why = |(addr, why): &(Addr, Box<str>)| format!("{addr}: {why}");
        let verdict = self.endpoint.route_verdict(node).unwrap_or_default();
        let mut why = match failures {
            [] if loss == Loss::Direct => "no dial has reached it".into(),
            [] => "it advertises no address".into(),
            _ => failures.iter().map(why).collect::<Vec<_>>().join("; "),
        };
        if loss == Loss::All && verdict.has_timed_out {
            why += self.endpoint.internals().timeout_advice(failures.iter().map(|(addr, _)| addr));
        }
        match (change, loss) {
            (Change::Lost, Loss::All) => warn!(
                %node, name, why, unreported,
                "a member is alive, but this node cannot reach it"
            ),
            (Change::Lost, _) if why.contains("certificate") => warn!(
                %node, name, why, unreported,
                "a transport to a member has failed because of a certificate, and its traffic takes another route"
            ),
            (Change::Lost, Loss::Transport) if verdict.calls_use_datagrams => warn!(
                %node, name, why, unreported,
                "only datagrams reach a member, which is slower and carries no transfer; check the firewall for its other addresses"
            ),
            (Change::Lost, Loss::Transport) => warn!(
                %node, name, why, unreported,
                "a transport to a member has failed, and another one carries its traffic; check the firewall for that address"
            ),
            (Change::Lost, Loss::Direct) => warn!(
                %node, name, why, relay = verdict.relay.map(tracing::field::display), unreported,
                "a member is reached only through a relay; check the firewall between the two, and its advertise"
            ),
            (Change::Found, Loss::All) => {
                warn!(%node, name, unreported, "this node can reach the member again");
            }
            (Change::Found, Loss::Transport) => {
                warn!(%node, name, unreported, "the member needs no fallback any more");
            }
            (Change::Found, Loss::Direct) => {
                warn!(%node, name, unreported, "the member needs no relay any more");
            }
        }
    }
}

impl Reachability {
    /// Notes the settings that exclude addresses of a member. Returns the indexes of those that have excluded none before.
    fn exclude(&mut self, node: NodeId, settings: Vec<Option<&'static str>>) -> Vec<usize> {
        let is_new = |index: &usize| {
            let mut earlier = settings[..*index].iter().chain(self.excluded.values().flatten());
            !earlier.any(|known| *known == settings[*index])
        };
        let new = (0..settings.len()).filter(is_new).collect();
        if settings.is_empty() {
            self.excluded.remove(&node);
        } else {
            self.excluded.insert(node, settings);
        }
        new
    }

    /// Notes whether no address leads to a peer with this status. Returns a change that is to be reported.
    fn update(
        &mut self,
        key: (NodeId, Loss),
        status: Option<MemberStatus>,
        is_lost: bool,
        now: Time,
    ) -> Option<Change> {
        let is_live = status.is_some_and(MemberStatus::is_live);
        if !is_live || !is_lost {
            let known = self.unreached.remove(&key);
            return known.filter(|known| is_live && known.is_told).map(|_| Change::Found);
        }
        let known = self.unreached.entry(key).or_insert(Unreached { since: now, is_told: false });
        // The verdict of the endpoint has only such losses.
        let has_lasted = key.1 != Loss::All;
        // A suspected member may have failed; that is no matter of routes.
        let is_due = status == Some(MemberStatus::Alive)
            && !known.is_told
            && (has_lasted || now.since(known.since) >= UNREACHED_TIMEOUT);
        known.is_told |= is_due;
        is_due.then_some(Change::Lost)
    }

    /// Tells how many lines were left out.
    fn sum_up(&mut self) {
        let now = Instant::now();
        if let Some(count) = self.excluded_lines.sum_up(now) {
            warn!(count, "more addresses of members are not dialled");
        }
        for (kind, lines) in &mut self.unreached_lines {
            let Some(count) = lines.sum_up(now) else { continue };
            match kind {
                (Change::Lost, Loss::All) => warn!(count, "more members have become unreachable"),
                (Change::Lost, Loss::Transport) => warn!(count, "more members are on a fallback"),
                (Change::Lost, Loss::Direct) => warn!(count, "more members need a relay"),
                (Change::Found, _) => warn!(count, "more members are reached again"),
            }
        }
    }
}

impl Default for Reachability {
    fn default() -> Self {
        Self {
            excluded: BTreeMap::new(),
            unreached: BTreeMap::new(),
            excluded_lines: EventLimiter::new(MAX_EXCLUDED_LINES),
            unreached_lines: BTreeMap::new(),
            next_check: Time::default(),
            relay_use: RelayUse::default(),
        }
    }
}

impl RelayUse {
    /// Notes whether a member is reached through a relay, and the bytes that this node has relayed so
    /// far. Returns whether the use lasts.
    fn update(&mut self, is_relayed: bool, relayed_bytes: u64, now: Time) -> bool {
        let has_relayed = std::mem::replace(&mut self.relayed_bytes, relayed_bytes) < relayed_bytes;
        if is_relayed || has_relayed {
            self.span.get_or_insert((now, now)).1 = now;
        }
        self.span.take_if(|(_, last)| now.since(*last) >= USE_TIMEOUT);
        self.span.is_some_and(|(first, last)| last.since(first) >= MIN_USE)
    }
}

/// Returns the number of reports that were left out, if there were any.
fn non_zero(dropped: u64) -> Option<u64> {
    (dropped > 0).then_some(dropped)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId([1; 32]);

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(1_000_000 + seconds))
    }

    #[test]
    fn a_live_member_is_told_once_when_it_is_lost_and_once_when_it_is_found() {
        let (mut state, alive) = (Reachability::default(), Some(MemberStatus::Alive));
        let changes: Vec<_> = (0..60)
            .step_by(5)
            .filter_map(|second| {
                let change = state.update((NODE, Loss::All), alive, second < 40, at(second))?;
                Some((second, change))
            })
            .collect();
        assert_eq!(changes, [(10, Change::Lost), (40, Change::Found)]);
        assert_eq!(state.update((NODE, Loss::All), alive, true, at(60)), None);
        assert_eq!(
            state.update((NODE, Loss::All), alive, false, at(65)),
            None,
            "a short loss is not reported"
        );
        assert!(state.unreached.is_empty());
    }

    #[test]
    fn members_that_fail_or_leave_are_not_told() {
        for end in [Some(MemberStatus::Failed), Some(MemberStatus::Left), None] {
            let mut state = Reachability::default();
            let mut update =
                |second, status| state.update((NODE, Loss::All), status, true, at(second));
            assert_eq!(update(0, Some(MemberStatus::Alive)), None);
            assert_eq!(update(20, Some(MemberStatus::Suspected)), None);
            assert_eq!(update(40, end), None);
            assert!(state.unreached.is_empty());
        }
    }

    #[test]
    fn each_setting_that_excludes_addresses_is_reported_once() {
        let [loopback, names] = [Some("reach.loopback"), Some("reach.names")];
        let other = NodeId([2; 32]);
        let mut state = Reachability::default();
        assert_eq!(state.exclude(NODE, vec![loopback, loopback]), [0]);
        assert_eq!(state.exclude(other, vec![loopback, names]), [1]);
        assert!([NODE, other].iter().all(|node| state.exclude(*node, Vec::new()).is_empty()));
        assert!(state.excluded.is_empty());
    }

    #[test]
    fn only_a_use_that_lasts_counts() {
        let mut usage = RelayUse::default();
        let steps = [(0, 9), (5, 9), (100, 9), (105, 20), (140, 30), (225, 30), (230, 30)];
        let lasts =
            steps.map(|(at, bytes)| usage.update(false, bytes, Time(Duration::from_secs(at))));
        assert_eq!(lasts, [false, false, false, false, true, true, false]);
    }
}
