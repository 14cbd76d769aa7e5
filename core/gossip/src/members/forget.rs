//! Forgetting members that will not return: the messages, and why it may fail.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_primitives::cursor::array;
use rumormill_transport_api::NodeId;

use crate::{encoding::Malformed, members::member::MemberStatus, signed::record::Version};

/// Why a member cannot be forgotten. Nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForgetError {
    /// The member is alive, or suspected and may still refute that.
    #[error("the member {}; only members that have failed or left can be forgotten", describe(*status))]
    Live {
        /// Its status.
        status: MemberStatus,
    },
    /// Membership has ended: this node has left, or another process uses its key.
    #[error("membership has ended; ask another member")]
    Over,
    /// This node knows no member with this id.
    #[error("no member has this id; it may have been forgotten before")]
    Unknown,
}

rumormill_primitives::readable_debug!(ForgetError);

fn describe(status: MemberStatus) -> &'static str {
    match status {
        MemberStatus::Alive => "is alive",
        MemberStatus::Suspected => "is suspected, and may refute that within seconds",
        MemberStatus::Failed => "has failed",
        MemberStatus::Left => "has left",
    }
}

/// The statement that a member was forgotten on request, and with which version of its record.
///
/// It is not signed: a member believes it of any live one, and only about members that have failed or
/// left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forgotten {
    pub(crate) node: NodeId,
    pub(crate) version: Version,
}

/// The kind of update that it is. It is only sent in messages of its own.
pub(crate) const FORGOTTEN_UPDATE: u8 = 5;
/// Bytes of the update.
pub(crate) const FORGOTTEN_LEN: usize = 1 + 32 + 8 + 4;

impl Forgotten {
    pub(crate) fn encode(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(FORGOTTEN_LEN);
        buf.put_u8(FORGOTTEN_UPDATE);
        buf.put_slice(&self.node.0);
        buf.put_u64(self.version.epoch);
        buf.put_u32(self.version.n);
        buf.freeze()
    }

    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let node = NodeId(array(rest)?);
        Ok(Self { node, version: Version { epoch: rest.try_get_u64()?, n: rest.try_get_u32()? } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_status() {
        let check = |status, expected: &str| {
            let text = ForgetError::Live { status }.to_string();
            assert!(text.contains(expected), "{text}");
        };
        check(MemberStatus::Alive, "is alive");
        check(MemberStatus::Suspected, "is suspected");
    }
}
