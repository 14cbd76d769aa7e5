//! The settings of mutual TLS between nodes.

use std::path::PathBuf;

use rumormill_registry::Registry;

use super::{
    MutualTls, Preset, Sources,
    certificates::{CertificateKeys, Certificates},
    draft::Draft,
    merge::Merger,
};

/// Mutual TLS between nodes, with the certificates of an authority. It needs all three files, and is off by default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tls {
    /// The file of the authorities that certify peers.
    pub ca: Option<PathBuf>,
    /// The file of the node's certificate, followed by those between it and an authority.
    pub cert: Option<PathBuf>,
    /// The file of that certificate's secret key.
    pub key: Option<PathBuf>,
    /// The DNS names and URIs of which a peer needs one; empty, the default, for the first name of `cert`.
    pub names: Vec<Box<str>>,
    /// Whether the node refuses all transports without mutual TLS. The default is false.
    pub required: bool,
}

impl Tls {
    pub(super) const KEYS: CertificateKeys = ["tls.ca", "tls.cert", "tls.key"];

    /// Returns what the sources set, even if they are no complete configuration.
    #[doc(hidden)] // For a node that has no ticket yet.
    pub fn of(sources: &Sources) -> Self {
        let mut entries = sources.entries::<Draft>();
        let mut merger = Merger::new(Draft::new(Preset::default()), &mut entries.diagnostics);
        merger.merge_all(entries.list);
        merger.draft.tls.clone()
    }

    /// Makes the transports with TLS use the files, if they are set.
    #[doc(hidden)]
    pub fn configure(&self, registry: &Registry) -> rumormill_registry::Result<()> {
        self.configure_for(registry, false)
    }

    /// Does the same for a node. If that `listens`, a renewed certificate has to serve for that, too.
    pub(super) fn configure_for(
        &self,
        registry: &Registry,
        listens: bool,
    ) -> rumormill_registry::Result<()> {
        let Some(files) = self.certificates().files() else { return Ok(()) };
        let mutual = MutualTls::from_files(&files, &self.names, listens)?;
        for scheme in registry.schemes() {
            let mut context = registry.context(scheme)?;
            context.extensions.insert(mutual.clone());
            registry.configure(scheme, context)?;
        }
        Ok(())
    }

    pub(super) fn certificates(&self) -> Certificates {
        Certificates { ca: self.ca.clone(), cert: self.cert.clone(), key: self.key.clone() }
    }
}
