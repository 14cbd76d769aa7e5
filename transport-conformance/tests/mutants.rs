//! Tests of the kit: a transport with one deliberate defect fails exactly the check for it.

pub(crate) mod defect;
pub(crate) mod halves;
pub(crate) mod pipe;
mod stream;

use std::panic::{AssertUnwindSafe, catch_unwind};

use rumormill_testkit::is_full_run;
use rumormill_transport_conformance::{
    Applicable, CHECKS, Check, Faults, Faulty, Fixture, NEED_RAW, run_alone,
};

use self::{
    defect::{DEFECTS, Defect},
    pipe::Pipe,
};

pub(crate) fn fixture(defect: Option<Defect>) -> Fixture {
    let pipe = Pipe::new(defect);
    Fixture::new(pipe.clone(), "pipe://127.0.0.1:0")
        .raw(move |addr| pipe.clone().raw(addr))
        .paused()
}

fn passes(check: &Check, defect: Option<Defect>) -> bool {
    catch_unwind(AssertUnwindSafe(|| check.run(|| fixture(defect)))).is_ok()
}

fn failed(defect: Option<Defect>) -> Vec<&'static str> {
    CHECKS.iter().filter(|check| !passes(check, defect)).map(|check| check.name).collect()
}

/// Returns the checks that do not run if the fixture has no raw dialer.
fn unrun_without_raw() -> Vec<&'static str> {
    let bare = || Fixture::new(Pipe::new(None), "pipe://127.0.0.1:0").paused();
    let unrun = CHECKS.iter().filter(|check| check.run(bare) != Applicable::Yes);
    let mut names: Vec<_> = unrun.map(|check| check.name).collect();
    names.sort_unstable();
    names
}

#[test]
fn a_transport_without_a_defect_passes_all_checks() {
    let path = concat!(module_path!(), "::a_transport_without_a_defect_passes_all_checks");
    run_alone(path, || {
        assert_eq!(failed(None), [""; 0], "without a defect");
        assert_eq!(unrun_without_raw(), NEED_RAW, "without a raw dialer");
    });
}

#[test]
fn a_transport_that_hides_refusals_passes_all_checks() {
    let path = concat!(module_path!(), "::a_transport_that_hides_refusals_passes_all_checks");
    run_alone(path, || assert_eq!(failed(Some(Defect::RefusalHidden)), [""; 0]));
}

#[test]
fn a_node_proof_without_encryption_fails_its_check_and_no_other() {
    let path =
        concat!(module_path!(), "::a_node_proof_without_encryption_fails_its_check_and_no_other");
    let check = "expectations_are_honoured_or_refused";
    run_alone(path, || assert_eq!(failed_beside(Defect::ProofWithoutEncryption, check), [check]));
}

#[test]
fn faulty_forwards_redials() {
    let check = crate::dial_from::check("redials_work_beside_other_conns");
    let passes = |defect| {
        let fixture = || {
            Fixture::new(Faulty::new(Pipe::new(defect), Faults::default()), "pipe://127.0.0.1:0")
                .paused()
        };
        catch_unwind(AssertUnwindSafe(|| check.run(fixture))).is_ok()
    };
    assert!(passes(None));
    assert!(!passes(Some(Defect::RedialIsDead)));
}

#[test]
fn each_check_has_one_defect() {
    let mut covered: Vec<_> = DEFECTS.iter().map(|(_, check)| *check).collect();
    let mut checks: Vec<_> = CHECKS.iter().map(|check| check.name).collect();
    covered.sort_unstable();
    checks.sort_unstable();
    assert_eq!(covered, checks);
}

// Some checks measure the whole process, in which nothing else may run. So two processes share the defects.

#[test]
fn each_even_defect_fails_its_check_and_no_other() {
    let path = concat!(module_path!(), "::each_even_defect_fails_its_check_and_no_other");
    run_alone(path, || check_every_second_defect(0));
}

#[test]
fn each_odd_defect_fails_its_check_and_no_other() {
    let path = concat!(module_path!(), "::each_odd_defect_fails_its_check_and_no_other");
    run_alone(path, || check_every_second_defect(1));
}

/// Returns the checks that a defect fails. A quick run tries only the `expected` one.
fn failed_beside(defect: Defect, expected: &str) -> Vec<&'static str> {
    let tried = CHECKS.iter().filter(|check| is_full_run() || check.name == expected);
    tried.filter(|check| !passes(check, Some(defect))).map(|check| check.name).collect()
}

fn check_every_second_defect(first: usize) {
    let wrong: Vec<_> = DEFECTS[first..]
        .iter()
        .step_by(2)
        .map(|(defect, check)| (defect, check, failed_beside(*defect, check)))
        .filter(|(_, check, failed)| failed[..] != [**check])
        .collect();
    assert!(wrong.is_empty(), "defect, the check for it, and those that failed: {wrong:#?}");
}
