//! The tables of tested routes.

use rumormill_host::json::RouteTest;

use super::{evidence::scheme, survey::Surveyed};
use crate::output::{
    columns::{Style, align, escape, wrap},
    names::align_beside,
};

/// Formats a table of the routes to one member, and below it the problem of each.
pub(super) fn of_routes(routes: &[RouteTest], style: Style) -> Vec<String> {
    let head = ["ROUTE", "CONNECTS", "ADMITTED", "RTT MS", "LARGE MESSAGES", "LOSS"];
    let rows = routes.iter().map(|route| {
        [
            escape(&route.address),
            answer(Some(route.connects)),
            answer(route.connects.then_some(route.admitted)),
            round_trip(route),
            answer(route.long_messages),
            loss(route),
        ]
    });
    let mut lines = aligned(head, rows);
    for route in routes {
        let indirect = route
            .indirect
            .then_some("the member has dialled this connection, or another one relays it");
        let own_port =
            route.only_own_socket.then_some("datagrams pass only from this node's own port");
        for note in [indirect, own_port, route.problem.as_deref()].into_iter().flatten() {
            lines.extend(wrap("", &format!("{}: {note}", route.address), style.width()));
        }
    }
    lines
}

/// Formats a table with a row for each transport of each member. It has no lines if there is no member.
pub(super) fn of_members(members: &[Surveyed], style: Style) -> Vec<String> {
    let head = ["MEMBER", "TRANSPORT", "RTT MS", "LOSS", "LARGE MESSAGES", "RESULT"];
    let mut rows = Vec::new();
    for Surveyed { member, tests, .. } in members {
        let name =
            if member.name.is_empty() { style.id(&member.node) } else { escape(&member.name) };
        if tests.is_empty() {
            rows.push([&*name, "-", "-", "-", "-", "only dials"].map(String::from));
        }
        rows.extend(tests.iter().map(|test| {
            let transport = escape(scheme(&test.address));
            let large = answer(test.long_messages);
            [name.clone(), transport, round_trip(test), loss(test), large, result(test).into()]
        }));
    }
    if rows.is_empty() {
        return Vec::new();
    }
    let rows = [head.map(String::from)].into_iter().chain(rows).map(Vec::from).collect();
    align_beside(rows, head.len(), MIN_NAME_WIDTH, style)
}

fn result(test: &RouteTest) -> &'static str {
    match test {
        RouteTest { connects: false, .. } => "NO CONNECTION",
        RouteTest { admitted: false, .. } => "REFUSED",
        RouteTest { round_trip_seconds: None, .. } => "NO REPLY",
        RouteTest { long_messages: Some(false), .. } => "WRONG MTU",
        _ if test.is_lossy() => "PACKET LOSS",
        RouteTest { indirect: true, .. } if scheme(&test.address) == "relay" => {
            "ok, through a relay"
        }
        RouteTest { indirect: true, .. } | RouteTest { only_own_socket: true, .. } => {
            "ok, on an open connection"
        }
        _ => "ok",
    }
}

fn aligned<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> Vec<String> {
    align(&[head.map(String::from)].into_iter().chain(rows).map(Vec::from).collect::<Vec<_>>(), N)
}

fn answer(passes: Option<bool>) -> String {
    passes.map_or("-", |passes| if passes { "yes" } else { "NO" }).into()
}

fn round_trip(test: &RouteTest) -> String {
    test.round_trip_seconds.map_or_else(|| "-".into(), |seconds| format!("{:.3}", seconds * 1e3))
}

fn loss(test: &RouteTest) -> String {
    test.loss.map_or_else(|| "-".into(), |loss| format!("{:.0}%", loss * 100.0))
}

/// The columns of a name on a narrow terminal. The longest result fits 80 columns beside it.
const MIN_NAME_WIDTH: usize = 10;
