//! Tells apart the three reasons for which a node's own ticket is [`Denied::Foreign`].

use rumormill_endpoint::{Admission, Denied, Ticket, seal::Cluster};
use rumormill_transport_api::NodeId;

/// Returns why `admission` finds a ticket foreign for `node` in `cluster`, and what to do.
pub(super) fn explain(
    signed: &[u8],
    node: NodeId,
    admission: &Admission,
    cluster: &str,
) -> Option<String> {
    let (ticket, issuer) = Ticket::unverified(signed).ok()?;
    // The issuer is checked before the date, and the signature, which covers the cluster, after it.
    let at_the_end_of_time = admission.admit(&Cluster::named(cluster), node, signed, u64::MAX);
    Some(if ticket.node != node {
        format!(
            "its ticket was issued for {}, but its key is {node}; check node.identity, or have one issued",
            ticket.node
        )
    } else if ticket.not_after < u64::MAX && at_the_end_of_time == Err(Denied::Foreign) {
        format!(
            "its ticket was issued by {issuer}; list that key in admission.issuers, or have one issued"
        )
    } else {
        format!(
            "its ticket was not issued for the cluster {cluster:?}; check the spelling of node.cluster, or have one issued"
        )
    })
}

#[cfg(test)]
mod tests {
    use rumormill_endpoint::Tickets;
    use rumormill_identity::{PublicKey, SecretKey};

    use super::*;

    #[test]
    fn a_foreign_ticket_is_of_another_node_issuer_or_cluster() {
        let (issuer, node, other) = (SecretKey::generate(), NodeId([1; 32]), NodeId([2; 32]));
        let ticket = Ticket { node, name: "a".into(), not_after: 100, serial: 1 };
        let signed = ticket.sign(&Cluster::named("orders"), &issuer);
        let by =
            |key: &SecretKey| Admission::Tickets(Tickets::by(PublicKey::of(key.node())).into());
        for (node, admission, cluster, expected) in [
            (other, by(&issuer), "orders", "check node.identity"),
            (node, by(&SecretKey::generate()), "orders", "list that key in admission.issuers"),
            (node, by(&issuer), "order", "not issued for the cluster \"order\""),
        ] {
            let text = explain(&signed, node, &admission, cluster).unwrap();
            assert!(text.contains(expected), "{text}");
        }
    }
}
