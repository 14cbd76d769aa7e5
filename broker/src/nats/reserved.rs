//! The subjects to which nats-server gives a meaning of its own.

/// Returns whether a subject is that of a direct get from a stream. Hubs serve these in the group
/// [`SYSTEM_GROUP`], which they do not announce.
pub(super) fn is_direct_get(subject: &str) -> bool {
    subject.starts_with("$JS.") && subject.contains(".API.DIRECT.GET.")
}

/// Returns the subject of a reply without the route through a gateway, `_GR_.CLUSTER.SERVER.`. Returns
/// `None` if that route is malformed.
#[inline]
pub(super) fn without_gateway(subject: &str) -> Option<&str> {
    if subject.starts_with("_GR_.") && subject.len() > GATEWAY_PREFIX_LEN {
        subject.get(GATEWAY_PREFIX_LEN - 1..)?.strip_prefix('.')
    } else {
        Some(subject)
    }
}

/// Returns the subject whose rules hold for a reply that a hub routes to another cluster or account.
/// Returns `None` for all other subjects.
#[inline]
pub(super) fn inbox_of_routed_reply(subject: &str) -> Option<&str> {
    let inbox = without_gateway(subject)?;
    if inbox.starts_with(ACCOUNT_REPLY_PREFIX) {
        // The hub hides the inbox of a client of another account.
        Some("_INBOX.account.reply")
    } else {
        (inbox.len() < subject.len()).then_some(inbox)
    }
}

/// Returns whether a hub takes messages to a subject whatever the permissions of its leaf.
pub(super) fn needs_no_permission(subject: &str) -> bool {
    subject.starts_with(ACCOUNT_REPLY_PREFIX) || subject.starts_with(ACK_PREFIX)
}

/// Returns whether a hub may end the conn of a leaf that announces this subject without wildcards. It lists
/// none of these among the permissions. `domain` is that of its JetStream.
pub(super) fn is_closed_to_leaves(subject: &str, domain: &str) -> bool {
    let in_domain = subject.strip_prefix("$JS.").and_then(|rest| rest.strip_prefix(domain));
    in_domain.is_some_and(|rest| rest.starts_with(".API."))
        || CLOSED_PREFIXES.iter().any(|prefix| subject.starts_with(prefix))
}

/// What the subjects for the acks of JetStream begin with.
pub(super) const ACK_PREFIX: &str = "$JS.ACK.";
/// What the subjects for replies begin with, unless a client has another prefix.
pub(super) const INBOX_PREFIX: &str = "_INBOX.";
/// The queue group of the hub's own services.
pub(super) const SYSTEM_GROUP: &str = "_sys_";

const ACCOUNT_REPLY_PREFIX: &str = "_R_.";
/// The length of `_GR_.` and of two hashes of six bytes, each with its dot.
const GATEWAY_PREFIX_LEN: usize = 19;
/// Those of JetStream, those of its cluster in the system account, and those that detect loops.
const CLOSED_PREFIXES: [&str; 6] = ["$JS.API.", "$KV.", "$OBJ.", "$JSC.", "$NRG.", "$LDS."];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_routed_reply_counts_as_its_inbox() {
        for (subject, inbox) in [
            ("_GR_.abcdef.ghijkl._INBOX.a", Some("_INBOX.a")),
            ("_GR_.abcdef.ghijkl._R_.a", Some("_INBOX.account.reply")),
            ("_R_.a.b", Some("_INBOX.account.reply")),
            ("_GR_.abcdef.ghijklm._INBOX.a", None),
            ("_GR_.abcdef.ghijkä._INBOX.a", None),
            ("_GR_.short", None),
            ("_INBOX.a", None),
        ] {
            assert_eq!(inbox_of_routed_reply(subject), inbox, "{subject}");
        }
    }
}
