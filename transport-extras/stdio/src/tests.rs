//! Tests with real programs. They need the parts that only this crate sees.

mod child;
mod conformance;
mod listening;
mod programs;
mod started_listener;
