//! The question whether a member has its cluster, and the replies.

use std::time::Duration;

use bytes::BufMut;
use rumormill_transport_api::NodeId;

/// A message of the search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Message {
    Question,
    /// The sender is still looking, and no member may found the cluster for so long.
    Looking {
        wait: Duration,
    },
    /// The sender has its cluster, with these other live members.
    HasCluster(Vec<ShortId>),
}

/// The first bytes of a member's id.
pub(super) type ShortId = [u8; 8];

impl Message {
    /// Returns the reply of a member that has its cluster, and knows these members.
    pub(super) fn listing(members: impl Iterator<Item = NodeId>) -> Self {
        Self::HasCluster(members.take(MAX_LISTED).map(short_id).collect())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self {
            Self::Question => bytes.put_u8(QUESTION),
            Self::Looking { wait } => {
                bytes.put_u8(LOOKING);
                // Rounded up, so that a member that asks again after this time finds the wait over.
                bytes.put_u16(wait.as_micros().div_ceil(1000).try_into().unwrap_or(u16::MAX));
            }
            Self::HasCluster(members) => {
                bytes.put_u8(HAS_CLUSTER);
                bytes.put_slice(members.as_flattened());
            }
        }
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (&QUESTION, _) => Some(Self::Question),
            (&LOOKING, rest) => {
                let millis = u16::from_be_bytes(*rest.first_chunk()?);
                Some(Self::Looking { wait: Duration::from_millis(millis.into()) })
            }
            (&HAS_CLUSTER, rest) => match rest.as_chunks() {
                (members, []) if members.len() <= MAX_LISTED => {
                    Some(Self::HasCluster(members.into()))
                }
                _ => None,
            },
            _ => None,
        }
    }
}

pub(super) fn short_id(node: NodeId) -> ShortId {
    *node.0.first_chunk().expect("invariant: an id has 32 bytes")
}

/// Decodes a message of the search for a cluster, and encodes it again. For the fuzz target.
pub fn recode_search_message(bytes: &[u8]) -> Option<Vec<u8>> {
    Message::decode(bytes).map(|message| message.encode())
}

const QUESTION: u8 = 0;
const LOOKING: u8 = 1;
const HAS_CLUSTER: u8 = 2;
/// The members that a reply lists. Beyond it, the youngest are left out.
const MAX_LISTED: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_a_vector_of_each_message() {
        let page = include_str!("../../../../../docs/reference/wire.md");
        for (name, message) in [
            ("question", Message::Question),
            ("looking", Message::Looking { wait: Duration::from_millis(3500) }),
            ("has cluster", Message::listing([1, 2].map(|byte| NodeId([byte; 32])).into_iter())),
        ] {
            let hex: String = message.encode().iter().map(|byte| format!("{byte:02x}")).collect();
            assert!(page.contains(&format!("search {name}: 53{hex}\n")), "{name}: {hex}");
            assert_eq!(Message::decode(&message.encode()), Some(message));
        }
    }

    #[test]
    fn a_list_is_bounded_and_has_whole_ids() {
        let longest = Message::listing(std::iter::repeat(NodeId([1; 32]))).encode();
        assert!(Message::decode(&longest).is_some());
        assert_eq!(Message::decode(&longest[..longest.len() - 1]), None);
        assert_eq!(Message::decode(&[&longest[..], &[1; 8]].concat()), None);
    }
}
