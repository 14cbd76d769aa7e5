//! The zone of this node, and the other zones that its batches cross into.

use crate::{
    broadcast::tree::{ring::has_fan_out, zones::Scope},
    encoding::{Zone, pack_zone, unpack_zone},
    signed::{
        record::{Profile, RecordState},
        signer::Signer,
    },
    swim::Swim,
    time::Time,
};

impl<S: Signer + ?Sized> Swim<S> {
    /// Sets the zone of this node. If it has changed, a new record announces it.
    pub fn set_zone(&mut self, now: Time, name: Option<&str>) {
        let zone = name.map_or(Zone::NONE, Zone::named);
        if !self.is_over && self.own.state == RecordState::Alive && zone != self.tree.zone {
            self.handle_pause(now);
            self.tree.zone = zone;
            self.reissue(RecordState::Alive, now);
        }
    }

    /// The profile for the next record. It has no zone if the addresses leave no room for that.
    pub(in crate::swim) fn with_zone(&self, plain: Profile) -> Profile {
        let mut profile = plain.clone();
        pack_zone(&mut profile.addresses, self.tree.zone);
        if profile.check().is_ok() { profile } else { plain }
    }

    /// The zone in which the members see this node.
    pub(super) fn zone(&self) -> Zone {
        unpack_zone(&self.own.addresses)
    }

    /// The zones that get one copy each of this node's batches; none if one tree has to serve all members.
    pub(super) fn other_zones(&mut self) -> Vec<Zone> {
        let own = self.zone();
        let ring = &self.tree.ring;
        if !ring.has_fan_out || !has_fan_out(&self.own) || (!ring.has_zones && own == Zone::NONE) {
            return Vec::new();
        }
        self.refresh_scope(Scope::Zone(own));
        self.tree.zones.others(own)
    }

    /// Brings the rings up to date that forwards of this scope need.
    pub(super) fn refresh_scope(&mut self, scope: Scope) {
        self.refresh_ring();
        if scope != Scope::All {
            let live = self.table.iter().filter(|member| member.standing.is_live());
            self.tree.zones.refresh(self.table.digest(), live.map(|member| &member.record));
        }
    }
}
