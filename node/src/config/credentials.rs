//! The credentials of a configuration in force, which are read again even if a reload is refused.
//!
//! A reload applies all changes or none. But a revocation must not wait for a restart, nor for the repair of another
//! file. So each credential is then read on its own, and one that cannot be used stays as it was.
//!
//! Such an edit opens nothing to strangers. It may also move a listener to the loopback, which has to wait.

use std::collections::BTreeSet;

#[cfg(feature = "broker")]
use rumormill_broker::Access;

#[cfg(feature = "broker")]
use super::BrokerSettings;
use super::{
    AdminTokens, Admission, Settings,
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
        if is_same_member && (self.admits_all() || !edited.admits_all()) {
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

    fn admits_all(&self) -> bool {
        self.config.admission == Admission::Open || self.permissive_admission
    }
}

/// Takes the access lists of the topics that both brokers have.
#[cfg(feature = "broker")]
pub(super) fn take_access_to_topics(
    into: (&mut rumormill_broker::Config, &mut BrokerSettings),
    from: (&rumormill_broker::Config, &BrokerSettings),
) {
    let (was_open, is_open) = (into.1.open, into.1.open && from.1.open);
    into.1.open = is_open;
    let adds_topics = from.0.topics.keys().any(|name| !into.0.topics.contains_key(name));
    for (name, topic) in &mut into.0.topics {
        let Some(edited) = from.0.topics.get(name) else { continue };
        // Until the restart, a pattern also covers the topics that the edit gives lists of their own.
        let may_grant = !(adds_topics && name.is_pattern());
        for (list, new) in
            [(&mut topic.publish, &edited.publish), (&mut topic.subscribe, &edited.subscribe)]
        {
            let taken =
                take_list(in_effect(list, was_open), in_effect(new, from.1.open), may_grant);
            if taken != *in_effect(list, is_open) {
                *list = taken;
            }
        }
        // Only a fanout topic has groups, and the routing changes with the restart.
        if may_grant && topic.routing == edited.routing {
            topic.groups.clone_from(&edited.groups);
        } else {
            topic.groups.retain(|group| edited.groups.contains(group));
        }
    }
}

#[cfg(feature = "broker")]
fn in_effect(list: &Access, is_open: bool) -> &Access {
    if is_open && *list == Access::Trusted { &Access::Anybody } else { list }
}

/// Returns the list that holds until the restart. It admits no further clients, except those that it names.
#[cfg(feature = "broker")]
fn take_list(old: &Access, new: &Access, may_grant: bool) -> Access {
    match (old, new) {
        (Access::Only(old), Access::Only(new)) if !may_grant => {
            Access::Only(old.iter().filter(|client| new.contains(client)).cloned().collect())
        }
        (Access::Anybody, _) | (_, Access::Only(_)) => new.clone(),
        _ => old.clone(),
    }
}

impl AdminTokens {
    /// Takes the tokens whose files are the same in both configurations. Returns whether any has changed.
    pub(super) fn renew(&mut self, in_force: &Common, edited: &Common, read: Self) -> bool {
        let mut has_changed = false;
        for (token, new, is_same_file) in [
            (&mut self.full, read.full, in_force.admin.token == edited.admin.token),
            (&mut self.read, read.read, in_force.admin_read_token == edited.admin_read_token),
            (
                &mut self.service,
                read.service,
                in_force.admin_service_token == edited.admin_service_token,
            ),
        ] {
            if is_same_file && *token != new {
                *token = new;
                has_changed = true;
            }
        }
        has_changed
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
