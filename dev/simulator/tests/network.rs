//! Membership cores in a simulated network, in virtual time, under a seed.

mod bursts;
mod busy;
mod clocks;
mod faults;
mod forgery;
mod joins;
mod leaves;
mod outages;
mod partitions;
mod random_faults;
mod tree;
mod violations_detected;
