//! A simulated network of pure membership cores, in virtual time, under a seed.
//!
//! A [`Net`] delivers the messages of its cores and wakes them at their deadlines. It can lose,
//! delay, duplicate and reorder packets, and partition hosts. Each host reports its conns to its
//! core as an endpoint does, with unresponsive peers and a full uplink. An [`InvariantChecker`] sees every
//! step of every core. [`run_seed`] injects random faults, ends them, and checks that the cluster
//! converges. A [`Burst`] overloads the processors of the hosts.

mod burst;
mod clock;
mod conns;
mod host;
mod host_signer;
mod in_flight;
mod invariants;
mod keys;
mod link;
mod load;
mod machine;
mod net;
mod processor;
mod random_faults;
mod step;
mod traffic;
mod uplink;

pub use burst::{Burst, LoadReport, MessageKind};
pub use clock::HostClock;
pub use host::{Asleep, Host, Share};
pub use invariants::{InvariantChecker, InvariantViolation, MemberView, Observation, Tamper};
pub use keys::{MAX_HOSTS, SignerKind, host_index, id};
pub use link::{DelayDistribution, Link, PartitionKind};
pub use net::{FaultKinds, LoggedEvent, Net, SECOND};
pub use random_faults::{CONVERGENCE_TIMEOUT, run_seed, run_seed_with};
pub use traffic::Traffic;
