//! What the crate that links the transports knows of them, for the crates below it.

use rumormill_transport_api::inventory;

/// The transports that a program could have linked. The crate `rumormill` submits this.
// Complete: hidden, and filled by `rumormill` of the same version alone.
#[derive(Debug)]
pub struct Catalog {
    /// Every scheme, and the cargo feature that enables it.
    pub features: &'static [(&'static str, &'static str)],
    /// The schemes that this system lacks, the system that has them, and the schemes to use instead.
    pub other_systems: &'static [(&'static str, &'static str, &'static str)],
    /// Blocks until the programs have ended that transports have started.
    pub wait_for_programs: fn(),
}

inventory::collect!(Catalog);

impl Catalog {
    /// Returns the catalog of this program, which is empty if it does not link `rumormill`.
    pub fn linked() -> &'static Self {
        const EMPTY: Catalog =
            Catalog { features: &[], other_systems: &[], wait_for_programs: || () };
        inventory::iter::<Self>().next().unwrap_or(&EMPTY)
    }
}
