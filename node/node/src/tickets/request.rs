//! The messages of the protocol by which a node asks an issuer for a ticket.

use bytes::Bytes;
use rumormill_endpoint::MAX_NAME;
use rumormill_identity::{PublicKey, Purpose, SIGNATURE_LEN, SecretKey};
use rumormill_transport_api::NodeId;

/// A request for a ticket, which is the reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TicketRequest {
    /// A member asks for a later end of this ticket.
    Renew(Bytes),
    /// The holder of an invitation asks for the first ticket of its own key.
    Redeem(Redeem),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Redeem {
    pub(crate) node: NodeId,
    pub(crate) name: Box<str>,
    /// Whether the issuer may add a number to a name that is taken.
    pub(crate) is_name_default: bool,
    /// Shows that the holder of the invitation has the key of `node`.
    proof: [u8; SIGNATURE_LEN],
}

/// Why an issuer gives no ticket.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum IssueRefusal {
    /// An operator has cancelled the invitation, or the issuer has no record of it, as after a restore.
    #[error(
        "the invitation was cancelled, or the issuer has no record of it; run `rumormill invite` again"
    )]
    Cancelled = 6,
    /// The request cannot be read, or the caller has neither a valid ticket nor an invitation.
    #[error(
        "the issuer does not accept the request; compare the clocks and versions of both machines"
    )]
    Invalid = 0,
    /// The name could be taken for the id of another node.
    #[error("this name looks like the id of a node; choose another one with --name")]
    NameIsId = 7,
    /// Another node has a ticket with this name.
    #[error(
        "another node has this name; choose another one with --name, or remove that node first"
    )]
    NameTaken = 1,
    /// The node does not have the key that has signed the ticket or the invitation.
    #[error("the node does not have the issuer's key")]
    NoIssuer = 2,
    /// The issuer could not note the ticket. The invitation can still be used.
    #[error("the issuer cannot write to its disk; see its log, and try again")]
    NotSaved = 3,
    /// The key of the node was removed from the cluster.
    #[error("the key of this node was removed from the cluster")]
    Removed = 4,
    /// The invitation was used before.
    #[error("the invitation was used before, and works only once; run `rumormill invite` again")]
    Used = 5,
}

rumormill_primitives::readable_debug!(IssueRefusal);

impl TicketRequest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Renew(ticket) => [&[0][..], ticket].concat(),
            Self::Redeem(Redeem { node, name, is_name_default, proof }) => {
                [&[1 + u8::from(*is_name_default)][..], &node.0, proof, name.as_bytes()].concat()
            }
        }
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let (&kind @ 0..=2, rest) = bytes.split_first()? else { return None };
        if kind == 0 {
            return Some(Self::Renew(bytes.slice(1..)));
        }
        let (node, rest) = rest.split_first_chunk()?;
        let (proof, name) = rest.split_first_chunk()?;
        let name = str::from_utf8(name).ok();
        let name =
            name.filter(|name| name.len() <= MAX_NAME && !name.contains(char::is_control))?;
        let node = NodeId(*node);
        let name = name.into();
        let is_name_default = kind == 2;
        Some(Self::Redeem(Redeem { node, name, is_name_default, proof: *proof }))
    }
}

impl Redeem {
    pub(crate) fn new(
        key: &SecretKey,
        invitation: NodeId,
        name: &str,
        is_name_default: bool,
    ) -> Self {
        let proof = key.sign(Purpose::Ticket, &digest(invitation));
        Self { node: key.node(), name: name.into(), is_name_default, proof }
    }

    /// Whether the key has asked for a ticket by this invitation. The invitation's own key gets none.
    pub(crate) fn is_proven(&self, invitation: NodeId) -> bool {
        let key = PublicKey::of(self.node).filter(|_| self.node != invitation);
        key.is_some_and(|key| key.verifies(Purpose::Ticket, &digest(invitation), &self.proof))
    }
}

impl IssueRefusal {
    pub(crate) fn encode(self) -> Bytes {
        vec![self as u8].into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let all = [
            Self::Cancelled,
            Self::NameIsId,
            Self::NameTaken,
            Self::NoIssuer,
            Self::NotSaved,
            Self::Removed,
            Self::Used,
        ];
        all.into_iter().find(|it| bytes.first() == Some(&(*it as u8))).unwrap_or(Self::Invalid)
    }
}

fn digest(invitation: NodeId) -> [u8; 32] {
    blake3::derive_key("rumormill 1 use of an invitation", &invitation.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_proven_only_for_its_key_and_invitation() {
        let (key, invitation) = (SecretKey::generate(), SecretKey::generate().node());
        let request = TicketRequest::Redeem(Redeem::new(&key, invitation, "db", true));
        let bytes = Bytes::from(request.encode());
        assert_eq!(TicketRequest::decode(&bytes), Some(request));
        let is_proven = |bytes: Bytes, invitation| matches!(TicketRequest::decode(&bytes), Some(TicketRequest::Redeem(it)) if it.is_proven(invitation));
        assert!(is_proven(bytes.clone(), invitation));
        assert!(!is_proven(bytes.clone(), SecretKey::generate().node()));
        assert!((0..97).all(|len| !is_proven(bytes.slice(..len), invitation)));
        assert!(!Redeem::new(&key, key.node(), "", false).is_proven(key.node()));
    }
}
