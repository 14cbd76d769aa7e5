//! Looks whether a file descriptor is free.

use std::fs::File;

use rumormill_transport_api::warn_if_descriptors_are_exhausted;

/// Warns if the process has no free file descriptor, although no peer connects to it.
///
/// It cannot dial then, and each failed dial by itself may have other reasons.
#[derive(Debug, Default)]
pub(super) struct DescriptorCheck {
    was_exhausted: bool,
}

impl DescriptorCheck {
    /// Opens a file. Only the second failure in a row is reported, since a descriptor may become
    /// free at once, and a conn that cannot be accepted is the better report.
    pub(super) fn poll(&mut self) {
        let opened = File::open(NULL_DEVICE);
        if let (Err(error), true) = (&opened, self.was_exhausted) {
            warn_if_descriptors_are_exhausted(error);
        }
        self.was_exhausted = opened.is_err();
    }
}

const NULL_DEVICE: &str = if cfg!(windows) { "NUL" } else { "/dev/null" };
