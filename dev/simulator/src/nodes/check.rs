//! Checks of a run's log: what must happen, and what must not.
//!
//! They require what docs/internals/gossip.md promises and no more, since they have to hold for any
//! seed. They read a log and not the nodes, so each is tested with a real log that was falsified.

mod conflicts;
mod detection;
mod load;
mod member_history;
mod membership;
mod messages;
pub(crate) mod rumor_delivery;

use std::{fmt, time::Duration};

use crate::nodes::{ground_truth::GroundTruth, log::LogEntry, report::RunReport};

/// A condition that must hold for every run.
///
/// It sees each log entry once, in order, with the ground truth after that entry.
pub trait Check {
    /// Returns its name.
    fn name(&self) -> &'static str;

    /// Checks the next entry.
    ///
    /// # Errors
    /// What is wrong, as text.
    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String>;

    /// Checks the whole run after its last entry.
    ///
    /// # Errors
    /// What is wrong, as text.
    fn finish(&mut self, _truth: &GroundTruth) -> Result<(), String> {
        Ok(())
    }
}

/// A check that remembers nothing: its name, and what it does with each entry.
struct Stateless(&'static str, fn(&LogEntry, &GroundTruth) -> Result<(), String>);

impl Check for Stateless {
    fn name(&self) -> &'static str {
        self.0
    }

    fn on_entry(&mut self, entry: &LogEntry, truth: &GroundTruth) -> Result<(), String> {
        self.1(entry, truth)
    }
}

/// A condition that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the check that found it.
    pub check: &'static str,
    /// The time of the log entry.
    pub at: Duration,
    /// What is wrong.
    pub message: String,
}

/// Creates all checks.
#[must_use]
pub fn checks() -> Vec<Box<dyn Check>> {
    vec![
        Box::new(load::Bounds::default()),
        Box::new(Stateless("clusters apart", membership::clusters_are_apart)),
        Box::new(conflicts::Conflicts::default()),
        Box::new(Stateless("convergence after calm", membership::all_agree)),
        Box::new(messages::AtMostOnce::default()),
        Box::new(messages::Losses::default()),
        Box::new(detection::Detection::default()),
        Box::new(Stateless("no false failure in calm", membership::running_is_not_failed)),
        Box::new(Stateless("never dead in its own eyes", membership::none_reports_itself)),
        Box::new(Stateless("a goodbye is heard", membership::left_is_not_failed)),
        Box::new(messages::MessageCounters::default()),
        Box::new(load::ActivityRate::default()),
        Box::new(rumor_delivery::RumorDelivery::default()),
        Box::new(member_history::LegalTransitions::default()),
        Box::new(member_history::SuspectedFirst::default()),
        Box::new(member_history::Versions::default()),
    ]
}

/// Returns the first violation that each check finds in a run.
#[must_use]
pub fn violations(report: &RunReport) -> Vec<Violation> {
    checks().into_iter().filter_map(|mut check| run_check(check.as_mut(), report)).collect()
}

fn run_check(check: &mut dyn Check, report: &RunReport) -> Option<Violation> {
    let (mut truth, name) = (GroundTruth::new(&report.scenario), check.name());
    for entry in &report.log {
        truth.apply(entry);
        if let Err(message) = check.on_entry(entry, &truth) {
            return Some(Violation { check: name, at: entry.at, message });
        }
    }
    let message = check.finish(&truth).err()?;
    Some(Violation { check: name, at: truth.now(), message })
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { check, at, message } = self;
        write!(f, "{check}, at {:.3} s: {message}", at.as_secs_f64())
    }
}
