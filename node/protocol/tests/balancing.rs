//! Calls to a service under mixed, uneven and failing load.

mod cases;
mod random;
mod unavailable;

mod fleet;
