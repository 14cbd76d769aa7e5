//! Reloading the configuration of a running node.

use bytes::Bytes;
use rumormill_config::{Difference, Loaded, NeedsRestart, Settings};
use rumormill_gossip::ProfileError;
use rumormill_state::StateError;
use tracing::warn;

use super::NodeCore;
use crate::addresses::{OwnProfile, warn_of_undiallable};

impl NodeCore {
    /// Returns the keys that a reload would change.
    pub fn changes_of_reload<E>(&self, loaded: &Loaded) -> Result<Vec<Difference>, E>
    where
        E: From<NeedsRestart> + From<StateError>,
    {
        let settings = self.settings_of_reload(loaded);
        let mut change = self.settings.lock().change_to(&settings).into_live()?;
        loaded.issuing.report_secrets(&self.admitter.secret_fingerprints(), &mut change);
        self.state.internals().check(&self.tag_changes(&settings))?;
        Ok(change)
    }

    /// Applies another configuration: all of it, or nothing. Returns the keys that have changed.
    ///
    /// `commit` applies what the caller runs beside the node. It is called once the node has accepted the
    /// configuration, before anything has changed, and while no other reload runs.
    pub async fn reload<E>(
        &self,
        loaded: &Loaded,
        commit: impl FnOnce() -> Result<(), E>,
    ) -> Result<Vec<Difference>, E>
    where
        E: From<NeedsRestart> + From<StateError> + From<ProfileError>,
    {
        let settings = self.settings_of_reload(loaded);
        let mut current = self.profile.lock().await;
        let old = self.settings.lock().clone();
        let change = self.changes_of_reload::<E>(loaded)?;
        let metadata = if old.node.metadata == settings.node.metadata {
            current.profile.metadata.clone()
        } else {
            Bytes::copy_from_slice(settings.node.metadata.as_bytes())
        };
        let ips = current.ips.clone();
        let OwnProfile { profile, .. } = OwnProfile::new(&settings, self.bound(), ips, metadata)?;
        commit()?;
        let tags = self.tag_changes(&settings);
        self.state.internals().apply(tags)?;
        // The node's record has the ticket, too.
        let is_record_changed = self.admitter.reload(loaded) || profile != current.profile;
        self.gossip.internals().set_relaying(settings.relay);
        self.gossip.internals().set_crash_detection(settings.crash_detection);
        self.gossip.internals().set_degradation(settings.degradation);
        loaded.warnings().iter().for_each(|problem| warn!("{problem}"));
        *self.settings.lock() = settings.clone();
        self.join_addrs.send_if_modified(|addrs| {
            let is_changed = self.discovery.configure(&settings) || *addrs != settings.join;
            addrs.clone_from(&settings.join);
            is_changed
        });
        if is_record_changed {
            self.change_profile(&mut current, profile).await?;
        }
        if old.advertise != settings.advertise {
            warn_of_undiallable(&self.registry, &settings, &self.addresses, &current.addresses());
            current.log_omitted(&settings, &self.addresses);
        }
        self.gossip.internals().recheck_admission().await;
        Ok(change)
    }

    /// Returns the settings of `loaded`. The defaults of `reach` stay as they were at the start, or
    /// a change of `advertise` or `join` could need a restart.
    fn settings_of_reload(&self, loaded: &Loaded) -> Settings {
        let mut settings = loaded.to_settings();
        settings.reach.keep_defaults_of(&self.settings.lock().reach);
        settings
    }
}
