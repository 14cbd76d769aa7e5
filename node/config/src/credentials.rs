//! The credentials of a configuration in force, which are read again even if a reload is refused.
//!
//! A reload applies all changes or none. But a revocation must not wait for a restart, nor for the repair of another
//! file. So each credential is then read on its own, and one that cannot be used stays as it was.
//!
//! Such an edit opens nothing to strangers. It may also move a listener to the loopback, which has to wait.

use std::collections::BTreeSet;

#[cfg(feature = "broker")]
use rumormill_broker::{Access, Principal};

#[cfg(feature = "broker")]
use super::Broker;
use super::{
    Admin, AdminTokens, Settings,
    files::FileLoader,
    kind::Checked,
    problem::{Diagnostics, Problem},
};

/// A configuration in force, with the credentials that its files hold now.
#[derive(Debug)]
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
        let (node, new) = (&self.node, &edited.node);
        // The admission of another cluster, key or ticket would shut this node out.
        let is_same_member = (&node.cluster, &node.identity, &node.ticket, &node.state_dir)
            == (&new.cluster, &new.identity, &new.ticket, &new.state_dir);
        if is_same_member && (self.admits_all() || !edited.admits_all()) {
            self.admission = edited.admission;
        }
        self.admin.take_access(edited.admin);
        #[cfg(feature = "broker")]
        take_access_to_topics(&mut self.broker, &edited.broker);
    }

    fn admits_all(&self) -> bool {
        self.admission.open || self.admission.permissive
    }
}

impl Admin {
    /// Takes the files of the tokens that a reload can change.
    pub(super) fn take_access(&mut self, edited: Self) {
        if self.tcp.is_some() && edited.tcp.is_some() {
            self.read_token = edited.read_token;
            self.service_token = edited.service_token;
        }
    }
}

/// Takes the access lists of the topics that both brokers have.
#[cfg(feature = "broker")]
pub(super) fn take_access_to_topics(into: &mut Broker, from: &Broker) {
    let (was_open, is_open) = (into.open, into.open && from.open);
    into.open = is_open;
    let adds_topics = from.config.topics.keys().any(|name| !into.config.topics.contains_key(name));
    for (name, topic) in &mut into.config.topics {
        let Some(edited) = from.config.topics.get(name) else { continue };
        // Until the restart, a pattern also covers the topics that the edit gives lists of their own.
        let may_grant = !(adds_topics && name.is_pattern());
        for (list, new) in
            [(&mut topic.publish, &edited.publish), (&mut topic.subscribe, &edited.subscribe)]
        {
            let taken = take_list(in_effect(list, was_open), in_effect(new, from.open), may_grant);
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
        // As after an edit to the default, it is not known which of the named clients are trusted.
        (Access::Only(named), Access::Only(new))
            if *new == [Principal::Trusted] && !old.depends_on_trust() =>
        {
            Access::Only(named.clone())
        }
        (Access::Only(old), Access::Only(new)) => {
            let is_named = |client: &Principal| may_grant && *client != Principal::Trusted;
            let taken = new.iter().filter(|client| is_named(client) || old.contains(client));
            Access::Only(taken.cloned().collect())
        }
        (Access::Anybody, _) | (_, Access::Only(_)) => new.clone(),
        _ => old.clone(),
    }
}

impl AdminTokens {
    /// Takes the tokens whose files are the same in both configurations. Returns whether any has changed.
    pub fn renew(&mut self, in_force: &Admin, edited: &Admin, read: Self) -> bool {
        let mut has_changed = false;
        for (token, new, is_same_file) in [
            (&mut self.full, read.full, in_force.token == edited.token),
            (&mut self.read, read.read, in_force.read_token == edited.read_token),
            (&mut self.service, read.service, in_force.service_token == edited.service_token),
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
        admin: &Admin,
        read: impl FnOnce(&mut FileLoader<'_>) -> T,
    ) -> (Refreshed<Self>, T) {
        let mut diagnostics = Diagnostics::default();
        let mut loader = FileLoader {
            locations: &self.locations,
            invalid_keys: &BTreeSet::new(),
            diagnostics: &mut diagnostics,
        };
        let files = read(&mut loader);
        let (tokens, changed) = loader.refresh_admin_tokens(admin, &self.tokens);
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
