//! The rules of `deploy/alerts.yml`, applied by promtool to the metrics of real runs.
//!
//! Each test names all alerts that fire at any time of its run. So a test of routine checks every rule.
#![cfg(all(feature = "default", feature = "testing", target_os = "linux"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod nodes;
mod programs;
mod recording;

#[test]
fn each_rule_has_a_test_in_which_it_fires() {
    let tests = [include_str!("alerts/nodes.rs"), include_str!("alerts/programs.rs")].concat();
    let rules = recording::RULES.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let untested: Vec<_> = rules.filter(|rule| !tests.contains(&format!("\"{rule}\""))).collect();
    assert!(untested.is_empty(), "{untested:?}");
}
