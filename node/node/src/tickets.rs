//! How nodes get their tickets: from a cluster's secret, or by an invitation of an issuer.
//!
//! All of it makes ordinary tickets and lists, so nodes of all versions admit the same members.

mod invitation;

mod issued;
pub(crate) mod journal;
mod key_origin;
mod ledger;
pub(crate) mod ledger_request;
mod line_file;
mod request;
pub(crate) mod revocation_set;
mod state_dir;
mod state_lock;

use bytes::Bytes;

pub use invitation::Invitation;
pub(crate) use issued::Issued;
pub use issued::is_like_id;
pub(crate) use key_origin::KeyOrigin;
pub(crate) use ledger::Entry;
pub use ledger::Ledger;
pub use request::IssueRefusal;
pub(crate) use request::{Redeem, TicketRequest};
pub(crate) use rumormill_config::IssuerKey;
pub use rumormill_config::ticket_text::hide_secrets;
pub(crate) use rumormill_config::ticket_text::{has_secret, is_ticket_text};
#[doc(inline)]
pub use rumormill_config::ticket_text::{ticket_from_text, ticket_to_text};
pub use rumormill_endpoint::{ParseError, Secret};
pub use state_dir::{StateDir, StateError};
pub(crate) use state_dir::{read_file, replace_file, replace_key};
pub(crate) use state_lock::StateLock;

/// Runs all decoders of this module, for the fuzzer.
///
/// # Panics
/// If one returns what is encoded to other bytes.
pub fn check_decoders(input: &[u8]) {
    if let Some(request) = TicketRequest::decode(&Bytes::copy_from_slice(input)) {
        assert_eq!(request.encode(), input);
    }
    if let Some(request) = ledger_request::LedgerRequest::decode(input) {
        assert_eq!(ledger_request::LedgerRequest::decode(&request.encode()), Some(request));
    }
    let lists: Vec<_> = revocation_set::decode(input).map(Bytes::copy_from_slice).collect();
    assert!(input.starts_with(&revocation_set::encode(lists.iter(), usize::MAX)));
    if let Some(invitation) = Invitation::from_bytes(input) {
        assert!(invitation.reveal().parse::<Invitation>().is_ok());
    }
    if let Ok(text) = str::from_utf8(input) {
        drop((text.parse::<Secret>(), text.parse::<Invitation>(), ticket_from_text(text)));
    }
}

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;

    use super::*;

    #[test]
    fn the_vectors_in_the_docs_are_current() {
        let secret = "rmsecret175rvllfyq33atvpuwzn96rh5k9e06u7a5rcn5lw9apwmzkyk8jrql6de82";
        let issuer = IssuerKey::new(secret.parse::<Secret>().unwrap().issuer("test"), "test");
        let [key, holder] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]));
        let ticket = issuer.sign(&IssuerKey::ticket_for(key.node(), "", 1 << 31));
        let redeem = Redeem::new(&key, holder.node(), "db", false);
        let lists = revocation_set::encode([issuer.revoke(1, &[7].into())].iter(), usize::MAX);
        let entry = Entry::from(IssuerKey::ticket_for(key.node(), "db", 1 << 31));
        let reserve = ledger_request::LedgerRequest::Reserve(entry).encode();
        let page = include_str!("../../../docs/reference/wire.md");
        let mut missing = String::new();
        for (name, bytes) in [
            ("renewal of a ticket", TicketRequest::Renew(ticket).encode()),
            ("use of an invitation", TicketRequest::Redeem(redeem).encode()),
            ("lists of revocations", lists),
            ("reservation of a name", reserve),
        ] {
            check_decoders(&bytes);
            let row = format!(
                "{name}: {}\n",
                String::from_iter(bytes.iter().map(|it| format!("{it:02x}")))
            );
            missing.extend((!page.lines().any(|line| line == row.trim_end())).then_some(row));
        }
        assert!(
            missing.is_empty() && page.contains(secret),
            "docs/reference/wire.md should say:\n{missing}"
        );
    }
}
