//! The credentials of a configuration in force, which are read again even if a reload is refused.
//!
//! A reload applies all changes or none. But a revocation must not wait for a restart, nor for the repair of another
//! file. So each credential is then read on its own, and one that cannot be used stays as it was.

use std::collections::BTreeSet;

#[cfg(feature = "broker")]
use super::BrokerSettings;
use super::{
    Settings,
    files::FileLoader,
    kind::Checked,
    problem::{Diagnostics, Problem},
    service::Common,
};

/// A configuration in force, with the credentials that its files hold now.
#[derive(Debug)]
#[doc(hidden)] // For the program, which applies it if a reload is refused.
#[non_exhaustive]
pub struct Refreshed<L> {
    /// It differs in no key that needs a restart.
    pub loaded: L,
    /// The keys whose values or files have changed.
    pub changed: BTreeSet<Box<str>>,
    /// Why files cannot be used.
    pub problems: Vec<Problem>,
}

impl Settings {
    /// Takes the keys that say who is admitted from an edit that waits for a restart.
    pub(super) fn take_access(&mut self, edited: Self) {
        let (node, new) = (&self.config.node, &edited.config.node);
        // The admission of another cluster, key or ticket would shut this node out.
        let is_same_member = (&node.cluster, &node.identity, &node.ticket, &self.state_dir)
            == (&new.cluster, &new.identity, &new.ticket, &edited.state_dir);
        if is_same_member {
            self.config.admission = edited.config.admission;
            self.secrets = edited.secrets;
            self.secret_file = edited.secret_file;
            self.issuer_key = edited.issuer_key;
            self.permissive_admission = edited.permissive_admission;
        }
        if self.config.admin.tcp.is_some() && edited.config.admin.tcp.is_some() {
            self.admin_read_token = edited.admin_read_token;
            self.admin_service_token = edited.admin_service_token;
        }
        #[cfg(feature = "broker")]
        take_access_to_topics(
            (&mut self.config.broker.config, &mut self.broker),
            (&edited.config.broker.config, &edited.broker),
        );
    }
}

/// Takes the access lists of the topics that both brokers have.
#[cfg(feature = "broker")]
pub(super) fn take_access_to_topics(
    into: (&mut rumormill_broker::Config, &mut BrokerSettings),
    from: (&rumormill_broker::Config, &BrokerSettings),
) {
    into.1.open = from.1.open;
    for (name, topic) in &mut into.0.topics {
        let Some(edited) = from.0.topics.get(name) else { continue };
        topic.publish.clone_from(&edited.publish);
        topic.subscribe.clone_from(&edited.subscribe);
        // Only a fanout topic has groups, and the routing changes with the restart.
        if topic.routing == edited.routing {
            topic.groups.clone_from(&edited.groups);
        }
    }
}

impl Checked {
    /// Reads the tokens again, and with `read` further files. Returns what `read` returns.
    pub(super) fn refresh<T>(
        &self,
        common: &Common,
        read: impl FnOnce(&mut FileLoader<'_>) -> T,
    ) -> (Refreshed<Self>, T) {
        let mut diagnostics = Diagnostics::default();
        let mut loader = FileLoader {
            locations: &self.locations,
            invalid_keys: &BTreeSet::new(),
            diagnostics: &mut diagnostics,
        };
        let files = read(&mut loader);
        let (tokens, changed) = loader.refresh_admin_tokens(common, &self.tokens);
        let loaded = Self {
            tokens,
            // Those in force follow their files, and may be newer than those that were loaded.
            #[cfg(feature = "broker")]
            certificates: None,
            warnings: Vec::new(),
            locations: self.locations.clone(),
        };
        let problems = diagnostics.finish().err().map(|error| error.problems).unwrap_or_default();
        (Refreshed { loaded, changed, problems }, files)
    }
}
