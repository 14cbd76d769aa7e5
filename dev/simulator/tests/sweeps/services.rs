//! The random scenarios of services that have failed in the past.
//!
//! A seed stops reproducing its fault when timing changes, so a new fault gets a named scenario instead.

use rumormill_simulator::{
    requested_seeds,
    services::{random_scenario, run, violations},
    sweep,
};

const REGRESSION_SEEDS: &[u64] = &[
    // A forgotten node returns with a clock that is behind, and a joiner hears of its former start.
    117,
    // Datagrams of a node behind 140 kbit/s take seconds each, and hold up its probes.
    170,
    // A node joins right after a restart of an origin, and learns of the end of its former start later.
    1003,
    // All nodes start at once on a long path, so no second member confirms the watermarks.
    2362,
    // A joiner on a long path requests a long batch of a second member before the first can have replied.
    5218,
    // A long batch takes over 10 s to its forwarder, and a short one overtakes it.
    1_229_160_290,
    // A node joins through a member that has just restarted, and has not joined again.
    1_229_012,
    // A node joins behind a partition with the watermark of an origin, but never gets the record of that start.
    1_229_220_211,
    // The members that a joiner asks differ on a slow origin, whose own watermark comes last.
    1_229_220_482,
    // A node gets its state from a member that is still joining, and knows no other one.
    1_229_220_569,
    // Expired replies wait in the outbox while a topic takes most of the link.
    1_229_220_658,
    // A frame arrives over a substitute nine seconds after its sender has returned to the conn of its lane.
    1_230_001_594,
    // Two nodes join at once, and one reaches the other before that has reached the cluster.
    1_229_190_653,
    // After a clock was set back, the messages of two starts of an origin arrive out of order.
    20_008,
    20_061,
    // Over datagrams, a node restarts at another address while a caller has an idle conn to it.
    20_171,
    // This seed has failed in a sweep. Neither the violated check nor the cause was recorded.
    20_358,
    // A node that became ready in a minority misses messages of an origin's former start.
    20_361,
    // Clocks are set, and the states or the messages of two starts of a node are confused.
    30_046,
    30_729,
    30_825,
    // A member has left and is forgotten, and a node that was suspended brings it back with an older state.
    41_040,
    // A member has been reported as failed, and then a page of a state exchange brings it back.
    43_741,
    // The gap for a process that the subscriber never knew comes after the next message.
    43_948,
    // A founder asks a joiner whose clock is ahead for watermarks, while that one asks it.
    12_311_619_102,
    // A gap counts the messages of a flood.
    12_311_619_407,
];

#[test]
fn all_checks_hold_for_seeds_that_once_failed() {
    sweep(requested_seeds().as_deref().unwrap_or(REGRESSION_SEEDS), |seed| {
        let history = run(&random_scenario(seed));
        assert_eq!(violations(&history), []);
        history.counts()
    });
}
