//! What an operator needs to know while a secret or an issuer replaces another.

use std::collections::BTreeMap;

use rumormill_endpoint::Ticket;
use rumormill_transport_api::NodeId;

use super::Admitter;

impl Admitter {
    /// The fingerprints of the secrets that are in force, in their order.
    pub fn secret_fingerprints(&self) -> Vec<String> {
        self.policy().issuing.fingerprints.clone()
    }

    /// The keys whose tickets this node accepts.
    pub(crate) fn accepted_issuers(&self) -> Vec<NodeId> {
        let policy = self.policy();
        let issuers = policy.tickets().into_iter().flat_map(|tickets| tickets.issuers());
        issuers.map(|issuer| issuer.node()).collect()
    }

    /// Counts this node and `members` by the issuers of their tickets. Returns nothing if this node knows
    /// no issuer.
    pub fn count_by_issuer(&self, members: &[NodeId]) -> BTreeMap<String, u64> {
        let policy = self.policy();
        let secrets = || policy.issuing.of_secrets.iter().zip(&policy.issuing.fingerprints);
        let name = |issuer: NodeId| match secrets().find(|(key, _)| key.id() == issuer) {
            Some((_, fingerprint)) => format!("secret {fingerprint}"),
            None => issuer.to_string(),
        };
        let known = self.accepted_issuers().into_iter().chain(secrets().map(|(key, _)| key.id()));
        let mut counts: BTreeMap<_, _> = known.map(|issuer| (name(issuer), 0)).collect();
        if counts.is_empty() {
            return counts;
        }
        let tickets = members.iter().map(|member| self.endpoint.peer_ticket(*member));
        for ticket in tickets.chain([Some(self.endpoint.ticket())]) {
            let issuer = ticket.and_then(|ticket| Ticket::unverified(&ticket).ok());
            *counts.entry(issuer.map_or_else(|| "none".into(), |(_, id)| name(id))).or_default() +=
                1;
        }
        counts
    }
}
