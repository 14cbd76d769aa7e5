//! Tests of fixtures in which a second instance of the transport dials.

use std::{
    future::pending,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::OnceLock,
};

use rumormill_transport_api::{Addr, AddrUse, Caps, Conn, Result, Target, Transport};
use rumormill_transport_conformance::{
    Applicable, CHECKS, Check, Fixture, report_unrun_checks, run_alone,
};
use tokio::task::JoinSet;

use crate::mutants::{
    defect::{DEFECTS, Defect},
    halves::{PipeReader, PipeWriter},
    pipe::{Pipe, PipeListener},
};

/// One of several instances of a transport that cannot dial itself.
struct Instance {
    pipe: Pipe,
    may_dial: bool,
    /// A task that all dials share. It ends only if the kit drops this instance.
    driver: OnceLock<JoinSet<()>>,
}

impl Instance {
    fn dialling(pipe: &Pipe) -> Self {
        Self { pipe: pipe.clone(), may_dial: true, driver: OnceLock::new() }
    }

    fn listening(pipe: &Pipe) -> Self {
        Self { may_dial: false, ..Self::dialling(pipe) }
    }
}

impl Transport for Instance {
    type Reader = PipeReader;
    type Writer = PipeWriter;
    type Listener = PipeListener;

    fn caps(&self) -> Caps {
        self.pipe.caps()
    }

    async fn dial(&self, target: &Target) -> Result<Conn<PipeReader, PipeWriter>> {
        // Some checks would take an error for the refusal that they expect.
        assert!(self.may_dial, "the wrong instance has dialled");
        self.driver.get_or_init(|| JoinSet::from_iter([pending()]));
        self.pipe.dial(target).await
    }

    async fn listen(&self, addr: &Addr) -> Result<PipeListener> {
        self.pipe.listen(addr).await
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        self.pipe.check_addr(addr, purpose)
    }
}

fn fixture(defect: Option<Defect>) -> Fixture {
    let pipe = Pipe::new(defect);
    Fixture::new(Instance::listening(&pipe), LISTEN)
        .dial_from(Instance::dialling(&pipe))
        .raw(move |addr| pipe.clone().raw(addr))
        .paused()
}

pub(crate) fn check(name: &str) -> &'static Check {
    CHECKS.iter().find(|check| check.name == name).expect("the check exists")
}

#[test]
fn only_the_second_instance_dials() {
    run_alone(concat!(module_path!(), "::only_the_second_instance_dials"), || {
        for check in CHECKS {
            assert_eq!(check.run(|| fixture(None)), Applicable::Yes, "{}", check.name);
        }
        report_unrun_checks(|| fixture(None));
    });
}

#[test]
fn defects_of_dials_still_fail_their_checks() {
    run_alone(concat!(module_path!(), "::defects_of_dials_still_fail_their_checks"), || {
        for (defect, name) in DEFECTS.iter().filter(|(defect, _)| OF_DIALS.contains(defect)) {
            let check = check(name);
            let result = catch_unwind(AssertUnwindSafe(|| check.run(|| fixture(Some(*defect)))));
            assert!(result.is_err(), "{defect:?} has passed {name}");
        }
    });
}

#[test]
fn the_transport_under_load_replaces_the_second_instance() {
    let applicable = check("a_thousand_conns_echo").run(|| {
        let pipe = Pipe::new(None);
        Fixture::new(Instance::listening(&pipe), LISTEN)
            .dial_from(Instance::listening(&pipe))
            .under_load(Instance::dialling(&pipe))
            .paused()
    });
    assert_eq!(applicable, Applicable::Yes);
}

const OF_DIALS: [Defect; 7] = [
    Defect::CheckTooStrict,
    Defect::DialLeavesTask,
    Defect::ExpectationIgnored,
    Defect::NameLost,
    Defect::OptionsIgnored,
    Defect::ThousandthLost,
    Defect::UnreachableIsPermanent,
];
const LISTEN: &str = "pipe://127.0.0.1:0";
