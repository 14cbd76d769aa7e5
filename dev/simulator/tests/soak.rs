//! The short form of the soak.

use std::time::Duration;

use rumormill_simulator::soak::Soak;

#[test]
fn nodes_come_and_go_and_nothing_accumulates() {
    let soak = Soak { visitors: 84, interval: Duration::ZERO, stages: 2, seed: 1 };
    let report = soak.run(|_| ());
    assert_eq!(report.violations(), [""; 0], "{:#?}", report.stages);
    assert!(report.received > 400 && report.received < report.sent, "{report:?}");
}
