//! Which member each name belongs to.

use std::collections::BTreeMap;

use rumormill_transport_api::NodeId;

use crate::signed::signer::Grant;

/// The names of live members, each with its claims in order. Nearly all have one.
#[derive(Debug, Default)]
pub(crate) struct Names(BTreeMap<Box<str>, Vec<NameClaim>>);

/// A member's claim to a name. The lowest one wins: first those by a ticket, then those of the
/// members that started first, by their own records, then the lower id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NameClaim {
    pub(crate) basis: ClaimBasis,
    pub(crate) epoch: u64,
    pub(crate) node: NodeId,
}

/// What a claim to a name is based on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClaimBasis {
    Ticket,
    Claim,
}

impl ClaimBasis {
    pub(crate) fn for_name(name: &str, grant: &Grant) -> Self {
        match grant {
            Grant::Named(granted) if &**granted == name => Self::Ticket,
            _ => Self::Claim,
        }
    }
}

impl Names {
    pub(crate) fn add(&mut self, name: &str, claim: NameClaim) {
        if !name.is_empty() {
            let claims = self.0.entry(name.into()).or_insert_with(|| Vec::with_capacity(1));
            if let Err(index) = claims.binary_search(&claim) {
                claims.insert(index, claim);
            }
        }
    }

    pub(crate) fn remove(&mut self, name: &str, claim: NameClaim) {
        let Some(claims) = self.0.get_mut(name) else { return };
        claims.retain(|other| *other != claim);
        if claims.is_empty() {
            self.0.remove(name);
        }
    }

    /// All claims to a name, the holder's first.
    pub(crate) fn claims(&self, name: &str) -> impl Iterator<Item = NameClaim> {
        self.0.get(name).into_iter().flatten().copied()
    }

    /// The member that the name belongs to.
    pub(crate) fn holder(&self, name: &str) -> Option<NodeId> {
        self.claims(name).next().map(|claim| claim.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_the_oldest_claimant() {
        let node = |byte| NodeId([byte; 32]);
        let mut names = Names::default();
        let claim = |epoch, byte| NameClaim { basis: ClaimBasis::Claim, epoch, node: node(byte) };
        names.add("ant", claim(7, 1));
        names.add("ant", claim(7, 0));
        names.add("ant", claim(6, 9));
        assert_eq!(names.holder("ant"), Some(node(9)));
        assert!(names.claims("ant").eq([claim(6, 9), claim(7, 0), claim(7, 1)]));
        names.remove("ant", claim(6, 9));
        assert_eq!(names.holder("ant"), Some(node(0)));
        let by_ticket = NameClaim {
            basis: ClaimBasis::for_name("ant", &Grant::Named("ant".into())),
            ..claim(9, 5)
        };
        names.add("ant", by_ticket);
        assert_eq!(names.holder("ant"), Some(node(5)), "a ticket counts more than age");
        names.remove("ant", by_ticket);
        assert_eq!(ClaimBasis::for_name("ant", &Grant::Named("bee".into())), ClaimBasis::Claim);
        names.remove("ant", claim(7, 0));
        names.remove("ant", claim(7, 1));
        assert!(names.0.is_empty());
        names.add("", claim(1, 1));
        assert_eq!(names.holder(""), None, "no name is no conflict");
    }
}
