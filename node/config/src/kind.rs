//! The kinds of configurations, of nodes and of brokers, and the steps by which both are read.

use std::collections::BTreeMap;

#[cfg(feature = "broker")]
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::Options;

#[cfg(feature = "broker")]
use super::hosted::{BrokerKeys, HostedDraft};
use super::{
    checks::{Checks, Trials},
    files::FileLoader,
    key::Key,
    merge::Merger,
    origin::KeyLocations,
    problem::{Error, Problem},
    service::{Admin, AdminTokens},
    sources::{Completeness, Entries},
    topic,
};
#[cfg(feature = "broker")]
use crate::live_certificates::LiveCertificates;

/// The draft of a kind of configuration.
pub(super) trait ConfigKind: Sized + 'static {
    type Settings;
    /// The contents of the files that only this kind names.
    type Files;
    /// The other kind.
    #[cfg(feature = "broker")]
    type Other: ConfigKind;
    /// The command of the program that takes such a configuration.
    #[cfg(feature = "broker")]
    const COMMAND: &'static str;
    #[cfg(feature = "broker")]
    const BROKER_KEYS: BrokerKeys;
    /// All keys except for those of topics, by section.
    const SECTIONS: &'static [&'static [Key<Self>]];

    fn admin(&self) -> &Admin;
    /// The options of transports, by scheme.
    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options>;
    /// The topics, in the order in which they were written.
    fn topics(&mut self) -> &mut Vec<topic::Draft>;
    #[cfg(feature = "broker")]
    fn hosted(&self) -> &HostedDraft;
    /// Runs all checks, once the sources are merged.
    fn check(checks: &mut Checks<'_, Self>);
    /// Returns the settings, and reads the files that only this kind names.
    fn read_files(self, loader: &mut FileLoader<'_>) -> (Self::Settings, Self::Files);
    /// Returns the key by which the broker proves its node id above the transports.
    #[cfg(feature = "broker")]
    fn broker_key(files: &Self::Files) -> SecretKey;
}

/// What a checked configuration of either kind has, besides its settings and the files of its kind.
#[derive(Debug)]
pub struct Checked {
    /// The tokens of the admin API.
    pub tokens: AdminTokens,
    /// The certificates of the broker.
    #[cfg(feature = "broker")]
    pub certificates: Option<LiveCertificates>,
    pub(super) warnings: Vec<Problem>,
    pub(super) locations: KeyLocations,
}

/// Merges the entries into `defaults`, checks the result, and reads the files that it names.
///
/// # Errors
/// [`Error`] with all problems.
pub(super) fn read<K: ConfigKind>(
    defaults: K,
    entries: Entries,
    registry: &Registry,
) -> Result<(K::Settings, K::Files, Checked), Error> {
    let Entries { list, completeness, mut diagnostics } = entries;
    let mut merger = Merger::new(defaults, &mut diagnostics);
    merger.merge_all(list);
    let Merger { draft, locations, invalid_keys, .. } = merger;
    // Without the file, the checks would miss keys that are set there.
    if completeness == Completeness::Partial {
        diagnostics = diagnostics.finish()?;
    }

    let trials = Trials::default();
    let mut checks = Checks { draft, locations, invalid_keys, diagnostics, registry, trials };
    K::check(&mut checks);
    let Checks { draft, locations, invalid_keys, mut diagnostics, .. } = checks;

    let mut loader = FileLoader {
        locations: &locations,
        invalid_keys: &invalid_keys,
        diagnostics: &mut diagnostics,
    };
    let admin = draft.admin().clone();
    #[cfg(feature = "broker")]
    let certificates = draft.hosted().certificates.clone();
    let (settings, files) = draft.read_files(&mut loader);
    let checked = Checked {
        tokens: loader.admin_tokens(&admin),
        #[cfg(feature = "broker")]
        certificates: loader.certificates(
            K::BROKER_KEYS.certificates,
            &certificates,
            &K::broker_key(&files),
        ),
        warnings: diagnostics.finish()?.into_warnings(),
        locations,
    };
    Ok((settings, files, checked))
}
