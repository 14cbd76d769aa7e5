//! Draws the conclusions of `ping --all`. Pure.
//!
//! One cause shows between many pairs of members, so pairs with the same fault share a sentence. The node that runs
//! the tests is a member like any other here, so each node names the same cause.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_host::json::{FindingsOutcome, Member, RouteTest, Status};

use super::{
    evidence::{Evidence, Transports},
    fault::{Detail, Fault, Kind, names, names_of},
    survey::{Survey, Surveyed},
};
use crate::{admin::member_names::enumerate, output::quantity::counted};

/// Returns the faults, those of single members first.
pub(super) fn faults(survey: &Survey) -> Vec<Fault> {
    let own = &*survey.own.node;
    let of_members = |kind, members: &[&Member], text| {
        let to: Vec<_> = members.iter().map(|member| &*member.node).collect();
        Fault { text, ..Fault::new(kind, &[own], &to, &[]) }
    };
    let mut faults = Vec::new();
    if survey.status.joining && survey.members.is_empty() {
        faults.push(of_members(Kind::NotJoined, &[], why_not_joined(&survey.status)));
    }
    let mut evidence = Evidence::of(survey);
    // This node comes last: if all fail to reach each other, its own tests have shown the most.
    for member in survey.all().skip(1).chain([&survey.own]) {
        faults.extend(take_missed_by_all(survey, &mut evidence, &member.node));
        for kind in LOSSES {
            faults.extend(take_loss_on_all_routes(survey, &mut evidence, &member.node, kind));
        }
    }
    faults.extend(of_pairs(survey, &evidence));
    let mut silent = BTreeMap::<_, Vec<_>>::new();
    for Surveyed { member, report, .. } in &survey.members {
        if report.outcome == FindingsOutcome::Unanswered {
            silent.entry(report.problem.as_deref().unwrap_or_default()).or_default().push(member);
        }
    }
    for (problem, members) in silent {
        let text = format!("{} did not answer: {problem}", names(members.iter().copied()));
        faults.push(of_members(Kind::Unanswered, &members, text));
    }
    if !survey.failed.is_empty() {
        let members: Vec<_> = survey.failed.iter().collect();
        let verb = if members.len() == 1 { "has" } else { "have" };
        let remedy =
            "`rumormill ping NAME` tests a failed member, and `rumormill forget` removes one";
        let reasons = members.iter().flat_map(|it| &it.failures);
        let mut reasons = reasons.map(|it| Detail::Reason(it.reason.clone()));
        let cause = reasons.find(Detail::is_of_certificate).map(|it| format!(" ({it})"));
        let cause = cause.unwrap_or_default();
        let text = format!("{} {verb} failed{cause}; {remedy}", names(&survey.failed));
        faults.push(of_members(Kind::Failed, &members, text));
    }
    faults
}

/// Returns what is no fault, but limits the result or explains one of the `faults`.
pub(super) fn notes(survey: &Survey, faults: &[Fault]) -> Vec<String> {
    let with = |holds: &dyn Fn(&Surveyed) -> bool| {
        survey.members.iter().filter(|it| holds(it)).map(|it| &it.member).collect()
    };
    let is_missed = |member: &Member| faults.iter().any(|fault| fault.to.contains(&member.node));
    let is_returning = |it: &Surveyed| {
        it.member.routes.as_ref().is_some_and(|routes| routes.fault.is_some())
            && !it.tests.is_empty()
            && it.tests.iter().all(|test| !test.indirect && test.problem.is_none())
            && !is_missed(&it.member)
            && !is_missed(&survey.own)
    };
    let notes: [(_, Vec<_>); 3] = [
        ("left or restarted during the test", survey.changed.iter().collect()),
        (
            "new dials work, but traffic has not returned to the usual routes yet",
            with(&is_returning),
        ),
        (
            "datagrams pass only from this node's own port, so their loss is not measured; a firewall admits only the nodes' port, or only open flows",
            with(&|it| it.tests.iter().any(|test| test.only_own_socket) && !is_missed(&it.member)),
        ),
    ];
    let notes = notes.into_iter().filter(|(_, members)| !members.is_empty());
    let mut notes: Vec<_> =
        notes.map(|(what, members)| format!("{what}: {}", names(members))).collect();
    let tests = survey.members.iter().flat_map(|it| &it.tests);
    // A route that has passed has a problem only if this node could not run a part of its test.
    let mut passed = tests.clone().filter(|test| test.long_messages == Some(true));
    let local = passed.find_map(|test| test.problem.as_deref());
    notes.extend(local.map(|problem| format!("the packet loss was not measured: {problem}")));
    let mut tests = tests.peekable();
    let hides_loss = |test: &RouteTest| {
        test.admitted && test.loss.is_none() && !test.only_own_socket && local.is_none()
    };
    if tests.peek().is_some() && tests.all(hides_loss) {
        notes.push("the packet loss was not measured, which needs a transport of datagrams".into());
    }
    let is_inbound = |fault: &&Fault| {
        fault.kind == Kind::NoConnection && fault.at.as_ref() == Some(&survey.own.node)
    };
    if let Some(fault) = faults.iter().find(is_inbound)
        && survey.members.iter().flat_map(|it| &it.tests).all(|test| test.admitted)
    {
        let from = names_of(survey, &fault.from);
        let own = names([&survey.own]);
        notes.push(format!("this node reaches the others, but {from} cannot reach {own}"));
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

fn why_not_joined(status: &Status) -> String {
    let attempts = status.join_attempts.iter().map(|it| (&it.address, &it.reason));
    let sources = status.sources.iter().map(|it| (&it.source, &it.problem));
    let failed = attempts.chain(sources).filter_map(|(at, why)| Some((at, why.as_ref()?)));
    let failed: Vec<_> = failed.map(|(at, why)| format!("{at} ({why})")).collect();
    if failed.is_empty() {
        return "this node has not joined yet; `rumormill status` shows its attempts".into();
    }
    format!("this node cannot join its cluster at {}", enumerate(failed.iter().map(String::as_str)))
}

/// Takes out the transports over which several members have dialled one, and none with success.
fn take_missed_by_all(survey: &Survey, evidence: &mut Evidence<'_>, member: &str) -> Option<Fault> {
    let missed = evidence.missed_by_all(member);
    let (first, from) = missed.first_key_value()?;
    // The words of this node are the most recent.
    let dialer = from.iter().find(|id| **id == survey.own.node).unwrap_or(&from[0]);
    let (_, transports) = evidence
        .faults
        .iter()
        .find(|((pair, kind), _)| *pair == (*dialer, member) && *kind == Kind::NoConnection)?;
    let detail = transports.get(first)?.clone();
    // The member's own dials over them usually fail for the same cause.
    evidence.remove(member, Kind::NoConnection, |transport| missed.contains_key(transport));
    let transports: Vec<_> = missed.keys().copied().collect();
    let fault = Fault::new(Kind::NoConnection, from, &[member], &transports);
    let fault = Fault { at: Some(member.into()), ..fault };
    Some(fault.described(survey, &detail, &evidence.sources_of(member)))
}

/// Takes out a loss that each tested route of a member has. The sentence names the routes that this node has tested.
fn take_loss_on_all_routes(
    survey: &Survey,
    evidence: &mut Evidence<'_>,
    member: &str,
    kind: Kind,
) -> Option<Fault> {
    if !evidence.is_on_all_routes(member, kind) {
        return None;
    }
    let own = &*survey.own.node;
    let tested = evidence.faults.iter().filter(|(((from, to), other), _)| {
        *other == kind && *from == own && (*from == member || *to == member)
    });
    let (to, found): (Vec<_>, Vec<_>) = tested.map(|(((_, to), _), found)| (*to, found)).unzip();
    let detail = found.iter().map(|found| detail_of(found)).reduce(Detail::higher)?.clone();
    let transports: BTreeSet<_> = found.into_iter().flat_map(schemes).collect();
    let fault = Fault::new(kind, &[own], &to, &Vec::from_iter(transports));
    evidence.remove(member, kind, |_| true);
    Some(Fault { at: Some(member.into()), ..fault }.described(survey, &detail, &[]))
}

/// Returns the faults that no single member explains.
fn of_pairs(survey: &Survey, evidence: &Evidence<'_>) -> Vec<Fault> {
    let mut by_target = BTreeMap::<_, (Vec<&str>, &Detail)>::new();
    for (((from, to), kind), transports) in &evidence.faults {
        let has = |kind| evidence.faults.contains_key(&((*from, *to), kind));
        let dials = evidence.faults.get(&((*from, *to), Kind::NoConnection));
        let is_of_certificate = dials.is_some_and(|it| detail_of(it).is_of_certificate());
        // That no transport works says more than why one fails, unless that is a certificate.
        let is_redundant = match kind {
            Kind::NoConnection => {
                !is_of_certificate && (has(Kind::Relayed) || has(Kind::Unreachable))
            }
            Kind::Relayed | Kind::Unreachable => is_of_certificate,
            _ => false,
        };
        if is_redundant {
            continue;
        }
        // A probe and its echo test both directions, so one of them is enough.
        let is_second = *to == survey.own.node || (*from != survey.own.node && from > to);
        if LOSSES.contains(kind)
            && is_second
            && evidence.faults.contains_key(&((*to, *from), *kind))
        {
            continue;
        }
        let (dialers, detail) = by_target
            .entry((*kind, schemes(transports), *to))
            .or_insert((Vec::new(), &Detail::None));
        dialers.push(from);
        *detail = detail.higher(detail_of(transports));
    }
    let mut by_dialers = BTreeMap::<_, (Vec<&str>, &Detail)>::new();
    for ((kind, schemes, to), (dialers, new)) in by_target {
        let (targets, detail) =
            by_dialers.entry((kind, schemes, dialers)).or_insert((Vec::new(), &Detail::None));
        targets.push(to);
        *detail = detail.higher(new);
    }
    let faults = by_dialers.into_iter().map(|((kind, transports, from), (to, detail))| {
        let sources = evidence.sources_of(to[0]);
        Fault::new(kind, &from, &to, &transports).described(survey, detail, &sources)
    });
    faults.collect()
}

fn schemes<'a>(transports: &Transports<'a>) -> Vec<&'a str> {
    transports.keys().copied().filter(|scheme| !scheme.is_empty()).collect()
}

fn detail_of<'a>(transports: &'a Transports<'_>) -> &'a Detail {
    transports.values().fold(&Detail::None, Detail::higher)
}

/// The faults that a test finds on its way there or back.
const LOSSES: [Kind; 2] = [Kind::LargeMessages, Kind::PacketLoss];

#[cfg(test)]
mod tests;
