//! Fills a state directory: for the first node of a cluster, or for one that was invited.

mod client;
mod config_file;
mod reset;
mod resident;

use std::{
    fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use rumormill_config as config;
use rumormill_config::{Fault, Loaded, Origin, Preset, Settings};
use rumormill_endpoint::{self as endpoint, Denied, Ticket};
use rumormill_identity::{SecretKey, Timestamp};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, NodeId, with_causes};
use tracing::warn;

use self::{client::Client, config_file::ConfigFile, resident::Resident};
use crate::tickets::{
    Invitation, IssueRefusal, KeyOrigin, StateDir, StateError, StateLock, has_secret, replace_file,
    replace_key,
};

/// What the configuration of a new node says, beside its cluster and admission.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Setup {
    /// The name of the node, of up to 64 bytes. No other node may have it.
    pub name: Option<Box<str>>,
    /// The name if `name` is `None`, such as that of the host. It gets a number if it is taken.
    pub default_name: Box<str>,
    /// The addresses at which the node listens.
    pub listen: Vec<Addr>,
    /// The addresses that it advertises; empty for those at which it listens.
    pub advertise: Vec<Addr>,
    /// The kind of network. The default is that of the node that has invited, or else `Lan`.
    pub preset: Option<Preset>,
    /// Mutual TLS, which an invited node needs already to ask for its ticket. The default is that of the
    /// directory's configuration, or none.
    pub tls: config::Tls,
}

/// Why a state directory was not filled or reset. It is as it was, unless the variant says otherwise.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// No node could start with the addresses of the [`Setup`].
    #[error(transparent)]
    Addresses(config::Error),
    /// The directory belongs to a node already, and is unchanged.
    #[error(
        "{path} belongs to a node already; start that with `rumormill node`, delete it with `rumormill reset`, \
         or choose another --state-dir"
    )]
    Exists {
        /// The directory.
        path: PathBuf,
    },
    /// The invitation has ended.
    #[error(
        "the invitation has expired at {at}, and it is {now} here; run `rumormill invite` again"
    )]
    Expired {
        /// Its end.
        at: Timestamp,
        /// The time on this machine.
        now: Timestamp,
    },
    /// The directory has the first node of the cluster that has invited, and may be a copy.
    #[error(
        "{path} has the first node of this cluster, which needs no invitation; if it is a copy, delete it \
         with `rumormill reset --force`, and try again"
    )]
    FirstNode {
        /// The directory.
        path: PathBuf,
    },
    /// The directory has the issuer's key.
    #[error(
        "{path} is the issuer's key, without which its cluster can neither invite, renew nor remove; \
         keep a copy, and delete it with `rumormill reset --force`"
    )]
    IssuerKey {
        /// The file of the key.
        path: PathBuf,
    },
    /// The node could not listen at an address of the [`Setup`]. The invitation was not used.
    #[error(
        "the invitation was not used; choose another --listen, since the node cannot listen at {}",
        .addr.redacted()
    )]
    Listen {
        /// The address.
        addr: Addr,
        /// The cause.
        source: Box<endpoint::Error>,
    },
    /// The name of the node or the cluster is not allowed. Nothing was written.
    #[error(
        "a node's name has up to 64 bytes, a cluster's 1 to 255, and neither has control characters"
    )]
    Name,
    /// The issuer gives no ticket.
    #[error(transparent)]
    Refused(#[from] IssueRefusal),
    /// A node runs from the directory.
    #[error(
        "a node runs from {path}; stop it first, as `rumormill leave` does, or choose another --state-dir"
    )]
    Running {
        /// The directory.
        path: PathBuf,
    },
    /// A name or the path of the directory is a secret or an invitation.
    #[error(
        "a secret or an invitation is no name; give a secret to `rumormill node` in RUMORMILL_SECRET, and \
         an invitation with --join"
    )]
    Secret,
    /// The directory cannot be used. A further attempt uses the keys that were written.
    #[error(transparent)]
    State(#[from] StateError),
    /// No address of the invitation has led to a ticket. The invitation can be tried again. If a request
    /// has got no reply, the directory keeps the key for which it was made.
    #[error("the node that has invited gives no ticket: {reasons}")]
    Unreachable {
        /// What went wrong at each address.
        reasons: Box<str>,
    },
    /// The node needs a new ticket, and has used this invitation before.
    #[error(
        "this node cannot start: {why}, and it has used this invitation before; run `rumormill invite` \
         again, and give the node the new one"
    )]
    UsedHere {
        /// What is wrong with its ticket.
        why: Denied,
    },
}

rumormill_primitives::readable_debug!(SetupError);

/// The key for which a ticket was issued, and the ticket.
struct Issued {
    key: SecretKey,
    ticket: Bytes,
}

impl StateDir {
    /// Makes the first node of a new cluster, which has the issuer's key. Returns the id of the node.
    ///
    /// # Errors
    /// [`SetupError::Addresses`], [`SetupError::Exists`], [`SetupError::Name`], [`SetupError::Secret`],
    /// [`SetupError::State`].
    pub fn init(&self, cluster: &str, setup: &Setup) -> Result<NodeId, SetupError> {
        setup.check(self, cluster)?;
        if self.config_file().exists() {
            return Err(SetupError::Exists { path: self.path().into() });
        }
        if let Ok(registry) = Registry::linked() {
            // The node may start with other transports than those that are linked.
            setup.check_addresses(&registry, |fault| !matches!(fault, Fault::Transport { .. }))?;
        }
        self.create()?;
        let issuer = key_in(&self.issuer_key_file())?;
        self.keep_key(&SecretKey::generate())?;
        let key = key_in(&self.key_file())?;
        let preset = setup.preset.unwrap_or_default().name();
        let config = ConfigFile::new(setup, cluster, preset, setup.name(), &[issuer.node()], &[]);
        // Last, since this file says that the directory is complete.
        replace_file(&self.config_file(), config.0.as_bytes())?;
        Ok(key.node())
    }

    /// Makes a node of the cluster that has invited: asks for a ticket, and saves it with a key and a
    /// configuration. Returns the addresses to join that it has saved there. Must be called inside a tokio
    /// runtime.
    ///
    /// A program can call this at each start: an invitation that the directory has used has no effect, and
    /// another one that fails is no error while the ticket is valid. No address is returned in both cases.
    ///
    /// A new invitation replaces a ticket that is lost or has expired. The node keeps its configuration, but
    /// for the addresses that `setup` has. It keeps its key, too, unless it was removed, `setup` has another
    /// name, or the directory is a copy. Under another host name, as in a new container, it keeps its key only
    /// if [`Setup::name`](field@Setup::name) is its name.
    ///
    /// # Errors
    /// [`SetupError`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the same invitation works again with this directory.
    pub async fn join(
        &self,
        invitation: &Invitation,
        setup: &Setup,
        registry: Registry,
    ) -> Result<Vec<Addr>, SetupError> {
        setup.check(self, &invitation.cluster)?;
        let resident = Resident::read(self, invitation)?;
        let is_used_here = resident.config.is_some() && resident.has_used(invitation);
        if is_used_here && resident.is_member() {
            return Ok(Vec::new());
        }
        let default_name = resident.own_name().unwrap_or_else(|| setup.default_name.clone());
        let setup = Setup { default_name, ..setup.clone() };
        setup.with_listen_of(&resident).check_addresses(&registry, |_| true)?;
        let mut client = Client::new(invitation, registry, &self.tls_for(&setup))?;
        let issued = Box::pin(self.redeem(&mut client, invitation, &setup, &resident)).await;
        match (issued, &resident.ticket) {
            (Ok(issued), _) => Ok(self.save(issued, invitation, &setup, &resident, client)?),
            (Err(error), _) if resident.survives(&error, &setup) => {
                warn!(
                    "this node keeps the ticket that it has, and needs no other unless it was removed; the \
                     invitation gives none: {}",
                    with_causes(&error)
                );
                Ok(Vec::new())
            }
            (Err(error @ (SetupError::Listen { .. } | SetupError::State(_))), _) => Err(error),
            (Err(_), Err(why)) if is_used_here => Err(SetupError::UsedHere { why: *why }),
            (Err(error), _) => Err(error),
        }
    }

    fn tls_for(&self, setup: &Setup) -> config::Tls {
        if setup.tls.cert.is_some() {
            return setup.tls.clone();
        }
        config::Tls::of(&config::Sources { file: Some(self.config_file()), ..Default::default() })
    }

    /// Refuses an invitation that could change the files of a running node.
    #[doc(hidden)] // For the program, which would start a second node from the directory.
    pub fn check_not_running(&self, invitation: &Invitation) -> Result<(), SetupError> {
        let is_open = Timestamp::now() <= invitation.expires();
        let is_running = StateLock::exclusive(self).is_none();
        if is_open && is_running && !Resident::read(self, invitation)?.has_used(invitation) {
            return Err(SetupError::Running { path: self.path().into() });
        }
        Ok(())
    }

    /// Gets a ticket. If the issuer has certainly noted none, deletes what was written for the attempt.
    async fn redeem(
        &self,
        client: &mut Client<'_>,
        invitation: &Invitation,
        setup: &Setup,
        resident: &Resident,
    ) -> Result<Issued, SetupError> {
        let at = invitation.expires();
        let now = Timestamp::now();
        if at < now {
            return Err(SetupError::Expired { at, now });
        }
        client.try_listening(&setup.listen).await?;
        let files = [self.new_key_file(), self.version_file()];
        let paths = files.iter().map(PathBuf::as_path).chain(self.path().ancestors());
        let missing: Vec<_> = paths.filter(|path| matches!(path.try_exists(), Ok(false))).collect();
        let issued = self.ask(client, setup, resident.own_key(invitation, setup)).await;
        if issued.is_err() && !client.is_uncertain {
            for path in missing {
                fs::remove_file(path).or_else(|_| fs::remove_dir(path)).unwrap_or_default();
            }
        }
        issued
    }

    /// Asks for a ticket: for the key of an attempt that was cut short, for `own_key`, or else for a new key.
    async fn ask(
        &self,
        client: &mut Client<'_>,
        setup: &Setup,
        own_key: Option<&SecretKey>,
    ) -> Result<Issued, SetupError> {
        self.create()?;
        if let Some(key) = SecretKey::load(self.new_key_file()).ok().or_else(|| own_key.cloned()) {
            match client.ask(&key, setup).await {
                Err(SetupError::Refused(IssueRefusal::Removed)) => (),
                ticket => return Ok(Issued { key, ticket: ticket? }),
            }
        }
        let key = SecretKey::generate();
        // Saved first: after a crash, only this key gets the ticket of the invitation again.
        replace_key(&self.new_key_file(), &key)?;
        let ticket = client.ask(&key, setup).await?;
        Ok(Issued { key, ticket })
    }

    /// Saves a ticket with its key and the configuration. Returns the addresses that it has saved.
    fn save(
        &self,
        Issued { key, ticket: signed }: Issued,
        invitation: &Invitation,
        setup: &Setup,
        resident: &Resident,
        Client { addresses: mut join, .. }: Client<'_>,
    ) -> Result<Vec<Addr>, StateError> {
        let (ticket, issuer) =
            Ticket::unverified(&signed).expect("invariant: the client has verified the ticket");
        // Version 0.3 has not noted which invitation it has used, and the issuer repeats its reply.
        let is_repeated = resident.ticket.as_ref().is_ok_and(|(old, by)| {
            (old.node, *by) == (ticket.node, issuer) && old.not_after >= ticket.not_after
        });
        if is_repeated && resident.is_member() && resident.origin == KeyOrigin::Unknown {
            join.clear();
        } else {
            if resident.key.as_ref().map(SecretKey::node) != Some(key.node()) {
                self.save_key(&key)?;
                resident.key.iter().for_each(|former| self.warn_of_new_key(former.node()));
            }
            // It is that of the former ticket.
            fs::remove_file(self.lifetime_file()).unwrap_or_default();
            replace_file(&self.ticket_file(), &signed)?;
            let config = setup.config_after(invitation, resident, &join);
            if Some(&config) != resident.config.as_ref() {
                replace_file(&self.config_file(), config.0.as_bytes())?;
            }
        }
        // First, since no further attempt would delete it once the use is noted.
        fs::remove_file(self.new_key_file()).unwrap_or_default();
        resident.note_use(self, invitation, &ticket.name)?;
        Ok(join)
    }

    fn warn_of_new_key(&self, former: NodeId) {
        warn!(
            %former,
            "this node has a new key, since it was removed or renamed, or may be a clone; the former key \
             keeps its name until it is removed, so remove it only if no other machine has it"
        );
        let file = self.issuer_key_file();
        if file.exists() {
            warn!(
                "this node still has {}; delete that unless it is to be an issuer",
                file.display()
            );
        }
    }

    /// The file of a key for which a ticket was requested. The key of the node stays until that has come.
    fn new_key_file(&self) -> PathBuf {
        self.path().join("node.key.new")
    }

    fn used_invitations_file(&self) -> PathBuf {
        self.path().join("node.invitations")
    }
}

impl Setup {
    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.default_name)
    }

    fn check(&self, dir: &StateDir, cluster: &str) -> Result<(), SetupError> {
        if [self.name(), cluster, &dir.path().to_string_lossy()].into_iter().any(has_secret) {
            return Err(SetupError::Secret);
        }
        let fits = self.name().len() <= endpoint::MAX_NAME && (1..=255).contains(&cluster.len());
        let is_text = ![self.name(), cluster].iter().any(|name| name.contains(char::is_control));
        if fits && is_text { Ok(()) } else { Err(SetupError::Name) }
    }

    /// Checks the addresses as the start of a node does, and returns the problems that `counts` selects.
    fn check_addresses(
        &self,
        registry: &Registry,
        counts: fn(&Fault) -> bool,
    ) -> Result<(), SetupError> {
        let mut settings = Settings::open("setup", Preset::Lan);
        settings.listen.clone_from(&self.listen);
        settings.advertise.clone_from(&self.advertise);
        let Err(mut error) = Loaded::of(settings, registry) else { return Ok(()) };
        error.problems.retain(|problem| counts(&problem.fault));
        error.problems.iter_mut().for_each(|problem| problem.origin = Origin::Default);
        if error.problems.is_empty() { Ok(()) } else { Err(SetupError::Addresses(error)) }
    }

    /// Returns the setup with the listeners of the saved configuration, if it only advertises.
    fn with_listen_of(&self, resident: &Resident) -> Self {
        let mut setup = self.clone();
        if setup.listen.is_empty() && !setup.advertise.is_empty() {
            let saved = resident.config.iter().flat_map(|config| config.texts("listen"));
            setup.listen = saved.filter_map(|addr| addr.parse().ok()).collect();
        }
        setup
    }

    /// Returns the configuration of the node once it has used an invitation.
    fn config_after(
        &self,
        invitation: &Invitation,
        resident: &Resident,
        join: &[Addr],
    ) -> ConfigFile {
        if let Some(saved) = &resident.config {
            return saved.updated(self, join);
        }
        let preset = self.preset.map_or(&*invitation.preset, |preset| preset.name());
        let issuers: Vec<_> = invitation.issuers().collect();
        ConfigFile::new(self, &invitation.cluster, preset, "", &issuers, join)
    }
}

/// Returns the key in a file, which is created if it does not exist.
fn key_in(path: &Path) -> Result<SecretKey, StateError> {
    if !path.exists() {
        replace_key(path, &SecretKey::generate())?;
    }
    Ok(SecretKey::load(path)?)
}
