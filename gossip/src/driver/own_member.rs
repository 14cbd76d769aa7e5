//! This node as a member, for the layers that show it beside the others.

use tokio::sync::watch;

use crate::{
    MemberInfo, MemberStatus, RecordState, Signer, Swim,
    driver::{Gossip, member_list::unpack_all},
};

impl Gossip {
    /// Returns receivers of this node's own entry and of the other members. Both end with the membership.
    #[doc(hidden)]
    pub fn watch_records(&self) -> (watch::Receiver<MemberInfo>, watch::Receiver<Vec<MemberInfo>>) {
        (self.own_member.clone(), self.members.clone())
    }
}

/// Publishes the entry of this node, if it has signed a new record.
pub(super) fn update(sender: &watch::Sender<MemberInfo>, swim: &Swim<impl Signer>) {
    if sender.borrow().version != swim.own().version {
        sender.send_replace(info(swim));
    }
}

pub(super) fn info(swim: &Swim<impl Signer>) -> MemberInfo {
    let record = swim.own();
    let is_alive = record.state == RecordState::Alive;
    MemberInfo {
        node: record.node,
        name: record.name.clone(),
        addresses: unpack_all(&record.addresses),
        standing: if is_alive { MemberStatus::Alive } else { MemberStatus::Left },
        metadata: Some(swim.own_metadata()),
        version: record.version,
    }
}
