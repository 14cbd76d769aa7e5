//! The differences between two configurations, and whether a running node can apply them.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_transport_api::Options;

use super::{
    Settings,
    draft::Draft,
    key::{self, ReloadEffect},
    kind::ConfigKind,
    topic,
    value::Value,
};

/// The differences between two configurations, by whether a running node can apply them.
///
/// A reload is a transaction: either all differences are live ([`into_live`](Self::into_live)), or
/// nothing is changed. The files that a configuration names are read at each reload, also if their
/// paths are the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// Differences that take effect while the node runs.
    pub live: Vec<Difference>,
    /// Differences that need a restart.
    pub restart: Vec<Difference>,
}

/// A key whose value has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The key.
    pub key: Box<str>,
    /// The old value; `None` if there was none.
    pub from: Option<Value>,
    /// The new value; `None` if there is none.
    pub to: Option<Value>,
}

/// A running node cannot apply a change. Nothing was changed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("nothing was changed: {} can change only with a restart", .keys.join(", "))]
#[non_exhaustive]
pub struct NeedsRestart {
    /// The keys that need a restart.
    pub keys: Vec<Box<str>>,
}

rumormill_primitives::readable_debug!(NeedsRestart);

impl Difference {
    #[doc(hidden)]
    pub fn new(key: &str, from: Option<Value>, to: Option<Value>) -> Self {
        Self { key: key.into(), from, to }
    }
}

impl NeedsRestart {
    #[doc(hidden)]
    pub fn of(keys: Vec<Box<str>>) -> Self {
        Self { keys }
    }
}

impl Change {
    pub(super) fn of<K: ConfigKind>(mut old: K, mut new: K) -> Self {
        let mut change = Self::default();
        for key in key::all() {
            let from = key.field.show(&mut old);
            let to = key.field.show(&mut new);
            if from != to {
                change.add(key.reload, Difference { key: key.path.into(), from, to });
            }
        }
        for (reload, difference) in topic::differences(old.topics(), new.topics()) {
            change.add(reload, difference);
        }
        for difference in transport_differences(old.transports(), new.transports()) {
            change.add(ReloadEffect::Restart, difference);
        }
        change
    }

    fn add(&mut self, reload: ReloadEffect, difference: Difference) {
        let Difference { key, from, to } = difference;
        let difference =
            Difference { key, from: from.map(Value::redacted), to: to.map(Value::redacted) };
        match reload {
            ReloadEffect::Live => self.live.push(difference),
            ReloadEffect::Restart => self.restart.push(difference),
        }
    }

    /// Whether there is no difference.
    pub fn is_empty(&self) -> bool {
        self.live.is_empty() && self.restart.is_empty()
    }

    /// Returns all differences, if a running node can apply them.
    ///
    /// # Errors
    /// [`NeedsRestart`] if any of them needs a restart.
    pub fn into_live(self) -> Result<Vec<Difference>, NeedsRestart> {
        if self.restart.is_empty() {
            Ok(self.live)
        } else {
            Err(NeedsRestart { keys: self.restart.into_iter().map(|it| it.key).collect() })
        }
    }
}

impl Settings {
    /// Returns what differs in `new`.
    pub fn change_to(&self, new: &Self) -> Change {
        Change::of(Draft::of(self.clone()), Draft::of(new.clone()))
    }
}

type Transports = BTreeMap<Box<str>, Options>;

/// Returns the options of transports that differ. They need a restart, since transports are built
/// once.
fn transport_differences(old: &Transports, new: &Transports) -> Vec<Difference> {
    let value = |transports: &Transports, scheme: &str, name: &str| {
        transports.get(scheme).and_then(|options| options.get(name)).map(Value::text)
    };
    let all = [old, new].into_iter().flatten();
    let names =
        all.flat_map(|(scheme, options)| options.iter().map(move |(name, _)| (scheme, name)));
    // An option that is spelled in two ways is listed once, as the new configuration has it.
    let names: BTreeSet<_> = names
        .map(|(scheme, name)| (scheme, new.get(scheme).map_or(name, |new| new.spelling(name))))
        .collect();
    let differences = names.into_iter().map(|(scheme, name)| Difference {
        key: key::option_path(scheme, name).into(),
        from: value(old, scheme, name),
        to: value(new, scheme, name),
    });
    differences.filter(|difference| difference.from != difference.to).collect()
}
