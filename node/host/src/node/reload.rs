//! Reloading the configuration of a running node, together with its broker and its admin API.

use super::{Node, ReloadError};
use crate::config::{Difference, Loaded};

impl Node {
    /// Applies a configuration without counting it as a reload, as for the result of `refresh_credentials`.
    ///
    /// # Errors
    /// [`ReloadError`]; nothing has changed.
    #[doc(hidden)] // For the program.
    pub async fn apply(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        self.check_running(loaded)?;
        let commit = || {
            // A leave may have begun while this waited for another change of the node's record.
            self.check_running(loaded)?;
            #[cfg(feature = "broker")]
            if let Some(hosted) = &self.0.broker {
                hosted.apply::<ReloadError>(&loaded.into())?;
            }
            self.0.tokens.send_replace(loaded.checked.tokens.clone());
            Ok(())
        };
        self.core().reload(loaded, commit).await
    }

    /// Applies what must not wait for the restart, or for the repair, of a configuration that was refused.
    pub(super) fn take_revocations_and_tokens(&self, refused: &Loaded) {
        self.core().admitter().take_revocations(refused);
        let in_force = self.operator().settings();
        let (edited, read) = (&refused.settings.admin, refused.checked.tokens.clone());
        self.0.tokens.send_if_modified(|tokens| tokens.renew(&in_force.admin, edited, read));
    }

    /// Refuses the reload of a node that has left.
    fn check_running(&self, loaded: &Loaded) -> Result<(), ReloadError> {
        if self.core().is_leaving() { Err(ReloadError::Over) } else { self.check_key(loaded) }
    }

    /// Refuses another key, since the key is the identity of the node.
    pub(super) fn check_key(
        &self,
        Loaded { settings, files, .. }: &Loaded,
    ) -> Result<(), ReloadError> {
        if settings.node.identity.is_some() && files.key.node() != self.id() {
            Err(ReloadError::AnotherKey(files.key.node()))
        } else {
            Ok(())
        }
    }
}
