//! Open invitations, tickets and removals.

use serde::{Deserialize, Serialize};

/// The open invitations of a node, and the tickets and removals that it knows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AdmissionRecords {
    /// The invitations of this node that are neither used, cancelled nor expired, the oldest first.
    pub invitations: Vec<OpenInvitation>,
    /// The tickets that are not revoked, by name: those of listed members, and those in the ledger.
    pub tickets: Vec<KnownTicket>,
    /// The removed nodes and revoked tickets.
    pub removals: Vec<RemovedNode>,
}

/// An invitation without its secret.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct OpenInvitation {
    /// The id under which it is cancelled.
    pub id: String,
    /// When it was made, as in RFC 3339.
    pub made: String,
    /// When it ends.
    pub expires: String,
}

/// A ticket that is not revoked. It may have expired, and then still holds its name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct KnownTicket {
    /// The id of its holder.
    pub node: String,
    /// The name in it, which may be empty.
    pub name: String,
    /// Its latest known end, as in RFC 3339.
    pub expires: String,
    /// The key that has signed the ticket which the holder presents, if that is a listed member.
    pub issuer: Option<String>,
    /// The id of an invitation by which it was issued.
    pub invitation: Option<String>,
}

/// A removed node, or a revoked ticket. Members pass on only the serial.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct RemovedNode {
    /// The serial that is revoked, as text so that no parser rounds it.
    pub serial: String,
    /// The id of the node, if it is known.
    pub node: Option<String>,
    /// Its name; empty if it is not known.
    pub name: String,
    /// When this node has removed it or has learned of that, as in RFC 3339.
    pub at: Option<String>,
}
