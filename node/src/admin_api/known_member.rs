//! What the events of the admin API say of a member.

use rumormill_transport_api::Addr;

/// The name and the addresses of a member.
#[derive(Clone, Debug)]
pub(super) struct KnownMember {
    pub(super) name: Box<str>,
    pub(super) addresses: Box<[Addr]>,
}
