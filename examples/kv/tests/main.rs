//! The store under faults in virtual time, and as three processes.

mod faults;
mod processes;
