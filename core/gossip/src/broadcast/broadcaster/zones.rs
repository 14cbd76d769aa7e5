//! The zone of this node, and the other zones that its batches cross into.

use crate::{
    broadcast::{broadcaster::Broadcasting, tree::zones::Scope},
    encoding::{Zone, unpack_zone},
    signed::signer::Signer,
};

impl<S: Signer + ?Sized> Broadcasting<'_, S> {
    /// The zone in which the members see this node.
    pub(super) fn zone(&self) -> Zone {
        unpack_zone(&self.members.own.addresses)
    }

    /// The zones that get one copy each of this node's batches; none if one tree has to serve all members.
    pub(super) fn other_zones(&mut self) -> Vec<Zone> {
        let own = self.zone();
        if !self.tree.ring.has_zones && own == Zone::NONE {
            return Vec::new();
        }
        self.refresh_scope(Scope::Zone(own));
        self.tree.zones.others(own)
    }

    /// Brings the rings up to date that forwards of this scope need.
    pub(super) fn refresh_scope(&mut self, scope: Scope) {
        self.refresh_ring();
        if scope != Scope::All {
            let live = self.members.table.iter().filter(|member| member.standing.is_live());
            self.tree.zones.refresh(self.members.table.digest(), live.map(|member| &member.record));
        }
    }
}
