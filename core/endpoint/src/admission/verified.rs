//! Remembers the tickets whose signatures are valid. Each record and each handshake of a member has the same one.

use std::collections::BTreeMap;

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;

use crate::{
    admission::{Admission, Denied, Ticket},
    seal::Cluster,
};

/// The hash of the last genuine ticket of each node, in one cluster.
#[derive(Debug, Default)]
pub(crate) struct VerifiedTickets(Mutex<BTreeMap<NodeId, blake3::Hash>>);

impl VerifiedTickets {
    /// Like [`Admission::admit`]. The issuer, the date and the revocations are checked each time.
    pub(crate) fn admit(
        &self,
        admission: &Admission,
        cluster: &Cluster,
        node: NodeId,
        signed: &[u8],
        now: u64,
    ) -> Result<Option<Ticket>, Denied> {
        let Admission::Tickets(tickets) = admission else {
            return admission.admit(cluster, node, signed, now);
        };
        let hash = blake3::hash(signed);
        if self.0.lock().get(&node) == Some(&hash) {
            return tickets.check_contents(node, signed, now).map(|(ticket, ..)| Some(ticket));
        }
        let ticket = tickets.admit(cluster, node, signed, now)?;
        let mut verified = self.0.lock();
        if verified.len() >= MAX_NODES {
            verified.clear();
        }
        verified.insert(node, hash);
        Ok(Some(ticket))
    }
}

/// Beyond so many nodes all are forgotten, and the tickets of the live ones are verified once more.
const MAX_NODES: usize = 2048;

#[cfg(test)]
mod tests {
    use rumormill_identity::{PublicKey, SecretKey};

    use super::*;
    use crate::admission::{Revocations, Tickets};

    #[test]
    fn only_the_signature_of_the_very_same_ticket_is_taken_for_granted() {
        let key = SecretKey::from_bytes(&[1; 32]);
        let node = NodeId([2; 32]);
        let ticket = Ticket { node, name: "a".into(), not_after: 10, serial: 7 };
        let signed = ticket.sign(&Cluster::named("ours"), &key);
        let verified = VerifiedTickets::default();
        let admit = |tickets: &Tickets, cluster, signed: &[u8], now| {
            let admission = Admission::Tickets(tickets.clone().into());
            verified.admit(&admission, &Cluster::named(cluster), node, signed, now).map(drop)
        };
        let mut tickets = Tickets::by(PublicKey::of(key.node()));
        // Only the signature depends on the cluster, so another name shows whether that is checked.
        let results = ["other", "other", "ours", "other"]
            .map(|cluster| admit(&tickets, cluster, &signed, 0).is_ok());
        assert_eq!(results, [false, false, true, true]);

        let mut forged = signed.to_vec();
        forged[35] ^= 1;
        assert_eq!(admit(&tickets, "ours", &forged, 0), Err(Denied::Foreign));
        assert_eq!(admit(&tickets, "ours", &signed, 11), Err(Denied::Expired));
        assert_eq!(admit(&Tickets::by([]), "ours", &signed, 0), Err(Denied::Foreign));
        tickets.add_revocations(&Revocations {
            issuer: key.node(),
            version: 1,
            serials: [7].into(),
        });
        assert_eq!(admit(&tickets, "ours", &signed, 0), Err(Denied::Revoked));
    }
}
