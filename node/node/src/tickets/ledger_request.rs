//! The messages by which nodes with the same issuer's key share their ledgers.

use bytes::BufMut;
use rumormill_identity::{PublicKey, Purpose, SIGNATURE_LEN};
use rumormill_transport_api::NodeId;

use super::{Entry, IssuerKey};

/// The name of the protocol.
pub(crate) const LEDGER_PROTOCOL: &str = "rumormill/ledger/1";

/// A request to another issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LedgerRequest {
    /// Asks for the entries from this index on, unless they have this digest.
    Read { digest: [u8; 32], start: u32 },
    /// Asks to give the name of this entry to no other node. The reply is [`GRANTED`], or empty.
    Reserve(Entry),
    /// Reports an entry that the caller has written.
    Note(Entry),
}

/// The reply to [`LedgerRequest::Reserve`] if the name is free.
pub(crate) const GRANTED: &[u8] = &[1];

impl LedgerRequest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Read { digest, start } => [&[0][..], digest, &start.to_be_bytes()].concat(),
            Self::Reserve(entry) => [&[1], entry.line().as_bytes()].concat(),
            Self::Note(entry) => [&[2], entry.line().as_bytes()].concat(),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (0, rest) => {
                let (digest, start) = rest.split_first_chunk()?;
                let start = u32::from_be_bytes(start.try_into().ok()?);
                Some(Self::Read { digest: *digest, start })
            }
            (1, line) => decode_entries(line).next().map(Self::Reserve),
            (2, line) => decode_entries(line).next().map(Self::Note),
            _ => None,
        }
    }
}

/// Writes the lines of entries, up to the first one that does not fit into `max` bytes.
pub(crate) fn encode_entries<'a>(entries: impl Iterator<Item = &'a Entry>, max: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in entries.map(Entry::line) {
        if bytes.len() + line.len() > max {
            break;
        }
        bytes.put_slice(line.as_bytes());
    }
    bytes
}

pub(crate) fn decode_entries(bytes: &[u8]) -> impl Iterator<Item = Entry> {
    str::from_utf8(bytes).unwrap_or_default().lines().filter_map(Entry::parse)
}

/// Returns a request or a reply behind the proof that its sender has the issuer's key.
pub(crate) fn with_proof(key: &IssuerKey, sender: NodeId, message: &[u8]) -> Vec<u8> {
    [&key.key().sign(Purpose::Ticket, &digest(sender))[..], message].concat()
}

/// Returns the message behind the proof, if its sender has the key of `issuer`.
pub(crate) fn proven(issuer: NodeId, sender: NodeId, bytes: &[u8]) -> Option<&[u8]> {
    let (proof, message) = bytes.split_first_chunk::<SIGNATURE_LEN>()?;
    PublicKey::of(issuer)?.verifies(Purpose::Ticket, &digest(sender), proof).then_some(message)
}

fn digest(sender: NodeId) -> [u8; 32] {
    blake3::derive_key("rumormill 1 holder of an issuer's key", &sender.0)
}

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;

    use super::*;

    #[test]
    fn a_proof_holds_only_for_its_key_and_its_sender() {
        let key = IssuerKey::new(SecretKey::generate(), "c");
        let [sender, other] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]).node());
        let bytes = with_proof(&key, sender, b"text");
        assert_eq!(proven(key.id(), sender, &bytes), Some(&b"text"[..]));
        assert_eq!(proven(key.id(), other, &bytes), None);
        assert_eq!(proven(other, sender, &bytes), None);
    }
}
