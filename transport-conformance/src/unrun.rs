//! Reports the checks that cannot run with a fixture, and what its author can add for them.

use std::io::{self, Write};

use rumormill_primitives::sync::Mutex;

use crate::{
    CHECKS, Fixture,
    checks::{MAX_ALLOCATED_MESSAGE, checks_addresses},
    no_listener, process, run,
};

/// Checks that cannot run for one reason.
struct Unrun {
    checks: &'static [&'static str],
    /// What the author of the transport can do.
    remedy: String,
}

/// Prints which checks cannot run with a fixture, and whether its transport hides a missing listener.
/// [`suite!`](crate::suite) expands to a call of this function.
///
/// It prints to standard error past the harness, which shows the output of failed tests alone.
/// Suites that lack the same are reported once in a program.
#[doc(hidden)]
pub fn report_unrun_checks(fixture: impl FnOnce() -> Fixture) {
    let reports = run::block_on(async {
        let fixture = fixture();
        [report(&fixture).await, no_listener::report(&fixture).await]
    });
    let mut printed = PRINTED.lock();
    for report in reports.into_iter().flatten() {
        if printed.contains(&report) {
            continue;
        }
        // The harness captures `eprintln!`, but not this. It is lost if standard error is closed.
        io::stderr().write_all(report.as_bytes()).unwrap_or_default();
        printed.push(report);
    }
}

async fn report(fixture: &Fixture) -> Option<String> {
    let unrun: Vec<_> = [
        without_raw_stream(fixture),
        without_address_check(fixture),
        without_limit(fixture).await,
        without_descriptors(),
    ]
    .into_iter()
    .flatten()
    .collect();
    let count: usize = unrun.iter().map(|unrun| unrun.checks.len()).sum();
    let all = CHECKS.len();
    let scheme = fixture.listen.scheme();
    let mut report = format!("\n{count} of {all} conformance checks of {scheme}:// cannot run:\n");
    for Unrun { checks, remedy } in &unrun {
        report += &format!("- {}\n  {remedy}\n", checks.join(", "));
    }
    (count > 0).then_some(report)
}

fn without_raw_stream(fixture: &Fixture) -> Option<Unrun> {
    let lacks_raw = fixture.raw.is_none() && fixture.has_raw_stream && fixture.is_stream();
    let remedy = "add `.raw(|addr| ..)` to the fixture, which connects beneath the messages,\n  \
                  and `.framing(|message| ..)` if their format is not the one of `FrameReader`;\n  \
                  or add `.without_raw()` if no byte stream carries them";
    lacks_raw.then(|| Unrun { checks: &NEED_RAW, remedy: remedy.into() })
}

fn without_address_check(fixture: &Fixture) -> Option<Unrun> {
    let remedy = "implement `Transport::check_addr`, by which programs refuse misspelt addresses";
    let checks = &["addresses_are_checked_as_they_are_used"];
    (!checks_addresses(fixture)).then(|| Unrun { checks, remedy: remedy.into() })
}

async fn without_limit(fixture: &Fixture) -> Option<Unrun> {
    // The limit of a conn may be lower.
    let is_beyond = MAX_ALLOCATED_MESSAGE <= fixture.caps().max_message
        && MAX_ALLOCATED_MESSAGE <= fixture.pair().await.dialer.info.caps.max_message;
    let remedy = format!("test the transport with a `max_message` below {MAX_ALLOCATED_MESSAGE}");
    is_beyond.then_some(Unrun { checks: &["too_large_ends_nothing"], remedy })
}

fn without_descriptors() -> Option<Unrun> {
    let needed = process::FOR_SILENT_DIALERS;
    let checks: &[_] = match process::max_descriptors() {
        max if max < process::FOR_A_THOUSAND_CONNS => {
            &["a_thousand_conns_echo", "silent_dialers_hold_up_nobody"]
        }
        max if max < needed => &["silent_dialers_hold_up_nobody"],
        _ => return None,
    };
    Some(Unrun {
        checks,
        remedy: format!("allow {needed} file descriptors (`ulimit -n {needed}`)"),
    })
}

/// The checks that connect beneath the messages of a transport.
#[doc(hidden)]
pub const NEED_RAW: [&str; 4] = [
    "hostile_bytes_are_typed_errors",
    "hostile_headers_allocate_nothing",
    "split_streams_are_joined",
    "truncated_messages_are_cuts",
];
static PRINTED: Mutex<Vec<String>> = Mutex::new(Vec::new());
