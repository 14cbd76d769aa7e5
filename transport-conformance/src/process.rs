//! Measures and limits the resources of this process, where the operating system supports it.
//!
//! Memory is measured as address space, since memory that is allocated and not touched is not
//! resident, and that is the defect to find.

#[cfg(not(unix))]
mod other;
#[cfg(unix)]
mod unix;

#[cfg(not(unix))]
use other as limits;
#[cfg(unix)]
use unix as limits;

pub(crate) use limits::{
    DescriptorExhaustion, descriptors, max_descriptors, memory, raise_descriptors,
};

/// Prints a line for the user who runs the tests.
#[expect(clippy::print_stdout, reason = "a test's way to say something, shown with --nocapture")]
pub(crate) fn print_line(text: &str) {
    println!("{text}");
}

/// The descriptors that both ends of a thousand conns need.
pub(crate) const FOR_A_THOUSAND_CONNS: u64 = 2_200;
/// The descriptors that a thousand silent dialers and their server need.
pub(crate) const FOR_SILENT_DIALERS: u64 = 4_200;
