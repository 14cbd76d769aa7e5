//! Has a running node test its routes to a member or an address, for `rumormill ping`.

use std::{process::ExitCode, time::Duration};

use rumormill_node::json::RouteTest;

use super::{AdminArgs, Error, explain_missing_route, percent_encode, print_json, typed};
use crate::{
    Result,
    net::ping::EchoArgs,
    output::{
        self,
        columns::{Style, align, escape, wrap},
    },
};

pub(crate) async fn run(admin: &AdminArgs, echo: &EchoArgs, to: &str) -> Result<ExitCode> {
    if echo.is_given() {
        return Err(Error::EchoOptions.into());
    }
    let client = admin.client()?.with_deadline(DEADLINE);
    let reply = client
        .post_json(&format!("/ping?to={}", percent_encode(to)), "")
        .await
        .map_err(explain_missing_route)?;
    let routes: Vec<RouteTest> = typed(&client, &reply)?;
    if admin.json {
        print_json(&reply)?;
    } else if routes.is_empty() {
        output::note("the member advertises no address, and has no connection to this node");
    } else {
        lines(&routes, Style::of_stdout()).iter().try_for_each(output::line)?;
    }
    let passes = routes.iter().any(|route| route.long_messages == Some(true));
    Ok(if passes { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Formats a table of the routes, and below it the problem of each.
fn lines(routes: &[RouteTest], style: Style) -> Vec<String> {
    let head = ["ROUTE", "CONNECTS", "ADMITTED", "RTT MS", "LONG MESSAGES"].map(String::from);
    let answer =
        |passes: Option<bool>| passes.map_or("-", |it| if it { "yes" } else { "NO" }).into();
    let rows = routes.iter().map(|route| {
        let round_trip = route.round_trip_seconds.map(|seconds| format!("{:.3}", seconds * 1e3));
        [
            escape(&route.address),
            answer(Some(route.connects)),
            answer(route.connects.then_some(route.admitted)),
            round_trip.unwrap_or_else(|| "-".into()),
            answer(route.long_messages),
        ]
    });
    let columns = head.len();
    let mut lines =
        align(&[head].into_iter().chain(rows).map(Vec::from).collect::<Vec<_>>(), columns);
    for route in routes {
        let indirect = route
            .indirect
            .then_some("the member has dialled this connection, or another one relays it");
        for note in indirect.into_iter().chain(route.problem.as_deref()) {
            lines.extend(wrap("", &format!("{}: {note}", route.address), style.width()));
        }
    }
    lines
}

/// Longer than the timeouts of all routes together, unless those are set for satellites.
const DEADLINE: Duration = Duration::from_secs(600);
