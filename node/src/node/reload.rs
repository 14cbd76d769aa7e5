//! Reloading the configuration of a running node.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use tracing::warn;

use super::{Node, ReloadError, start::metadata};
use crate::{
    addresses::{OwnProfile, warn_of_undiallable},
    config::{Difference, Loaded, Settings, Value},
};

impl Node {
    /// Applies the result of [`Loaded::refresh_credentials`]. The last reload still counts as refused.
    ///
    /// # Errors
    /// [`ReloadError`]; nothing has changed.
    #[doc(hidden)] // For the program.
    pub async fn apply_credentials(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        self.try_reload(loaded).await
    }

    /// Applies what must not wait for the restart, or for the repair, of a configuration that was refused.
    pub(super) fn take_revocations_and_tokens(&self, refused: &Loaded) {
        self.0.admitter.take_revocations(refused);
        let in_force = self.operator().settings();
        let (edited, read) = (&refused.settings.admin, refused.checked.tokens.clone());
        self.0.tokens.send_if_modified(|tokens| tokens.renew(&in_force.admin, edited, read));
    }

    pub(super) fn changes_of_reload(
        &self,
        loaded: &Loaded,
    ) -> Result<Vec<Difference>, ReloadError> {
        let settings = self.settings_of_reload(loaded);
        self.check_key(loaded)?;
        let mut change = self.operator().settings().change_to(&settings).into_live()?;
        self.add_change_of_secrets(loaded, &mut change);
        self.state().check(&self.tag_changes(&settings))?;
        #[cfg(feature = "broker")]
        if let Some(hosted) = &self.0.broker {
            hosted.check(&loaded.into())?;
        }
        Ok(change)
    }

    pub(super) async fn try_reload(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        let settings = self.settings_of_reload(loaded);
        let mut current = self.0.profile.lock().await;
        if self.0.is_leaving.load(Relaxed) {
            return Err(ReloadError::Over);
        }
        let old = self.operator().settings();
        let change = self.changes_of_reload(loaded)?;
        let metadata = if old.node.metadata == settings.node.metadata {
            current.profile.metadata.clone()
        } else {
            Bytes::copy_from_slice(metadata(&settings))
        };
        let ips = current.ips.clone();
        let OwnProfile { profile, .. } = OwnProfile::new(&settings, self.bound(), ips, metadata)?;
        #[cfg(feature = "broker")]
        if let Some(hosted) = &self.0.broker {
            hosted.apply::<ReloadError>(&loaded.into())?;
        }
        let tags = self.tag_changes(&settings);
        self.state().apply(tags)?;
        // The node's record has the ticket, too.
        let is_record_changed = self.0.admitter.reload(loaded) || profile != current.profile;
        self.0.gossip.set_relaying(settings.relay);
        self.0.gossip.set_crash_detection(settings.crash_detection);
        self.0.gossip.set_degradation(settings.degradation);
        self.0.tokens.send_replace(loaded.checked.tokens.clone());
        loaded.warnings().iter().for_each(|problem| warn!("{problem}"));
        *self.0.settings() = settings.clone();
        self.0.join_addrs.send_if_modified(|addrs| {
            let is_changed = self.0.discovery.configure(&settings) || *addrs != settings.join;
            addrs.clone_from(&settings.join);
            is_changed
        });
        if is_record_changed {
            self.change_profile(&mut current, profile).await?;
        }
        if old.advertise != settings.advertise {
            warn_of_undiallable(
                &self.0.registry,
                &settings,
                &self.0.addresses,
                &current.addresses(),
            );
            current.log_omitted(&settings, &self.0.addresses);
        }
        self.0.gossip.recheck_admission().await;
        Ok(change)
    }

    /// Returns the settings of `loaded`. The defaults of `reach` stay as they were at the start, or
    /// a change of `advertise` or `join` could need a restart.
    fn settings_of_reload(&self, loaded: &Loaded) -> Settings {
        let mut settings = loaded.to_settings();
        settings.reach.keep_defaults_of(&self.0.settings().reach);
        settings
    }

    /// Reports the secrets in the file of `admission.secret_file` as a part of `admission.secrets`.
    fn add_change_of_secrets(&self, loaded: &Loaded, change: &mut Vec<Difference>) {
        let shown = |fingerprints: &[String]| {
            let hidden = fingerprints.iter().map(|it| Value::Text(format!("hidden {it}").into()));
            (!fingerprints.is_empty()).then(|| Value::List(hidden.collect()))
        };
        let from = shown(&self.0.admitter.secret_fingerprints());
        let to = shown(&loaded.issuing.fingerprints);
        if from != to {
            let key = "admission.secrets";
            change.retain(|difference| &*difference.key != key);
            change.push(Difference { key: key.into(), from, to });
        }
    }

    /// Refuses another key, since the key is the identity of the node.
    fn check_key(&self, Loaded { settings, files, .. }: &Loaded) -> Result<(), ReloadError> {
        if settings.node.identity.is_some() && files.key.node() != self.id() {
            Err(ReloadError::AnotherKey(files.key.node()))
        } else {
            Ok(())
        }
    }
}
