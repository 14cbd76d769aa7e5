//! Which nodes may be members of a cluster, and how a running node keeps to that.

mod admitter;
mod enrollment;

use std::{collections::BTreeSet, path::PathBuf};

use rumormill_config::ProgramValues;
use rumormill_transport_api::NodeId;

pub use self::admitter::{Admitter, Context};
pub use self::{
    admitter::{
        AdmissionRecords, CancelError, InviteError, KnownTicket, OpenInvitation, Removal,
        RemoveError, RemovedNode,
    },
    enrollment::{Setup, SetupError},
};
use crate::tickets::Secret;

/// Which nodes may be members of a cluster. There is no default, and later versions add variants.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Admission {
    /// All nodes that know the name of the cluster. For tests, and networks that no attacker reaches.
    Open,
    /// These nodes and no others.
    Nodes(BTreeSet<NodeId>),
    /// Nodes that have one of these secrets. This node shows that it has the first. There are two while
    /// one replaces the other.
    Secrets(Vec<Secret>),
    /// Nodes that have a ticket.
    Tickets {
        /// The nodes whose keys sign tickets.
        issuers: BTreeSet<NodeId>,
        /// Files with signed lists of revoked tickets.
        revocations: Vec<PathBuf>,
    },
}

impl Admission {
    /// Admits the nodes that have this secret.
    pub fn secret(secret: Secret) -> Self {
        Self::Secrets(vec![secret])
    }

    /// Admits these nodes and no others.
    pub fn nodes(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        Self::Nodes(nodes.into_iter().collect())
    }

    /// Admits nodes with a ticket that one of these issuers has signed.
    pub fn tickets(issuers: impl IntoIterator<Item = NodeId>) -> Self {
        Self::Tickets { issuers: issuers.into_iter().collect(), revocations: Vec::new() }
    }

    /// Sets the keys that express this.
    #[doc(hidden)]
    pub fn write(&self, into: &mut ProgramValues) {
        match self {
            Self::Open => into.set_text("admission", "open"),
            Self::Nodes(nodes) => {
                into.extend("admission.nodes", nodes.iter().map(NodeId::to_string))
            }
            Self::Secrets(secrets) => {
                into.extend("admission.secrets", secrets.iter().map(Secret::reveal))
            }
            Self::Tickets { issuers, revocations } => {
                into.extend("admission.issuers", issuers.iter().map(NodeId::to_string));
                // An empty list would override the lists that a file names.
                if !revocations.is_empty() {
                    let paths = revocations.iter().map(|path| path.display().to_string());
                    into.extend("admission.revocations", paths);
                }
            }
        }
    }
}

impl From<Secret> for Admission {
    fn from(secret: Secret) -> Self {
        Self::secret(secret)
    }
}
