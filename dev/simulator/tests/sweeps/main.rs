//! Many seeds, old seeds and large clusters, which take too long for each change: `.ci/run sweeps`.
//!
//! `SEED=n` runs the scenarios of one seed, `SEEDS=n` those of `n` seeds, from `FIRST_SEED` or 0.

mod coverage;
mod delays;
mod network;
mod nodes;
mod scale;
mod services;
mod swim;
