//! The identity of this side, where a transport proves it.

use std::path::PathBuf;

#[cfg(feature = "identity")]
use rumormill_identity::tls::{LiveCredentials, MutualTls};
use rumormill_identity::{PkiFiles, SecretKey};
use rumormill_registry::{Error as RegistryError, Registry};
use rumormill_transport_api::{self as api, Addr, Credentials};

use crate::{Result, error::CommandError, output};

/// The identity of this program, for transports that authenticate peers.
#[derive(Debug, PartialEq, clap::Args)]
#[command(next_help_heading = "Identity, for transports that authenticate peers")]
pub(crate) struct Identity {
    /// The private key with which this command identifies itself, from `keygen` [default: a new key for this run]
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// A PEM file of CA certificates. With this option, both sides authenticate with certificates instead of node ids
    #[arg(long, value_name = "FILE", requires_all = ["cert", "key"])]
    ca: Option<PathBuf>,
    /// With --ca: the certificate of this program, followed by any intermediate certificates
    #[arg(long, value_name = "FILE", requires_all = ["ca", "key"])]
    cert: Option<PathBuf>,
    /// With --ca: the private key for --cert, in a file that only its owner can read
    #[arg(long, value_name = "FILE", requires_all = ["ca", "cert"])]
    key: Option<PathBuf>,
}

/// When to print the node id of this side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PrintNodeId {
    Always,
    /// If the key was generated for this run.
    IfGenerated,
}

/// Why the options for the identity cannot be used.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// Certificates of authorities were named for a transport that checks none.
    #[error(
        "--ca has no effect at {addr}, whose transport checks no certificates; remove --ca, --cert and --key, or \
         choose a transport that `rumormill transports` lists as secure"
    )]
    NothingProven { addr: Addr },
    /// The files of an authority could be read, but the transport refused them.
    #[error("{files} {problem}")]
    Pki { files: String, problem: Box<str> },
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(self, Self::NothingProven { .. })
    }
}

impl Identity {
    /// Returns the transports, with credentials if one of `addrs` needs them.
    pub(crate) fn registry(&self, addrs: &[Addr], print: PrintNodeId) -> Result<Registry> {
        self.add_credentials(Registry::linked()?, addrs, print)
    }

    /// Adds credentials to transports that are not built yet, if one of `addrs` needs them.
    pub(crate) fn add_credentials(
        &self,
        registry: Registry,
        addrs: &[Addr],
        print: PrintNodeId,
    ) -> Result<Registry> {
        let key = self.load_or_generate()?;
        let is_secure = |factory: &&api::Factory| {
            factory.caps.secure && addrs.iter().any(|addr| addr.scheme() == factory.scheme)
        };
        let secure: Vec<_> = registry.factories().filter(is_secure).map(|f| f.scheme).collect();
        if secure.is_empty() {
            // A listener can prove its id even if its transport does not prove that of a dialer.
            let registry = registry.with_credentials(key.credentials().into());
            return self.without_proof(registry, addrs);
        }
        let files = self.files();
        let credentials = match &files {
            None => self.node_credentials(&key, print),
            #[cfg(feature = "identity")]
            Some(files) => follow_files(&registry, files, &key)?,
            #[cfg(not(feature = "identity"))]
            Some(_) => return self.without_proof(registry, addrs),
        };
        let registry = registry.with_credentials(credentials.into());
        // Built now, while nothing but the credentials can be at fault.
        let build = |scheme: &&str| registry.transport(scheme).map(drop);
        secure.iter().try_for_each(build).map_err(|error| name_files(error, files.as_ref()))?;
        Ok(registry)
    }

    /// With --ca, makes the transports use the mutual TLS of nodes, and accept the names that match `pattern`.
    #[cfg(feature = "identity")]
    pub(crate) fn add_mutual_tls(&self, registry: &Registry, pattern: &str) -> Result<()> {
        let Some(files) = self.files() else { return Ok(()) };
        let mutual = MutualTls::from_files(&files, &[pattern.into()], false)
            .map_err(|error| name_files(error.into(), Some(&files)))?;
        Ok(registry.configure_secure(|context| context.extensions.insert(mutual.clone()))?)
    }

    /// Returns the transports and the key of a node, which proves its identity above any transport.
    #[cfg(feature = "endpoint")]
    pub(crate) fn node(&self) -> Result<(Registry, SecretKey)> {
        let key = self.load_or_generate()?;
        let credentials = self.node_credentials(&key, PrintNodeId::Always);
        Ok((Registry::linked()?.with_credentials(credentials.into()), key))
    }

    /// Returns the key of `--identity`, if there is one: it is proven above the transport.
    #[cfg(feature = "broker")]
    pub(crate) fn named_key(&self) -> Result<Option<SecretKey>> {
        Ok(self.identity.as_deref().map(SecretKey::load).transpose()?)
    }

    fn files(&self) -> Option<PkiFiles> {
        let ca = self.ca.clone()?;
        let cert = self.cert.clone()?;
        let key = self.key.clone()?;
        Some(PkiFiles { ca, cert, key })
    }

    fn load_or_generate(&self) -> Result<SecretKey> {
        match &self.identity {
            None => Ok(SecretKey::generate()),
            Some(path) => Ok(SecretKey::load(path)?),
        }
    }

    fn node_credentials(&self, key: &SecretKey, print: PrintNodeId) -> Credentials {
        let node = key.node();
        match (&self.identity, print) {
            (None, _) => output::note(format_args!(
                "node {node} (a fresh key, for this run only; `rumormill keygen` makes one to keep)"
            )),
            (Some(_), PrintNodeId::Always) => output::note(format_args!("node {node}")),
            (Some(_), PrintNodeId::IfGenerated) => (),
        }
        key.credentials()
    }

    /// Returns the transports without credentials. With `--ca` that is an error, since no transport
    /// of `addrs` would check the peer. A key that is not needed does no harm.
    fn without_proof(&self, registry: Registry, addrs: &[Addr]) -> Result<Registry> {
        let are_known = addrs.iter().all(|addr| registry.contains(addr.scheme()));
        match (&self.ca, addrs) {
            (Some(_), [addr, ..]) if are_known => {
                Err(Error::NothingProven { addr: addr.clone() }.into())
            }
            _ => Ok(registry),
        }
    }
}

/// Makes the transports that encrypt use the current contents of the files. Returns the first ones.
#[cfg(feature = "identity")]
fn follow_files(registry: &Registry, files: &PkiFiles, key: &SecretKey) -> Result<Credentials> {
    let first = files.load(key)?;
    let live = LiveCredentials::from_files(files, key)
        .map_err(|error| name_files(error.into(), Some(files)))?;
    registry.configure_secure(|context| live.add_to(context))?;
    Ok(first)
}

/// Adds the names of the files to a transport's error about their content.
fn name_files(error: RegistryError, files: Option<&PkiFiles>) -> crate::Error {
    match (error, files) {
        (RegistryError::Transport(api::Error::Option { key: option, problem }), Some(files)) => {
            let ca = files.ca.display();
            let cert = files.cert.display();
            let key = files.key.display();
            let files = match &*option {
                "ca" => format!("--ca {ca}"),
                "key" => format!("--key {key}"),
                _ => format!("--cert {cert}, with --key {key},"),
            };
            Error::Pki { files, problem }.into()
        }
        (error, _) => error.into(),
    }
}
