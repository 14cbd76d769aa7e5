//! An invitation to a cluster.

use std::{fmt, str::FromStr};

use bytes::Bytes;
use rumormill_config::ticket_text::INVITATION;
use rumormill_endpoint::{ParseError, Ticket, text::MAX_BYTES};
use rumormill_identity::{SecretKey, Timestamp};
use rumormill_transport_api::{Addr, NodeId};
use zeroize::Zeroizing;

/// One line of text with which one machine becomes a member. `Operator::invite` makes it, and
/// [`StateDir::join`](super::StateDir::join) uses it.
///
/// It has a throw-away key, which can do nothing but ask the node that has invited for one ticket. `Debug`
/// does not show it.
#[derive(Clone)]
pub struct Invitation {
    pub(crate) seed: Zeroizing<[u8; 32]>,
    /// The ticket of the throw-away key.
    pub(crate) ticket: Bytes,
    pub(crate) issuer: NodeId,
    /// The other keys whose tickets members may have, such as that of a secret.
    pub(crate) other_issuers: Vec<NodeId>,
    pub(crate) not_after: u64,
    pub(crate) cluster: Box<str>,
    /// The name of the preset of the node that has invited.
    pub(crate) preset: Box<str>,
    pub(crate) addresses: Vec<Addr>,
}

impl Invitation {
    /// Whether a text is meant as an invitation, even if it is cut short, and not as an address.
    pub fn looks_like(text: &str) -> bool {
        INVITATION.matches(text)
    }

    /// The id under which the node that has invited lists and cancels the invitation. It is no secret.
    pub fn id(&self) -> NodeId {
        self.key().node()
    }

    /// The name of the cluster.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The name of the preset of the node that has invited, which a new node takes by default.
    pub fn preset(&self) -> &str {
        &self.preset
    }

    /// The addresses of the node that has invited.
    pub fn addresses(&self) -> &[Addr] {
        &self.addresses
    }

    /// When the invitation ends.
    pub fn expires(&self) -> Timestamp {
        Timestamp(self.not_after)
    }

    /// Returns the invitation as text, which `parse` reads.
    pub fn reveal(&self) -> String {
        INVITATION.encode(&self.to_bytes()).to_string()
    }

    pub(crate) fn key(&self) -> SecretKey {
        SecretKey::from_bytes(&self.seed)
    }

    /// The keys whose tickets the new node accepts, the one that has invited first.
    pub(crate) fn issuers(&self) -> impl Iterator<Item = NodeId> {
        [self.issuer].into_iter().chain(self.other_issuers.iter().copied())
    }

    /// Adds the keys whose tickets the node that invites accepts, as far as there is room.
    pub(crate) fn with_issuers(mut self, issuers: Vec<NodeId>) -> Self {
        let others = issuers.into_iter().filter(|issuer| *issuer != self.issuer);
        self.other_issuers = others.take(MAX_OTHER_ISSUERS).collect();
        self.shortened()
    }

    /// Drops the last addresses until the text is short enough, and the other issuers before the first address.
    pub(crate) fn shortened(mut self) -> Self {
        while self.to_bytes().len() > MAX_BYTES {
            let has_dropped = self.addresses.len() <= 1 && self.other_issuers.pop().is_some();
            if !has_dropped && self.addresses.pop().is_none() {
                break;
            }
        }
        self
    }

    fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let names = [self.cluster.to_string(), self.preset.to_string()];
        let mut lines: Vec<_> =
            names.into_iter().chain(self.addresses.iter().map(Addr::to_string)).collect();
        lines.extend(self.other_issuers.iter().map(|issuer| format!("{ISSUER}{issuer}")));
        let head = [VERSION, self.ticket.len() as u8];
        let text = lines.join("\n");
        Zeroizing::new([&head[..], &self.seed[..], &self.ticket[..], text.as_bytes()].concat())
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (&[VERSION, ticket_len], rest) = bytes.split_first_chunk()? else { return None };
        let (seed, rest) = rest.split_first_chunk()?;
        let (ticket, text) = rest.split_at_checked(ticket_len.into())?;
        let (Ticket { not_after, .. }, issuer) = Ticket::unverified(ticket).ok()?;
        let mut lines = str::from_utf8(text).ok()?.split('\n');
        let mut name =
            || lines.next().filter(|it| !it.is_empty() && !it.contains(char::is_control));
        let cluster = name()?.into();
        let preset = name()?.into();
        let (issuers, addresses): (Vec<_>, Vec<_>) = lines.partition(|it| it.starts_with(ISSUER));
        let addresses = addresses.iter().map(|line| line.parse().ok()).collect::<Option<_>>()?;
        let issuers = issuers.iter().map(|line| line.strip_prefix(ISSUER)?.parse().ok());
        let other_issuers = issuers.collect::<Option<_>>()?;
        let seed = Zeroizing::new(*seed);
        let ticket = Bytes::copy_from_slice(ticket);
        Some(
            Self { seed, ticket, issuer, other_issuers, not_after, cluster, preset, addresses }
                .shortened(),
        )
        .filter(|invitation| invitation.to_bytes().len() <= MAX_BYTES)
    }
}

impl FromStr for Invitation {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        Self::from_bytes(&INVITATION.decode(text)?).ok_or_else(|| INVITATION.unknown_contents())
    }
}

impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invitation").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}

const VERSION: u8 = 1;
/// How the line of another issuer begins.
const ISSUER: &str = "issuer://";
/// Further ones would take the room of the addresses. The operator lists them on the new node.
const MAX_OTHER_ISSUERS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tickets::IssuerKey;

    fn invitation(cluster: &str, addresses: usize) -> Invitation {
        let issuer = IssuerKey::new(SecretKey::generate(), cluster);
        let invitation = Invitation {
            seed: Zeroizing::new([7; 32]),
            ticket: issuer.sign(&IssuerKey::ticket_for(issuer.id(), "", 99)),
            issuer: issuer.id(),
            other_issuers: Vec::new(),
            not_after: 99,
            cluster: cluster.into(),
            preset: "satellite".into(),
            addresses: vec!["tcp://[2001:db8::1]:7946".parse().unwrap(); addresses],
        };
        invitation.shortened()
    }

    #[test]
    fn the_longest_invitation_is_read_again() {
        let longest = invitation(&"c".repeat(255), 100);
        let read: Invitation = longest.reveal().parse().unwrap();
        assert_eq!((read.to_bytes(), read.issuer), (longest.to_bytes(), longest.issuer));
        assert!(read.addresses.len() > 4);
    }

    #[test]
    fn other_issuers_are_lines_that_older_versions_read_as_addresses() {
        let others: Vec<_> = (0..9).map(|_| SecretKey::generate().node()).collect();
        for (cluster, count) in [("orders".into(), MAX_OTHER_ISSUERS), ("c".repeat(255), 1)] {
            let text = invitation(&cluster, 8).with_issuers(others.clone()).reveal();
            let read: Invitation = text.parse().unwrap();
            assert_eq!(read.other_issuers[..count], others[..count]);
            assert!(!read.addresses.is_empty());
        }
        assert!(format!("{ISSUER}{}", others[0]).parse::<Addr>().is_ok());
    }

    #[test]
    fn an_invitation_that_is_cut_short_is_recognized_and_refused() {
        let text = invitation("orders", 1).reveal();
        for len in 16..text.len() {
            assert!(Invitation::looks_like(&text[..len]));
            let error = text[..len].parse::<Invitation>().unwrap_err();
            assert_eq!(error, ParseError::Checksum { what: "invitation" });
        }
        assert!(!["rm1", "rm1.internal.example.com:7946"].into_iter().any(Invitation::looks_like));
    }

    #[test]
    fn any_changed_byte_is_refused_or_can_be_written_again() {
        let bytes = invitation("orders", 2).to_bytes();
        for (index, byte) in (0..bytes.len()).flat_map(|at| [0, b'\n', 255].map(|it| (at, it))) {
            let mut changed = bytes.to_vec();
            changed[index] = byte;
            for input in [&changed[..], &changed[..index]] {
                let again =
                    Invitation::from_bytes(input).map(|it| it.reveal().parse::<Invitation>());
                assert!(again.is_none_or(|parsed| parsed.is_ok()), "{index}");
            }
        }
    }
}
