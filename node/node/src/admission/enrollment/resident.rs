//! The node that a state directory holds when an invitation is used, and whether it keeps its key.
//!
//! A machine that has lost its ticket should stay the same node, and a clone of a machine must not. Both
//! come with a key and a new invitation, so the [`KeyOrigin`] and the name tell them apart.

use encoding_rs::UTF_8;
use rumormill_endpoint::{Admission, Denied, Ticket, Tickets, seal::Cluster};
use rumormill_identity::{self as identity, PublicKey, SecretKey, Timestamp};
use rumormill_transport_api::NodeId;
use tracing::warn;

use super::{Setup, SetupError, config_file::ConfigFile};
use crate::tickets::{
    Invitation, IssueRefusal, KeyOrigin, StateDir, StateError, read_file, replace_file,
    ticket_from_text,
};

/// What a state directory holds. Any of it may be missing.
pub(super) struct Resident {
    pub(super) config: Option<ConfigFile>,
    pub(super) key: Option<SecretKey>,
    pub(super) origin: KeyOrigin,
    /// The ticket of the key with its issuer, or why there is none that is valid now.
    pub(super) ticket: Result<(Ticket, NodeId), Denied>,
    /// The name in the last ticket.
    name: Option<Box<str>>,
    /// The lines of the file of used invitations, the oldest first. Each has an id and a name.
    used: Vec<String>,
}

impl Resident {
    /// Reads a directory, which has to be empty or of the cluster that has invited.
    pub(super) fn read(dir: &StateDir, invitation: &Invitation) -> Result<Self, SetupError> {
        let config = read_file(&dir.config_file())?.map(|bytes| ConfigFile::read(&bytes));
        let signed = read_file(&dir.ticket_file())?.map(binary);
        let claimed = signed.as_deref().and_then(|signed| Ticket::unverified(signed).ok());
        if let Some(config) = &config {
            check_cluster(dir, config, claimed.as_ref().map(|(_, issuer)| *issuer), invitation)?;
        }
        let key = read_key(dir)?;
        let used = read_file(&dir.used_invitations_file())?.unwrap_or_default();
        let used: Vec<String> = String::from_utf8_lossy(&used).lines().map(Into::into).collect();
        let noted = || Some(used.last()?.split_once(' ')?.1.into());
        let name = claimed.map(|(ticket, _)| ticket.name).or_else(noted);
        Ok(Self {
            config,
            ticket: verify(dir, &signed.unwrap_or_default(), key.as_ref(), &invitation.cluster),
            key,
            origin: dir.key_origin(),
            name: name.filter(|name| !name.is_empty()),
            used,
        })
    }

    /// Whether the node can start as it is.
    pub(super) fn is_member(&self) -> bool {
        self.config.is_some() && self.ticket.is_ok()
    }

    pub(super) fn has_used(&self, invitation: &Invitation) -> bool {
        let id = invitation.key().node().to_string();
        self.used.iter().any(|line| line.starts_with(&id))
    }

    /// Notes that the directory has got a ticket with this name for an invitation.
    pub(super) fn note_use(
        &self,
        dir: &StateDir,
        invitation: &Invitation,
        name: &str,
    ) -> Result<(), StateError> {
        let earlier = self.used.iter().skip(self.used.len().saturating_sub(MAX_USED - 1));
        let line = format!("{} {}", invitation.key().node(), name.replace(char::is_control, " "));
        let text: String = earlier.chain([&line]).flat_map(|line| [line, "\n"]).collect();
        replace_file(&dir.used_invitations_file(), text.as_bytes())
    }

    /// Returns the name that the node has had, unless it is that of a clone's original.
    pub(super) fn own_name(&self) -> Option<Box<str>> {
        self.name.clone().filter(|_| matches!(self.origin, KeyOrigin::Here | KeyOrigin::Unknown))
    }

    /// Returns the key, unless the directory may be a clone.
    pub(super) fn own_key(&self, invitation: &Invitation, setup: &Setup) -> Option<&SecretKey> {
        let needs_none = self.ticket.as_ref().is_ok_and(|(_, issuer)| *issuer == invitation.issuer);
        let is_own = match self.origin {
            // No other key gets a ticket for it.
            _ if self.has_used(invitation) => true,
            KeyOrigin::Elsewhere => false,
            KeyOrigin::Here => true,
            KeyOrigin::OtherHost => self.is_named_by(setup),
            // An invitation for a directory that needs none is meant for a further node.
            KeyOrigin::Unknown => !needs_none || setup.name.is_some(),
        };
        self.key.as_ref().filter(|_| is_own && !self.is_renamed(setup))
    }

    /// Whether the node may start as it is, although the invitation has failed. A clone may not.
    pub(super) fn survives(&self, error: &SetupError, setup: &Setup) -> bool {
        // Version 0.3 has not noted which invitation it has used.
        let may_be_own =
            matches!(error, SetupError::Expired { .. } | SetupError::Refused(IssueRefusal::Used));
        let is_clone = match self.origin {
            KeyOrigin::Elsewhere => true,
            KeyOrigin::Here => self.is_renamed(setup),
            KeyOrigin::OtherHost => !self.is_named_by(setup),
            KeyOrigin::Unknown => self.is_renamed(setup) && !may_be_own,
        };
        self.is_member() && !is_clone
    }

    fn is_named_by(&self, setup: &Setup) -> bool {
        setup.name.is_some() && setup.name == self.name
    }

    fn is_renamed(&self, setup: &Setup) -> bool {
        setup.name.is_some() && self.name.is_some() && setup.name != self.name
    }
}

/// Refuses the node of another cluster, and a first node. `signer` is the issuer of the node's ticket.
fn check_cluster(
    dir: &StateDir,
    config: &ConfigFile,
    signer: Option<NodeId>,
    invitation: &Invitation,
) -> Result<(), SetupError> {
    let path = dir.path().into();
    let issuer = invitation.issuer;
    let is_open = Timestamp::now() <= invitation.expires();
    // That node issues its own ticket, and a copy of it would become an issuer unnoticed.
    let is_first = !dir.ticket_file().exists() && dir.issuer_key_file().exists();
    if config.texts("node.cluster").iter().any(|name| *name != *invitation.cluster) {
        return Err(SetupError::Exists { path });
    }
    if signer != Some(issuer) && !config.texts("admission.issuers").contains(&issuer.to_string()) {
        if is_open && !is_first {
            warn!(
                "the invitation is from an unknown issuer; if that has replaced the key of this cluster, \
                 put \"{issuer}\" into admission.issuers in {}, and try again",
                dir.config_file().display()
            );
        }
        return Err(SetupError::Exists { path });
    }
    if !is_first {
        Ok(())
    } else if is_open && dir.key_origin() != KeyOrigin::Here {
        Err(SetupError::FirstNode { path })
    } else {
        Err(SetupError::Exists { path })
    }
}

/// Returns the key of the node, unless it is lost or damaged.
fn read_key(dir: &StateDir) -> Result<Option<SecretKey>, StateError> {
    if read_file(&dir.key_file())?.is_none_or(|bytes| bytes.is_empty()) {
        return Ok(None);
    }
    match SecretKey::load(dir.key_file()) {
        Err(identity::Error::Malformed { .. }) => Ok(None),
        key => Ok(Some(key?)),
    }
}

/// Returns the ticket in a file, which may have it as text.
fn binary(bytes: Vec<u8>) -> Vec<u8> {
    let of_text = ticket_from_text(&UTF_8.decode(&bytes).0);
    of_text.map_or(bytes, Into::into)
}

/// Checks a ticket as members do that accept its issuer. The end does not count if the directory has the key of
/// that issuer, since the node then renews the ticket at its start.
fn verify(
    dir: &StateDir,
    signed: &[u8],
    key: Option<&SecretKey>,
    cluster: &str,
) -> Result<(Ticket, NodeId), Denied> {
    let key = key.filter(|_| !signed.is_empty()).ok_or(Denied::NoTicket)?;
    let (ticket, issuer) = Ticket::unverified(signed)?;
    let admission = Admission::Tickets(Tickets::by(PublicKey::of(issuer)).into());
    let is_issuer = SecretKey::load(dir.issuer_key_file()).is_ok_and(|key| key.node() == issuer);
    let now = if is_issuer { 0 } else { Timestamp::now().0 };
    admission.admit(&Cluster::named(cluster), key.node(), signed, now)?;
    Ok((ticket, issuer))
}

/// The invitations that a directory remembers. An older one is tried again, and fails.
const MAX_USED: usize = 16;
