//! Which nodes may be members: all, those of a list, or those with a ticket.

pub(crate) mod refusal;
pub(crate) mod refusal_log;
pub(crate) mod secret;
#[doc(hidden)]
pub mod text;
pub(crate) mod turns;
pub(crate) mod verified;

use std::{collections::BTreeSet, sync::Arc};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_identity::{PublicKey, Purpose, SIGNATURE_LEN, SecretKey};
use rumormill_transport_api::NodeId;

use crate::{
    frame::{Malformed, VERSION, array},
    handshake_message::MAX_TICKET,
    seal::Cluster,
};

/// Which nodes may be members. It is checked before a peer is added to any table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Admission {
    /// Every node that knows the cluster's name. For tests, and for networks that no attacker
    /// reaches.
    Open,
    /// Only these nodes.
    Nodes(Arc<BTreeSet<NodeId>>),
    /// Every node with a valid ticket.
    Tickets(Arc<Tickets>),
}

/// The keys that issue tickets, and the tickets that are revoked.
#[derive(Clone, Debug)]
pub struct Tickets {
    /// The public keys of the cluster. There are several while a new key replaces an old one.
    pub(crate) issuers: Vec<PublicKey>,
    revoked: Vec<Revocations>,
}

/// The permission for a node to be a member, signed with a key of the cluster.
// Complete: its signed form fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The node.
    pub node: NodeId,
    /// The readable name of the node, at most 64 bytes. It belongs to the holder of the ticket.
    pub name: Box<str>,
    /// The end of its validity, in seconds since 1970 (Unix time).
    pub not_after: u64,
    /// The number by which the ticket can be revoked.
    pub serial: u64,
}

/// The revoked tickets of one key of the cluster, signed with that key.
// Complete: its signed form fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocations {
    /// The key that has issued the tickets.
    pub issuer: NodeId,
    /// The version of the list. A higher one replaces the others.
    pub version: u64,
    /// The serial numbers of the tickets, at most [`MAX_REVOKED`].
    pub serials: BTreeSet<u64>,
}

/// Why a node is not admitted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Denied {
    /// The ticket has expired.
    #[error("its ticket has expired")]
    Expired,
    /// The ticket is not signed by a key of this cluster, or belongs to another node.
    #[error("its ticket is from an unknown issuer or secret, or for another node or cluster name")]
    Foreign,
    /// The ticket cannot be read.
    #[error("its ticket cannot be read")]
    Malformed,
    /// The node is not on the list.
    #[error("it is not on the list of nodes")]
    NotListed,
    /// The node has presented no ticket, and needs one.
    #[error("it has no ticket")]
    NoTicket,
    /// The ticket was revoked.
    #[error("its ticket was revoked")]
    Revoked,
}

rumormill_primitives::readable_debug!(Denied);

/// The maximum length of [`Ticket::name`] in bytes.
pub const MAX_NAME: usize = 64;
/// The maximum number of revoked tickets of one key. To revoke more, change the key.
pub const MAX_REVOKED: usize = 1024;

/// Identifies the admission rules that are in force. It changes whenever they are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RulesVersion(pub(crate) u64);

impl Admission {
    /// Checks whether `node`, which presents `ticket`, may be a member of `cluster` at `now`, in
    /// seconds since 1970. Returns the contents of the ticket if admission is by tickets.
    ///
    /// It verifies at most one signature, after all other checks.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn admit(
        &self,
        cluster: &Cluster,
        node: NodeId,
        ticket: &[u8],
        now: u64,
    ) -> Result<Option<Ticket>, Denied> {
        match self {
            Self::Open => Ok(None),
            Self::Nodes(nodes) if nodes.contains(&node) => Ok(None),
            Self::Nodes(_) => Err(Denied::NotListed),
            Self::Tickets(tickets) => tickets.admit(cluster, node, ticket, now).map(Some),
        }
    }
}

impl Tickets {
    /// Accepts the tickets that one of `issuers` has signed.
    pub fn by(issuers: impl IntoIterator<Item = PublicKey>) -> Self {
        Self { issuers: issuers.into_iter().collect(), revoked: Vec::new() }
    }

    /// Stores a list of revocations, signed by one of the issuers, unless a newer one is known.
    /// Returns whether it was stored.
    ///
    /// # Errors
    /// [`Denied::Malformed`], [`Denied::Foreign`].
    pub fn revoke(&mut self, cluster: &Cluster, signed: &[u8]) -> Result<bool, Denied> {
        let list = Revocations::open(cluster, signed, &self.issuers)?;
        let known = self.revoked.iter_mut().find(|known| known.issuer == list.issuer);
        match known {
            Some(known) if list.version <= known.version => return Ok(false),
            Some(known) => *known = list,
            // There are at most as many lists as issuers.
            None => self.revoked.push(list),
        }
        Ok(true)
    }

    /// Refuses the tickets of a list, too, whatever its version is. The caller has verified it, as
    /// [`Revocations::open`] does.
    pub fn add_revocations(&mut self, list: &Revocations) {
        match self.revoked.iter_mut().find(|known| known.issuer == list.issuer) {
            Some(known) => known.serials.extend(&list.serials),
            None => self.revoked.push(list.clone()),
        }
    }

    /// The keys whose tickets are accepted.
    pub fn issuers(&self) -> &[PublicKey] {
        &self.issuers
    }

    pub(crate) fn still_admits(&self, node: NodeId, signed: &[u8], now: u64) -> Result<(), Denied> {
        self.check_contents(node, signed, now).map(drop)
    }

    fn admit(
        &self,
        cluster: &Cluster,
        node: NodeId,
        signed: &[u8],
        now: u64,
    ) -> Result<Ticket, Denied> {
        let (ticket, envelope, issuer) = self.check_contents(node, signed, now)?;
        envelope.check(cluster, Purpose::Ticket, issuer).map(|()| ticket)
    }

    /// Checks all of a ticket but its signature.
    fn check_contents<'a>(
        &self,
        node: NodeId,
        signed: &'a [u8],
        now: u64,
    ) -> Result<(Ticket, Envelope<'a>, &PublicKey), Denied> {
        if signed.is_empty() {
            return Err(Denied::NoTicket);
        }
        let (ticket, envelope) = Ticket::read(signed).map_err(|_| Denied::Malformed)?;
        let issuer = self.issuers.iter().find(|issuer| issuer.node() == envelope.issuer);
        let issuer = issuer.filter(|_| ticket.node == node).ok_or(Denied::Foreign)?;
        if self.is_revoked(&ticket, envelope.issuer) {
            return Err(Denied::Revoked);
        }
        if ticket.not_after < now {
            return Err(Denied::Expired);
        }
        Ok((ticket, envelope, issuer))
    }

    /// Whether its issuer has revoked a ticket, or any issuer has removed its node.
    fn is_revoked(&self, ticket: &Ticket, issuer: NodeId) -> bool {
        self.revoked.iter().any(|list| {
            (list.issuer == issuer && list.serials.contains(&ticket.serial))
                || list.serials.contains(&Ticket::serial_of(ticket.node))
        })
    }
}

impl Ticket {
    /// Returns the serial that stands for a node's key. A list of revocations with it removes the node:
    /// all its tickets are refused, whatever their serials and issuers are.
    pub fn serial_of(node: NodeId) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = blake3::derive_key("rumormill 1 serial", &node.0);
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }

    /// Returns the ticket in the form that the node presents, signed with a key of the cluster; at
    /// most 512 bytes. A name that is too long is truncated.
    pub fn sign(&self, cluster: &Cluster, key: &SecretKey) -> Bytes {
        let mut into = BytesMut::with_capacity(MAX_TICKET);
        into.put_u8(VERSION);
        into.put_slice(&self.node.0);
        into.put_u64(self.not_after);
        into.put_u64(self.serial);
        let whole = (0..=MAX_NAME.min(self.name.len())).rev();
        let end = whole.into_iter().find(|end| self.name.is_char_boundary(*end)).unwrap_or(0);
        let name = &self.name[..end];
        into.put_u8(name.len() as u8);
        into.put_slice(name.as_bytes());
        sign_envelope(into, cluster, Purpose::Ticket, key)
    }

    /// Reads a ticket, and returns the key that it names as its issuer. The signature is not
    /// verified: use this for display, and [`Admission::admit`] for decisions.
    ///
    /// # Errors
    /// [`Denied::Malformed`].
    pub fn unverified(signed: &[u8]) -> Result<(Self, NodeId), Denied> {
        let (ticket, envelope) = Self::read(signed).map_err(|_| Denied::Malformed)?;
        Ok((ticket, envelope.issuer))
    }

    fn read(signed: &[u8]) -> Result<(Self, Envelope<'_>), Malformed> {
        let (envelope, mut rest) = Envelope::read(signed)?;
        let node = NodeId(array(&mut rest)?);
        let not_after = rest.try_get_u64()?;
        let serial = rest.try_get_u64()?;
        let len = usize::from(rest.try_get_u8()?);
        let name = rest.split_off(..len).filter(|name| name.len() <= MAX_NAME);
        let name =
            name.and_then(|name| std::str::from_utf8(name).ok()).ok_or(Malformed::Unknown)?;
        if rest.is_empty() {
            Ok((Self { node, name: name.into(), not_after, serial }, envelope))
        } else {
            Err(Malformed::Unknown)
        }
    }
}

impl Revocations {
    /// Returns the list in the form that is passed on, signed with the key whose tickets it
    /// revokes.
    pub fn sign(&self, cluster: &Cluster, key: &SecretKey) -> Bytes {
        let mut into = BytesMut::new();
        into.put_u8(VERSION);
        into.put_u64(self.version);
        for serial in self.serials.iter().take(MAX_REVOKED) {
            into.put_u64(*serial);
        }
        sign_envelope(into, cluster, Purpose::Revocation, key)
    }

    /// Reads a list. The signature is not verified.
    ///
    /// # Errors
    /// [`Denied::Malformed`].
    pub fn unverified(signed: &[u8]) -> Result<Self, Denied> {
        Self::read(signed).map(|(list, _)| list).map_err(|_| Denied::Malformed)
    }

    /// Reads a list, and verifies that one of `issuers` has signed it for this cluster.
    ///
    /// # Errors
    /// [`Denied::Malformed`], [`Denied::Foreign`].
    pub fn open(cluster: &Cluster, signed: &[u8], issuers: &[PublicKey]) -> Result<Self, Denied> {
        let (list, envelope) = Self::read(signed).map_err(|_| Denied::Malformed)?;
        let issuer = issuers.iter().find(|issuer| issuer.node() == envelope.issuer);
        envelope.check(cluster, Purpose::Revocation, issuer.ok_or(Denied::Foreign)?)?;
        Ok(list)
    }

    fn read(signed: &[u8]) -> Result<(Self, Envelope<'_>), Malformed> {
        let (envelope, mut rest) = Envelope::read(signed)?;
        let version = rest.try_get_u64()?;
        if 8 * MAX_REVOKED < rest.len() {
            return Err(Malformed::Crowded);
        }
        let mut serials = BTreeSet::new();
        while !rest.is_empty() {
            serials.insert(rest.try_get_u64()?);
        }
        Ok((Self { issuer: envelope.issuer, version, serials }, envelope))
    }
}

/// The common form of everything that is signed with a key of the cluster: a version, the contents,
/// the issuer and the signature.
struct Envelope<'a> {
    issuer: NodeId,
    signed: &'a [u8],
    signature: &'a [u8; SIGNATURE_LEN],
}

impl<'a> Envelope<'a> {
    fn read(whole: &'a [u8]) -> Result<(Self, &'a [u8]), Malformed> {
        let (signed, signature) = whole.split_last_chunk().ok_or(Malformed::Short)?;
        let (body, issuer) = signed.split_last_chunk().ok_or(Malformed::Short)?;
        let mut rest = body;
        match rest.try_get_u8()? {
            VERSION => Ok((Self { issuer: NodeId(*issuer), signed, signature }, rest)),
            _ => Err(Malformed::Version),
        }
    }

    fn check(&self, cluster: &Cluster, purpose: Purpose, issuer: &PublicKey) -> Result<(), Denied> {
        if issuer.verifies(purpose, &digest(cluster, self.signed), self.signature) {
            Ok(())
        } else {
            Err(Denied::Foreign)
        }
    }
}

fn sign_envelope(
    mut body: BytesMut,
    cluster: &Cluster,
    purpose: Purpose,
    key: &SecretKey,
) -> Bytes {
    body.put_slice(&key.node().0);
    let signature = key.sign(purpose, &digest(cluster, &body));
    body.put_slice(&signature);
    body.freeze()
}

fn digest(cluster: &Cluster, signed: &[u8]) -> [u8; 32] {
    *blake3::keyed_hash(cluster.id(), signed).as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_000_000;

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_bytes(&[seed; 32])
    }

    fn cluster() -> Cluster {
        Cluster::named("test")
    }

    fn ticket() -> Ticket {
        Ticket { node: key(1).node(), name: "föö".into(), not_after: NOW, serial: 5 }
    }

    fn tickets(issuers: &[u8]) -> Tickets {
        Tickets::by(issuers.iter().map(|seed| PublicKey::of(key(*seed).node()).unwrap()))
    }

    fn admit(tickets: &Tickets, ticket: &[u8]) -> Result<Option<Ticket>, Denied> {
        let admission = Admission::Tickets(tickets.clone().into());
        admission.admit(&cluster(), key(1).node(), ticket, NOW)
    }

    #[test]
    fn a_ticket_admits_its_holder() {
        let signed = ticket().sign(&cluster(), &key(9));
        assert_eq!(admit(&tickets(&[8, 9]), &signed), Ok(Some(ticket())));
        assert_eq!(admit(&tickets(&[8]), &signed), Err(Denied::Foreign));
        assert_eq!(admit(&tickets(&[9]), b""), Err(Denied::NoTicket));
        let longest = Ticket { name: "ö".repeat(40).into(), ..ticket() };
        let signed = longest.sign(&cluster(), &key(9));
        assert!(signed.len() <= MAX_TICKET);
        assert_eq!(admit(&tickets(&[9]), &signed).unwrap().unwrap().name.len(), MAX_NAME);
    }

    #[test]
    fn tickets_and_revocations_can_be_read_unverified() {
        let signed = ticket().sign(&Cluster::named("any"), &key(9));
        assert_eq!(Ticket::unverified(&signed), Ok((ticket(), key(9).node())));
        assert_eq!(Ticket::unverified(&signed[1..]), Err(Denied::Malformed));
        let list = Revocations { issuer: key(9).node(), version: 3, serials: [1, 5].into() };
        let signed = list.sign(&cluster(), &key(9));
        assert_eq!(Revocations::unverified(&signed), Ok(list.clone()));
        let open = |by| Revocations::open(&cluster(), &signed, &[PublicKey::of(by).unwrap()]);
        assert_eq!(open(key(9).node()), Ok(list));
        assert_eq!(open(key(8).node()), Err(Denied::Foreign));
        assert_eq!(Revocations::unverified(b"no list"), Err(Denied::Malformed));
    }

    #[test]
    fn tickets_of_other_nodes_and_clusters_are_refused() {
        let trusted = tickets(&[9]);
        let admitted =
            |ticket: Ticket, cluster: &Cluster| admit(&trusted, &ticket.sign(cluster, &key(9)));
        let other_node = Ticket { node: key(2).node(), ..ticket() };
        let expired = Ticket { not_after: NOW - 1, ..ticket() };
        assert_eq!(admitted(other_node, &cluster()), Err(Denied::Foreign));
        assert_eq!(admitted(expired, &cluster()), Err(Denied::Expired));
        assert_eq!(admitted(ticket(), &Cluster::named("other")), Err(Denied::Foreign));
    }

    #[test]
    fn no_bit_of_a_ticket_can_change() {
        let (trusted, signed) = (tickets(&[9]), ticket().sign(&cluster(), &key(9)));
        for bit in 0..8 * signed.len() {
            let mut altered = signed.to_vec();
            altered[bit / 8] ^= 1 << (bit % 8);
            assert!(admit(&trusted, &altered).is_err(), "bit {bit}");
        }
        for len in 0..signed.len() {
            assert!(admit(&trusted, &signed[..len]).is_err(), "{len} bytes");
        }
    }

    #[test]
    fn revoked_tickets_are_refused() {
        let (mut trusted, signed) = (tickets(&[8, 9]), ticket().sign(&cluster(), &key(9)));
        let list = |version, serials: &[u64], by| {
            let (issuer, serials) = (key(by).node(), serials.iter().copied().collect());
            Revocations { issuer, version, serials }.sign(&cluster(), &key(by))
        };
        assert_eq!(trusted.revoke(&cluster(), &list(1, &[5], 8)), Ok(true));
        assert!(admit(&trusted, &signed).is_ok(), "another key's serial");
        assert_eq!(trusted.revoke(&cluster(), &list(2, &[4, 5], 9)), Ok(true));
        assert_eq!(admit(&trusted, &signed), Err(Denied::Revoked));
        assert_eq!(trusted.revoke(&cluster(), &list(1, &[], 9)), Ok(false), "an older list");
        assert_eq!(admit(&trusted, &signed), Err(Denied::Revoked));
        assert_eq!(trusted.revoke(&cluster(), &list(3, &[], 7)), Err(Denied::Foreign));
        assert_eq!(trusted.revoke(&Cluster::named("x"), &list(3, &[], 9)), Err(Denied::Foreign));
        assert_eq!(trusted.revoke(&cluster(), &list(3, &[], 9)), Ok(true));
        assert!(admit(&trusted, &signed).is_ok());
        let ticket_as_list = trusted.revoke(&cluster(), &signed);
        assert!(ticket_as_list.is_err(), "a ticket is no list");
    }

    #[test]
    fn the_serial_of_a_key_revokes_all_its_tickets() {
        let mut trusted = tickets(&[8, 9]);
        let signed = [8, 9].map(|issuer| ticket().sign(&cluster(), &key(issuer)));
        for (removed, is_admitted) in [(2, true), (1, false)] {
            let serials = [Ticket::serial_of(key(removed).node())].into();
            trusted.add_revocations(&Revocations { issuer: key(9).node(), version: 1, serials });
            assert!(signed.iter().all(|ticket| admit(&trusted, ticket).is_ok() == is_admitted));
        }
    }

    #[test]
    fn a_list_admits_only_its_nodes() {
        let listed = Admission::Nodes(Arc::new([key(1).node()].into()));
        let admit = |node| listed.admit(&cluster(), node, b"", NOW);
        assert_eq!(admit(key(1).node()), Ok(None));
        assert_eq!(admit(key(2).node()), Err(Denied::NotListed));
        assert_eq!(Admission::Open.admit(&cluster(), key(2).node(), b"", NOW), Ok(None));
    }
}
