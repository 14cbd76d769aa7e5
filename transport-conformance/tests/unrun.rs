//! Tests that authors learn of checks that cannot run, though the harness captures what tests print.

use std::process::Command;

use rumormill_transport_api::{
    Addr, Caps, Conn, Error, FrameReader, FrameWriter, Listener, Result, Target, Transport,
};
use rumormill_transport_conformance::Fixture;
use tokio::{io::DuplexStream, net::TcpStream};

use crate::mutants::{self, defect::Defect};

/// A transport whose author has written only what the compiler requires.
struct Draft;

struct DraftListener;

type DraftReader = FrameReader<DuplexStream>;
type DraftWriter = FrameWriter<DuplexStream>;

impl Transport for Draft {
    type Reader = DraftReader;
    type Writer = DraftWriter;
    type Listener = DraftListener;

    fn caps(&self) -> Caps {
        Caps::STREAM
    }

    async fn dial(&self, _: &Target) -> Result<Conn<DraftReader, DraftWriter>> {
        Err(Error::Closed)
    }

    async fn listen(&self, _: &Addr) -> Result<DraftListener> {
        Err(Error::Closed)
    }
}

impl Listener for DraftListener {
    type Reader = DraftReader;
    type Writer = DraftWriter;

    fn addr(&self) -> &Addr {
        unreachable!("no draft listens")
    }

    async fn accept(&mut self) -> Result<Conn<DraftReader, DraftWriter>> {
        Err(Error::Finished)
    }
}

fn draft() -> Fixture {
    Fixture::new(Draft, "draft://host:0")
}

/// What `suite!` generates for some fixtures. It reports only to the tests below, which start this
/// program again.
mod suites {
    use super::*;

    fn report_unrun_checks(fixture: impl FnOnce() -> Fixture) {
        if std::env::var_os(STARTED_BY_TEST).is_some() {
            rumormill_transport_conformance::report_unrun_checks(fixture);
        }
    }

    #[test]
    fn first_suite_of_a_draft() {
        report_unrun_checks(draft);
    }

    #[test]
    fn second_suite_of_a_draft() {
        report_unrun_checks(draft);
    }

    #[test]
    fn suite_with_a_raw_dialer() {
        report_unrun_checks(|| draft().raw(|addr| TcpStream::connect(addr.rest().to_string())));
    }

    #[test]
    fn suite_without_a_byte_stream() {
        report_unrun_checks(|| draft().without_raw());
    }

    #[test]
    fn suite_with_hidden_refusals() {
        report_unrun_checks(|| mutants::fixture(Some(Defect::RefusalHidden)));
    }

    #[test]
    fn suite_without_a_defect() {
        report_unrun_checks(|| mutants::fixture(None));
    }
}

/// Runs some tests of this program without `--nocapture`, as `cargo test` does. Returns what is printed
/// to standard error.
fn run_tests(filter: &str) -> String {
    let program = std::env::current_exe().expect("the path of this program");
    let output = Command::new(program).arg(filter).env(STARTED_BY_TEST, "1").output();
    let output = output.expect("starting this program again");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).expect("messages are UTF-8")
}

#[test]
fn checks_that_cannot_run_are_reported_once_with_what_to_add() {
    let report = run_tests("suite_of_a_draft");
    assert_eq!(report.matches("5 of 40 conformance checks of draft:// cannot run").count(), 1);
    for part in ["- hostile_bytes_are_typed_errors, ", "add `.raw(|addr| ..)` to the fixture"] {
        assert!(report.contains(part), "{report}");
    }
    assert!(
        report.contains(
            "- addresses_are_checked_as_they_are_used\n  implement `Transport::check_addr`"
        )
    );
}

#[test]
fn checks_that_can_run_or_do_not_apply_are_not_reported() {
    for suite in ["suite_with_a_raw_dialer", "suite_without_a_byte_stream"] {
        let report = run_tests(suite);
        assert!(report.contains("1 of 40 conformance checks"), "{report}");
        assert!(!report.contains("hostile"), "{report}");
    }
}

#[test]
fn only_a_transport_that_hides_refusals_is_reported_for_it() {
    let report = run_tests("suite_with_hidden_refusals");
    for part in ["pipe:// does not report that nothing listens", "has no other end", "no_listener"]
    {
        assert!(report.contains(part), "{report}");
    }
    assert_eq!(run_tests("suite_without_a_defect"), "");
}

const STARTED_BY_TEST: &str = "RUMORMILL_CONFORMANCE_STARTED_BY_TEST";
