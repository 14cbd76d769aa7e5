//! Tickets, lists of revoked tickets, secrets, invitations, and the messages that carry them.

use std::sync::LazyLock;

use rumormill_endpoint::{
    Admission, MAX_NAME, MAX_REVOKED, Revocations, Ticket, Tickets, seal::Cluster,
};
use rumormill_identity::{PublicKey, SecretKey};

/// The admission to the cluster `test`, whose key is 32 times `09`.
static ADMISSION: LazyLock<(Cluster, Tickets)> = LazyLock::new(|| {
    let key = PublicKey::of(SecretKey::from_bytes(&[9; 32]).node());
    (Cluster::named("test"), Tickets::by(key))
});

/// Decodes a ticket and a list of revoked tickets, and verifies both.
///
/// # Panics
/// If a limit is exceeded, or if verification accepts other contents than decoding returns.
pub fn tickets(input: &[u8]) {
    rumormill_node::tickets::check_decoders(input);
    let (cluster, tickets) = &*ADMISSION;
    if let Ok((ticket, _)) = Ticket::unverified(input) {
        assert!(ticket.name.len() <= MAX_NAME, "{ticket:?}");
        let admission = Admission::Tickets(tickets.clone().into());
        if let Ok(admitted) = admission.admit(cluster, ticket.node, input, 0) {
            assert_eq!(admitted, Some(ticket));
        }
    }
    if let Ok(list) = Revocations::unverified(input) {
        assert!(list.serials.len() <= MAX_REVOKED, "{} serials", list.serials.len());
        let is_stored = tickets.clone().revoke(cluster, input);
        assert!(matches!(is_stored, Ok(true) | Err(_)), "there was no list before");
    }
}
