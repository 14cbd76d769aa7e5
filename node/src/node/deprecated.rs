//! Names of version 0.1, for programs that were written with them.

use rumormill_gossip::MemberInfo;

use super::{Node, ReloadError, ShutdownReport};
use crate::config::{Difference, Loaded};

/// [`ShutdownReport`].
#[deprecated(note = "renamed to `ShutdownReport`")]
pub type Farewell = ShutdownReport;

impl Node {
    /// [`check_reload`](Self::check_reload).
    ///
    /// # Errors
    /// As there.
    #[deprecated(note = "renamed to `check_reload`")]
    pub fn rehearse(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        self.check_reload(loaded)
    }

    /// [`wait_for_members`](Self::wait_for_members).
    #[deprecated(note = "renamed to `wait_for_members`")]
    pub async fn wait_for(
        &self,
        is_enough: impl FnMut(&Vec<MemberInfo>) -> bool,
    ) -> Vec<MemberInfo> {
        self.wait_for_members(is_enough).await
    }
}
