//! Has a running node test its routes to all members, to one, or to an address, for `rumormill ping`.

mod conclusions;
mod evidence;
mod fault;
mod survey;
mod table;

use std::{process::ExitCode, time::Duration};

use rumormill_host::json::RouteTest;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until};

use self::survey::Survey;
use super::{AdminArgs, Error, percent_encode, print_json, typed};
use crate::{
    Result,
    net::ping::EchoArgs,
    output::{
        self,
        columns::{Style, wrap},
    },
};

pub(crate) async fn run(admin: &AdminArgs, echo: &EchoArgs, to: &str) -> Result<ExitCode> {
    let (count, interval) = echo.repetitions().ok_or(Error::EchoOptions)?;
    let client = admin.client()?.with_deadline(DEADLINE);
    let path = format!("/ping?to={}", percent_encode(to));
    let mut replies = Vec::new();
    let mut passes = false;
    for round in 1..=count {
        let next = Instant::now() + interval;
        let reply = client.post_json(&path, "").await?;
        let routes: Vec<RouteTest> = typed(&client, &reply)?;
        passes |= has_passed(&routes);
        if admin.json {
            replies.extend(reply.as_array().into_iter().flatten().cloned());
        } else if routes.is_empty() {
            output::note("the member advertises no address, and has no connection to this node");
        } else {
            let lines = table::of_routes(&routes, Style::of_stdout());
            lines.iter().skip(usize::from(round > 1)).try_for_each(output::line)?;
        }
        if round < count {
            sleep_until(next).await;
        }
    }
    if admin.json {
        print_json(&Value::Array(replies))?;
    }
    Ok(if passes { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

pub(crate) async fn run_all(admin: &AdminArgs, echo: &EchoArgs) -> Result<ExitCode> {
    echo.repetitions().ok_or(Error::EchoOptions)?;
    let survey = Survey::run(&admin.client()?.with_deadline(DEADLINE)).await?;
    let faults = conclusions::faults(&survey);
    let notes = conclusions::notes(&survey, &faults);
    if admin.json {
        let Survey { own, members, .. } = &survey;
        print_json(
            &json!({ "node": own.node, "members": members, "notes": notes, "faults": faults }),
        )?;
    } else {
        let style = Style::of_stdout();
        let table = table::of_members(&survey.members, style);
        table.iter().try_for_each(output::line)?;
        if !table.is_empty() {
            output::line("")?;
        }
        let verdict = faults.is_empty().then(|| conclusions::no_fault(&survey));
        let texts = notes.iter().chain(faults.iter().map(|fault| &fault.text)).chain(&verdict);
        texts.flat_map(|text| wrap("", text, style.width())).try_for_each(output::line)?;
    }
    Ok(if faults.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether a route passes all tests. One whose large messages were not tested counts only if no other has lost them.
fn has_passed(routes: &[RouteTest]) -> bool {
    let has = |large| {
        routes.iter().any(|it| it.round_trip_seconds.is_some() && it.long_messages == large)
    };
    has(Some(true)) || (has(None) && !has(Some(false)))
}

/// Longer than the timeouts of all routes together, unless those are set for satellites.
const DEADLINE: Duration = Duration::from_secs(600);
