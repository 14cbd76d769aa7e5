//! Fills a state directory: for the first node of a cluster, or for one that was invited.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{self as endpoint, Endpoint, Ticket, Tickets};
use rumormill_identity::{PublicKey, SecretKey, Timestamp};
use rumormill_protocol::{CallError, Protocols, TICKETS_PROTOCOL};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AddrUse, NodeId, Timeouts, with_causes};
use tracing::info;

use crate::{
    config::{Preset, Value},
    tickets::{
        Invitation, IssueRefusal, Redeem, StateDir, StateError, TicketRequest, read_file,
        replace_file, replace_key,
    },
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
}

/// Why a state directory was not filled. A further attempt uses the keys that were written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The directory belongs to a node already, and is unchanged.
    #[error(
        "{path} belongs to a node already; start that with `rumormill node`, or choose another --state-dir"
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
    /// The name of the node or the cluster is not allowed. Nothing was written.
    #[error(
        "a node's name has up to 64 bytes, a cluster's 1 to 255, and neither has control characters"
    )]
    Name,
    /// The issuer gives no ticket.
    #[error(transparent)]
    Refused(#[from] IssueRefusal),
    /// The directory cannot be used.
    #[error(transparent)]
    State(#[from] StateError),
    /// No address of the invitation has led to a ticket. The invitation can be tried again.
    #[error("the node that has invited gives no ticket: {reasons}")]
    Unreachable {
        /// What went wrong at each address.
        reasons: Box<str>,
    },
}

impl StateDir {
    /// Makes the first node of a new cluster, which has the issuer's key. Returns the id of the node.
    ///
    /// # Errors
    /// [`SetupError::Exists`], [`SetupError::Name`], [`SetupError::State`].
    pub fn init(&self, cluster: &str, setup: &Setup) -> Result<NodeId, SetupError> {
        setup.check(cluster)?;
        if self.config_file().exists() {
            return Err(SetupError::Exists { path: self.path().into() });
        }
        self.create()?;
        let issuer = key_in(&self.issuer_key_file())?;
        let key = key_in(&self.key_file())?;
        let preset = setup.preset.unwrap_or_default().name();
        let text = setup.config(cluster, preset, setup.name(), issuer.node(), &[]);
        // Last, since this file says that the directory is complete.
        replace_file(&self.config_file(), text.as_bytes())?;
        Ok(key.node())
    }

    /// Makes a node of the cluster that has invited: asks for a ticket, and saves it with a key and a
    /// configuration. Returns the addresses at which the node can join. Must be called inside a tokio runtime.
    ///
    /// If the directory has a node of that cluster already, it keeps its configuration, and an invitation
    /// that fails is no error while its ticket is valid. So a program can call this at each start. A node
    /// that was removed gets a new key.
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
        setup.check(&invitation.cluster)?;
        let known = self.ticket_of(invitation)?;
        let registry = registry.with_credentials(invitation.key().credentials().into());
        // Another machine has chosen them, so none may start a program.
        let is_usable = |addr: &&Addr| registry.check_addr(addr, AddrUse::DialReceived).is_ok();
        let join: Vec<_> = invitation.addresses.iter().filter(is_usable).cloned().collect();
        let name = known.as_ref().map_or(&setup.default_name, |ticket| &ticket.name);
        let setup = Setup { default_name: name.clone(), ..setup.clone() };
        match Box::pin(self.redeem(invitation, &setup, &join, registry)).await {
            Ok(ticket) => replace_file(&self.ticket_file(), &ticket)?,
            Err(error) if known.as_ref().is_some_and(|it| it.not_after > Timestamp::now().0) => {
                info!("this node keeps the ticket that it has: {error}");
            }
            Err(error) => return Err(error),
        }
        if known.is_none() {
            let preset = setup.preset.map_or(&*invitation.preset, |preset| preset.name());
            let text = setup.config(&invitation.cluster, preset, "", invitation.issuer, &join);
            replace_file(&self.config_file(), text.as_bytes())?;
        }
        Ok(join)
    }

    /// Returns the ticket of the node in this directory, if there is one. It has to be of the same issuer.
    fn ticket_of(&self, invitation: &Invitation) -> Result<Option<Ticket>, SetupError> {
        if !self.config_file().exists() {
            return Ok(None);
        }
        match read_file(&self.ticket_file())?.map(|ticket| Ticket::unverified(&ticket)) {
            Some(Ok((ticket, issuer))) if issuer == invitation.issuer => Ok(Some(ticket)),
            _ => Err(SetupError::Exists { path: self.path().into() }),
        }
    }

    async fn redeem(
        &self,
        invitation: &Invitation,
        setup: &Setup,
        addresses: &[Addr],
        registry: Registry,
    ) -> Result<Bytes, SetupError> {
        let at = invitation.expires();
        let now = Timestamp::now();
        if at < now {
            return Err(SetupError::Expired { at, now });
        }
        self.create()?;
        // Saved first: after a crash, only this key gets the ticket of the invitation again.
        let key = key_in(&self.key_file())?;
        let client = Client::connect(invitation, addresses, registry).await?;
        let mut ticket = client.ask(&key, setup).await;
        if matches!(ticket, Err(SetupError::Refused(IssueRefusal::Removed))) {
            let key = SecretKey::generate();
            replace_key(&self.key_file(), &key)?;
            ticket = client.ask(&key, setup).await;
        }
        client.endpoint.close(CLOSE_TIMEOUT).await;
        ticket
    }
}

impl Setup {
    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.default_name)
    }

    fn check(&self, cluster: &str) -> Result<(), SetupError> {
        let fits = self.name().len() <= endpoint::MAX_NAME && (1..=255).contains(&cluster.len());
        let is_text = ![self.name(), cluster].iter().any(|name| name.contains(char::is_control));
        if fits && is_text { Ok(()) } else { Err(SetupError::Name) }
    }

    /// Returns the text of the configuration. It names no files, so the directory can be moved.
    fn config(
        &self,
        cluster: &str,
        preset: &str,
        name: &str,
        issuer: NodeId,
        join: &[Addr],
    ) -> String {
        let text = |text: &str| Value::Text(text.into());
        let list =
            |addrs: &[Addr]| Value::List(addrs.iter().map(|it| text(&it.to_string())).collect());
        let listen = list(&self.listen);
        let advertise = list(&self.advertise);
        let join = list(join);
        let name = if name.is_empty() { String::new() } else { format!("name = {}\n", text(name)) };
        format!(
            "# `rumormill node` reads this file. `rumormill config reference` lists all keys.\n\
             listen = {listen}\nadvertise = {advertise}\njoin = {join}\n\n\
             [node]\ncluster = {}\n{name}preset = {}\n\n[admission]\nissuers = [\"{issuer}\"]\n",
            text(cluster),
            text(preset),
        )
    }
}

/// A connection to the node that has invited, with the throw-away key of the invitation.
struct Client {
    endpoint: Arc<Endpoint>,
    protocols: Protocols,
    inviter: NodeId,
}

impl Client {
    async fn connect(
        invitation: &Invitation,
        addresses: &[Addr],
        registry: Registry,
    ) -> Result<Self, SetupError> {
        let key = invitation.key();
        let tickets = Tickets::by(PublicKey::of(invitation.issuer));
        let config = endpoint::Config {
            ticket: invitation.ticket.clone(),
            timeouts: Timeouts::wan(),
            ..endpoint::Config::new(
                &invitation.cluster,
                endpoint::Admission::Tickets(tickets.into()),
            )
        };
        let (endpoint, _) =
            Endpoint::start(registry.into(), key, config).map_err(|it| failed(&it))?;
        let endpoint = Arc::new(endpoint);
        let mut reasons = Vec::new();
        for addr in addresses {
            match endpoint.connect(addr).await {
                Ok(inviter) => {
                    return Ok(Self { protocols: Protocols::start(&endpoint), endpoint, inviter });
                }
                Err(endpoint::Error::Refused { refusal, .. }) if refusal.why.is_date() => {
                    reasons.push(format!("the invitation has expired there; {}", refusal.clocks()));
                }
                Err(error) if error.is_not_admitted() => {
                    reasons.push(format!("{addr} does not accept it, and may be another node now"));
                }
                Err(error) => reasons.push(with_causes(&error)),
            }
        }
        reasons.extend(
            addresses.is_empty().then(|| "this program can dial none of its addresses".into()),
        );
        Err(SetupError::Unreachable { reasons: reasons.join("; ").into() })
    }

    async fn ask(&self, key: &SecretKey, setup: &Setup) -> Result<Bytes, SetupError> {
        let redeem = Redeem::new(key, self.endpoint.node(), setup.name(), setup.name.is_none());
        let request = TicketRequest::Redeem(redeem).encode();
        match self.protocols.call_bytes(self.inviter, TICKETS_PROTOCOL, request).await {
            Ok(ticket) => {
                self.endpoint.admits(key.node(), &ticket).map(|_| ticket).map_err(|it| failed(&it))
            }
            Err(CallError::Failed(refusal)) => Err(IssueRefusal::decode(&refusal).into()),
            Err(error) => Err(failed(&error)),
        }
    }
}

/// Returns the key in a file, which is created if it does not exist.
fn key_in(path: &Path) -> Result<SecretKey, StateError> {
    if !path.exists() {
        replace_key(path, &SecretKey::generate())?;
    }
    Ok(SecretKey::load(path)?)
}

fn failed(error: &dyn std::error::Error) -> SetupError {
    SetupError::Unreachable { reasons: with_causes(error).into() }
}

const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
