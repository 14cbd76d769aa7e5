//! Makes a scenario that fails shorter.

use crate::{
    nodes::{Scenario, Step},
    services::{run, violations},
};

/// Removes one step after the other, as long as the check with this name still fails.
#[must_use]
pub fn shrink(mut scenario: Scenario, check: &str) -> Scenario {
    for position in (0..scenario.steps.len()).rev() {
        let mut shorter = scenario.clone();
        let (_, removed) = shorter.steps.remove(position);
        let fails = || violations(&run(&shorter)).iter().any(|found| found.check == check);
        if removed != Step::Idle && fails() {
            scenario = shorter;
        }
    }
    scenario
}
