//! What the tests of a node and the reports of its members show about each pair of members. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_host::json::{FindingKind, RouteFault, RouteFinding, RouteTest};

use super::{
    fault::{Detail, Kind},
    survey::{Survey, Surveyed},
};

/// The ids of the member that dials and of the other one.
pub(super) type Pair<'a> = (&'a str, &'a str);

/// The transports that a fault concerns, each with a detail for its sentence. An empty one stands for any.
pub(super) type Transports<'a> = BTreeMap<&'a str, Detail>;

/// What all members have found.
#[derive(Default)]
pub(super) struct Evidence<'a> {
    pub(super) faults: BTreeMap<(Pair<'a>, Kind), Transports<'a>>,
    /// The transports over which a new dial has worked.
    passed: BTreeSet<(Pair<'a>, &'a str)>,
    /// Those of them that have worked only from the dialer's own port, each with the address.
    own_port: BTreeMap<(Pair<'a>, &'a str), &'a str>,
    /// The addresses from which a member has open conns, although no new dial has led to it.
    sources: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Evidence<'a> {
    pub(super) fn of(survey: &'a Survey) -> Self {
        let mut evidence = Self::default();
        for Surveyed { member, tests, report } in &survey.members {
            let pair = (&*survey.own.node, &*member.node);
            tests.iter().for_each(|test| evidence.add_test(pair, test));
            if member.routes.as_ref().is_some_and(|it| it.fault == Some(RouteFault::Relayed)) {
                evidence.add(pair, Kind::Relayed, "", Detail::None);
            }
            // A member may know others that this node has seen fail or leave.
            let known = report.findings.iter().filter(|it| survey.member(&it.node).is_some());
            known.for_each(|finding| evidence.add_finding(&member.node, finding));
        }
        evidence.add_closed_ports();
        let Self { faults, passed, .. } = &mut evidence;
        // A dial that works now shows that a verdict is out of date.
        faults.retain(|(pair, kind), transports| {
            match kind {
                Kind::NoConnection => transports.retain(|it, _| !passed.contains(&(*pair, *it))),
                Kind::LargeMessages if passed.iter().any(|(it, _)| it == pair) => {
                    _ = transports.remove("")
                }
                Kind::Relayed | Kind::Unreachable => {
                    return passed.iter().all(|(it, _)| it != pair);
                }
                _ => (),
            }
            !transports.is_empty()
        });
        evidence
    }

    /// Returns the transports over which several members have dialled this one, and none with success. Each has
    /// those members.
    pub(super) fn missed_by_all(&self, member: &str) -> BTreeMap<&'a str, Vec<&'a str>> {
        let mut missed = BTreeMap::<_, Vec<_>>::new();
        for (((from, to), kind), transports) in &self.faults {
            if *to == member && *kind == Kind::NoConnection {
                transports.keys().for_each(|it| missed.entry(*it).or_default().push(*from));
            }
        }
        let has_passed = |transport: &str| {
            self.passed.iter().any(|((_, to), passed)| (*to, *passed) == (member, transport))
        };
        missed.retain(|transport, dialers| dialers.len() > 1 && !has_passed(transport));
        missed
    }

    /// Whether each tested route of a member has this fault, in one direction or the other, and they are several.
    pub(super) fn is_on_all_routes(&self, member: &str, kind: Kind) -> bool {
        let mut partners = BTreeSet::new();
        let mut affected = BTreeSet::new();
        for ((pair, _), transports) in self.faults.iter().filter(|((_, it), _)| *it == kind) {
            if let Some(partner) = partner(*pair, member) {
                partners.insert(partner);
                affected.extend(transports.keys().copied());
            }
        }
        let is_measured = |test| kind != Kind::PacketLoss || !self.own_port.contains_key(test);
        let passed =
            self.passed.iter().filter(|test| affected.contains(test.1) && is_measured(*test));
        let mut tested = passed.filter_map(|(pair, _)| partner(*pair, member));
        partners.len() > 1 && tested.all(|partner| partners.contains(partner))
    }

    /// Removes a fault from the routes from and to a member, for the transports that `is_explained`.
    pub(super) fn remove(&mut self, member: &str, kind: Kind, is_explained: impl Fn(&str) -> bool) {
        self.faults.retain(|(pair, other), transports| {
            if *other == kind && partner(*pair, member).is_some() {
                transports.retain(|transport, _| !is_explained(transport));
            }
            !transports.is_empty()
        });
    }

    /// Returns the addresses from which a member has open conns, although no new dial has led to it.
    pub(super) fn sources_of(&self, member: &str) -> Vec<&'a str> {
        self.sources.iter().filter(|(of, _)| *of == member).map(|(_, source)| *source).collect()
    }

    /// Takes a route that works only from the dialer's own port for failed, if the member's port is closed.
    ///
    /// A firewall that admits only the nodes' port stops each flow from a new port of its host. One with a closed port
    /// lets those out, and stops the flows to its host, but for those that the member has opened itself.
    fn add_closed_ports(&mut self) {
        let from_new_port = |holds: &dyn Fn(Pair<'_>) -> bool, transport: &str| {
            let mut passed = self.passed.iter().filter(|test| !self.own_port.contains_key(*test));
            passed.any(|(pair, passed)| *passed == transport && holds(*pair))
        };
        let is_closed = |member: &str, transport: &str| {
            let has_failed = self.faults.iter().any(|(((_, to), kind), transports)| {
                *to == member && *kind == Kind::NoConnection && transports.contains_key(transport)
            });
            let is_dialer = |from: &str| self.own_port.contains_key(&((from, member), transport));
            !from_new_port(&|(_, to)| to == member, transport)
                && from_new_port(&|(from, _)| is_dialer(from), transport)
                && (has_failed || from_new_port(&|(from, _)| from == member, transport))
        };
        let closed =
            self.own_port.iter().filter(|(((_, to), transport), _)| is_closed(to, transport));
        let closed: Vec<_> = closed.map(|(test, address)| (*test, *address)).collect();
        for ((pair, transport), address) in closed {
            self.passed.remove(&(pair, transport));
            let detail =
                format!("{address}: no answer to a new flow, but an open connection works");
            self.add(pair, Kind::NoConnection, transport, Detail::Reason(detail));
        }
    }

    fn add_test(&mut self, pair: Pair<'a>, test: &'a RouteTest) {
        let transport = scheme(&test.address);
        if !test.admitted {
            let detail =
                format!("{}: {}", test.address, test.problem.as_deref().unwrap_or_default());
            return self.add(pair, Kind::NoConnection, transport, Detail::Reason(detail));
        }
        if !test.indirect {
            self.passed.insert((pair, transport));
        } else if test.round_trip_seconds.is_some() {
            self.sources.insert((pair.1, &test.address));
        }
        if test.only_own_socket {
            self.own_port.insert((pair, transport), &test.address);
        }
        if test.long_messages == Some(false) {
            self.add(pair, Kind::LargeMessages, transport, Detail::None);
        }
        if let Some(loss) = test.loss.filter(|_| test.is_lossy()) {
            self.add(pair, Kind::PacketLoss, transport, Detail::Loss(loss));
        }
    }

    fn add_finding(&mut self, from: &'a str, finding: &'a RouteFinding) {
        let pair = (from, &*finding.node);
        let transport = finding.transport.as_deref().unwrap_or_default();
        let reason = finding.reason.as_deref().unwrap_or_default();
        match finding.result {
            FindingKind::Passed => _ = self.passed.insert((pair, transport)),
            FindingKind::OnlyOwnSocket => _ = self.own_port.insert((pair, transport), reason),
            FindingKind::Open => _ = self.sources.insert((pair.1, reason)),
            FindingKind::Failed => {
                self.add(pair, Kind::NoConnection, transport, Detail::Reason(reason.into()))
            }
            FindingKind::WrongMtu => self.add(pair, Kind::LargeMessages, transport, Detail::None),
            FindingKind::PacketLoss => {
                self.add(pair, Kind::PacketLoss, transport, Detail::of_loss(reason))
            }
            FindingKind::Relayed => self.add(pair, Kind::Relayed, "", Detail::None),
            FindingKind::Unreachable => self.add(pair, Kind::Unreachable, "", Detail::None),
            _ => (),
        }
    }

    fn add(&mut self, pair: Pair<'a>, kind: Kind, transport: &'a str, detail: Detail) {
        self.faults.entry((pair, kind)).or_default().entry(transport).or_insert(detail);
    }
}

pub(super) fn scheme(address: &str) -> &str {
    address.split_once("://").map_or(address, |(scheme, _)| scheme)
}

/// Returns the other one of a pair that has `member`.
fn partner<'a>((from, to): Pair<'a>, member: &str) -> Option<&'a str> {
    [(from, to), (to, from)].into_iter().find(|(one, _)| *one == member).map(|(_, other)| other)
}
