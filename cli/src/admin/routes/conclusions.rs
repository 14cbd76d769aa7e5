//! Draws the conclusions of `ping --all`. Pure.
//!
//! One cause shows between many pairs of members, so pairs with the same fault share a sentence.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_node::json::{Member, RouteFinding, RouteTest};
use rumormill_transport_api::{Addr, HostPort};
use serde::Serialize;

use super::survey::{Survey, Surveyed};
use crate::{
    admin::member_names::{enumerate, label},
    output::quantity::counted,
};

/// A fault of the routes from some members to others, which are given by their ids.
#[derive(Debug, Serialize)]
pub(super) struct Fault {
    kind: Kind,
    from: Vec<String>,
    to: Vec<String>,
    transports: Vec<String>,
    /// The fault and its remedy, with the names of the members. It is not escaped.
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    NoConnection,
    Relayed,
    Unreachable,
    LargeMessages,
    PacketLoss,
    Unanswered,
    Failed,
}

/// The ids of the member that dials and of the other one.
type Pair<'a> = (&'a str, &'a str);

/// What all members have found.
#[derive(Default)]
struct Evidence<'a> {
    /// The transports that each fault concerns, each with a detail for the sentence.
    faults: BTreeMap<(Pair<'a>, Kind), BTreeMap<&'a str, String>>,
    /// The transports over which a new dial has worked.
    passed: BTreeSet<(Pair<'a>, &'a str)>,
}

/// Returns the faults, those of single members first.
pub(super) fn faults(survey: &Survey) -> Vec<Fault> {
    let mut evidence = Evidence::of(survey);
    let mut faults: Vec<_> =
        survey.members.iter().filter_map(|to| evidence.take_missed_by_all(survey, to)).collect();
    faults.extend(evidence.into_faults(survey));
    let mut silent = BTreeMap::<_, Vec<_>>::new();
    for Surveyed { member, report, .. } in &survey.members {
        if report.outcome == "unanswered" {
            silent.entry(report.problem.as_deref().unwrap_or_default()).or_default().push(member);
        }
    }
    for (problem, members) in silent {
        let text = format!("{} did not answer: {problem}", names(&members));
        faults.push(Fault::of_members(Kind::Unanswered, survey, &members, text));
    }
    if !survey.failed.is_empty() {
        let members: Vec<_> = survey.failed.iter().collect();
        let verb = if members.len() == 1 { "has" } else { "have" };
        let remedy =
            "`rumormill ping NAME` tests a failed member, and `rumormill forget` removes one";
        let text = format!("{} {verb} failed; {remedy}", names(&members));
        faults.push(Fault::of_members(Kind::Failed, survey, &members, text));
    }
    faults
}

/// Returns what is no fault, but limits the result.
pub(super) fn notes(survey: &Survey) -> Vec<String> {
    let with = |holds: fn(&Surveyed) -> bool| {
        survey.members.iter().filter(|it| holds(it)).map(|it| &it.member).collect()
    };
    let is_returning = |it: &Surveyed| {
        it.member.routes.as_ref().is_some_and(|routes| routes.fault.is_some())
            && !it.tests.is_empty()
            && it.tests.iter().all(|test| !test.indirect && test.problem.is_none())
    };
    let notes: [(_, Vec<_>); 3] = [
        (
            "older than 0.11, so without packet loss and their own routes",
            with(|it| it.report.outcome == "older"),
        ),
        ("left or restarted during the test", survey.changed.iter().collect()),
        (
            "new dials work, but traffic has not returned to the usual routes yet",
            with(is_returning),
        ),
    ];
    let notes = notes.into_iter().filter(|(_, members)| !members.is_empty());
    let mut notes: Vec<_> =
        notes.map(|(what, members)| format!("{what}: {}", names(&members))).collect();
    let mut tests =
        survey.members.iter().flat_map(|it| &it.tests).filter(|it| it.admitted).peekable();
    if tests.peek().is_some() && tests.all(|test| test.loss.is_none()) {
        notes.push("the packet loss was not measured, which needs a transport of datagrams".into());
    }
    notes
}

/// Returns the conclusion of a survey without faults.
pub(super) fn no_fault(survey: &Survey) -> String {
    match survey.members.len() {
        0 => "this node has no other live member to test".into(),
        count => format!(
            "no fault found in the routes to {}, or in those that they use",
            counted(count as u64, "member")
        ),
    }
}

pub(super) fn is_lossy(test: &RouteTest) -> bool {
    test.loss.is_some_and(|loss| loss >= MIN_LOSS)
}

pub(super) fn scheme(address: &str) -> &str {
    address.split_once("://").map_or(address, |(scheme, _)| scheme)
}

impl<'a> Evidence<'a> {
    fn of(survey: &'a Survey) -> Self {
        let mut evidence = Self::default();
        for Surveyed { member, tests, report } in &survey.members {
            let pair = (&*survey.own.node, &*member.node);
            tests.iter().for_each(|test| evidence.add_test(pair, test));
            if member.routes.as_ref().is_some_and(|it| it.fault.as_deref() == Some("relayed")) {
                evidence.add(pair, Kind::Relayed, "", String::new());
            }
            // A member may know others that this node has seen fail or leave.
            let known = report.findings.iter().filter(|it| survey.member(&it.node).is_some());
            known.for_each(|finding| evidence.add_finding(&member.node, finding));
        }
        let Self { faults, passed } = &mut evidence;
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

    fn add_test(&mut self, pair: Pair<'a>, test: &'a RouteTest) {
        let transport = scheme(&test.address);
        if !test.admitted {
            let problem = test.problem.as_deref().unwrap_or_default();
            return self.add(
                pair,
                Kind::NoConnection,
                transport,
                format!("{}: {problem}", test.address),
            );
        }
        if !test.indirect {
            self.passed.insert((pair, transport));
        }
        if test.long_messages == Some(false) {
            self.add(pair, Kind::LargeMessages, transport, String::new());
        }
        if let Some(loss) = test.loss.filter(|_| is_lossy(test)) {
            self.add(pair, Kind::PacketLoss, transport, format!("{:3.0} %", loss * 100.0));
        }
    }

    fn add_finding(&mut self, from: &'a str, finding: &'a RouteFinding) {
        let pair = (from, &*finding.node);
        let transport = finding.transport.as_deref().unwrap_or_default();
        let reason = finding.reason.clone().unwrap_or_default();
        match &*finding.result {
            "passed" => _ = self.passed.insert((pair, transport)),
            "failed" => self.add(pair, Kind::NoConnection, transport, reason),
            "wrong_mtu" => self.add(pair, Kind::LargeMessages, transport, String::new()),
            "relayed" => self.add(pair, Kind::Relayed, "", reason),
            "unreachable" => self.add(pair, Kind::Unreachable, "", reason),
            _ => (),
        }
    }

    fn add(&mut self, pair: Pair<'a>, kind: Kind, transport: &'a str, detail: String) {
        self.faults.entry((pair, kind)).or_default().entry(transport).or_insert(detail);
    }

    /// Takes out the transports over which this node and others have dialled a member, and none with success.
    fn take_missed_by_all(&mut self, survey: &'a Survey, to: &'a Surveyed) -> Option<Fault> {
        let id = &*to.member.node;
        let mut missed = self.faults.get(&((&*survey.own.node, id), Kind::NoConnection))?.clone();
        let dialers = |transport: &str| -> Vec<String> {
            let faults = self.faults.iter().filter(|(((_, other), kind), transports)| {
                *other == id && *kind == Kind::NoConnection && transports.contains_key(transport)
            });
            faults.map(|(((from, _), _), _)| (*from).into()).collect()
        };
        let has_passed = |transport: &str| {
            self.passed.iter().any(|((_, other), it)| (*other, *it) == (id, transport))
        };
        missed.retain(|transport, _| dialers(transport).len() > 1 && !has_passed(transport));
        let (first, detail) = missed.first_key_value()?;
        let from = dialers(first);
        // The member's own dials over them usually fail for the same cause.
        self.faults.retain(|((one, other), kind), transports| {
            if *kind == Kind::NoConnection && (*one == id || *other == id) {
                transports.retain(|transport, _| !missed.contains_key(transport));
            }
            !transports.is_empty()
        });
        let transports: Vec<String> = missed.keys().map(|transport| (*transport).into()).collect();
        let share = match survey.members.len() {
            all if from.len() < all => format!(", as far as {} of {all} have tried", from.len()),
            _ => String::new(),
        };
        let text = format!(
            "no member reaches {} over {} ({detail}){share}; {}",
            names(&[&to.member]),
            transports.join(" or "),
            remedy(to),
        );
        Some(Fault { kind: Kind::NoConnection, from, to: vec![id.into()], transports, text })
    }

    fn into_faults(self, survey: &Survey) -> Vec<Fault> {
        let mut by_target = BTreeMap::<_, (Vec<&str>, &str)>::new();
        for (((from, to), kind), transports) in &self.faults {
            let has = |kind| self.faults.contains_key(&((*from, *to), kind));
            // These say more.
            if *kind == Kind::NoConnection && (has(Kind::Relayed) || has(Kind::Unreachable)) {
                continue;
            }
            // A probe and its echo test both directions, so one of them is enough.
            let is_second = *to == survey.own.node || (*from != survey.own.node && from > to);
            if *kind == Kind::LargeMessages
                && is_second
                && self.faults.contains_key(&((*to, *from), *kind))
            {
                continue;
            }
            let schemes: Vec<_> = transports.keys().copied().filter(|it| !it.is_empty()).collect();
            let (dialers, detail) = by_target.entry((*kind, schemes, *to)).or_default();
            dialers.push(from);
            // Of losses, that is the highest.
            *detail = transports.values().map(String::as_str).fold(*detail, Ord::max);
        }
        let mut by_dialers = BTreeMap::<_, (Vec<&str>, &str)>::new();
        for ((kind, schemes, to), (dialers, new)) in by_target {
            let (targets, detail) = by_dialers.entry((kind, schemes, dialers)).or_default();
            targets.push(to);
            *detail = new.max(*detail);
        }
        let owned = |texts: Vec<&str>| texts.into_iter().map(String::from).collect();
        let faults = by_dialers.into_iter().map(|((kind, transports, from), (to, detail))| {
            let mut fault = Fault {
                kind,
                from: owned(from),
                to: owned(to),
                transports: owned(transports),
                text: String::new(),
            };
            fault.text = fault.describe(survey, detail.trim());
            fault
        });
        faults.collect()
    }
}

impl Fault {
    fn of_members(kind: Kind, survey: &Survey, members: &[&Member], text: String) -> Self {
        let to = members.iter().map(|member| member.node.clone()).collect();
        Self { kind, from: vec![survey.own.node.clone()], to, transports: Vec::new(), text }
    }

    fn describe(&self, survey: &Survey, detail: &str) -> String {
        let [from, to] = [&self.from, &self.to].map(|ids| {
            names(&survey.all().filter(|member| ids.contains(&member.node)).collect::<Vec<_>>())
        });
        let over = match &self.transports[..] {
            [] => String::new(),
            transports => format!(" over {}", transports.join(" or ")),
        };
        let firewalls = "check the firewalls between them";
        match self.kind {
            Kind::NoConnection => {
                format!(
                    "{from} cannot reach {to}{over} ({detail}); check the address and the firewalls"
                )
            }
            Kind::Relayed => format!("{from} can reach {to} only through a relay; {firewalls}"),
            Kind::LargeMessages => format!(
                "large messages are lost on the way from {from} to {to}{over}, or back; check the MTU of the path, and let ICMP pass"
            ),
            Kind::PacketLoss => format!(
                "the packet loss from {from} to {to} and back is up to {detail}{over}; check the links between them"
            ),
            Kind::Unreachable | Kind::Unanswered | Kind::Failed => {
                format!("{from} cannot reach {to} at all; {firewalls}")
            }
        }
    }
}

/// Returns what to do about a member that the others fail to dial.
fn remedy(Surveyed { member, tests, .. }: &Surveyed) -> String {
    let ip = |address: &String| match HostPort::parse(&address.parse::<Addr>().ok()?) {
        Ok(HostPort::Socket(socket)) => Some(socket.ip()),
        _ => None,
    };
    let open = tests.iter().find(|test| test.indirect && test.round_trip_seconds.is_some());
    match open.and_then(|test| ip(&test.address)) {
        Some(source) if member.addresses.iter().all(|address| ip(address) != Some(source)) => {
            format!(
                "it connects from {source}, which it does not advertise, so check its advertise"
            )
        }
        Some(_) => {
            "an open connection still works, so check that its firewall accepts inbound connections"
                .into()
        }
        None => "check its firewall".into(),
    }
}

fn names(members: &[&Member]) -> String {
    enumerate(members.iter().map(|member| label(&member.name, &member.node)))
}

/// Less loss is within the error of the test.
const MIN_LOSS: f64 = 0.02;

#[cfg(test)]
mod tests;
