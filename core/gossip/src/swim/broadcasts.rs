//! Passes broadcasts to the [broadcaster](crate::broadcast::broadcaster), and lends it what it needs.

use std::time::Duration;

use bytes::Bytes;

use crate::{
    broadcast::broadcaster::Broadcasting,
    encoding::{Zone, pack_zone},
    members::{leave::Leave, membership::Membership},
    signed::{
        batch::Entry,
        record::{Profile, RecordState},
        rumor::{BroadcastError, RumorId},
        signer::Signer,
    },
    swim::Swim,
    time::Time,
};

impl<S: Signer + ?Sized> Swim<S> {
    /// Returns the broadcaster, ready for a call.
    pub(crate) fn broadcasting(&mut self) -> Broadcasting<'_, S> {
        let Self { own, table, prober, config, signer, outbox, counters, .. } = self;
        let member_since = self.process.member_since;
        let members = Membership { own, table, prober, conns: &*self.conns, member_since };
        self.broadcaster.with(members, config, signer, outbox, counters, self.leave.as_mut())
    }

    /// Returns how many bytes of topic messages the uplink and the members take now.
    pub fn uplink_room(&mut self, now: Time) -> usize {
        self.broadcasting().uplink_room(now)
    }

    /// Notes how `late` a timer has fired, and for how long this node has had a `backlog` of messages.
    pub fn on_own_wait(&mut self, late: Duration, backlog: Duration) {
        self.broadcaster.on_own_wait(late, backlog);
    }

    /// Broadcasts a rumor to all members.
    ///
    /// A member that is connected to one that has the rumor gets it once, or a [`Gap`](crate::Gap) that covers
    /// it. This node does not receive it. It may be empty.
    ///
    /// # Errors
    /// [`BroadcastError`]; nothing was sent.
    pub fn broadcast(&mut self, now: Time, bytes: Bytes) -> Result<RumorId, BroadcastError> {
        if self.is_over || self.own.state == RecordState::Leaving {
            return Err(BroadcastError::Over);
        }
        self.handle_pause(now);
        self.broadcasting().start_rumor(now, bytes)
    }

    /// Publishes topic messages whose lengths and quota were checked. They share batches.
    ///
    /// # Errors
    /// [`BroadcastError::Over`]; nothing was sent.
    pub fn publish(
        &mut self,
        now: Time,
        entries: impl IntoIterator<Item = Entry>,
    ) -> Result<(), BroadcastError> {
        if self.is_over || self.own.state == RecordState::Leaving {
            return Err(BroadcastError::Over);
        }
        self.handle_pause(now);
        self.broadcasting().publish(now, entries);
        Ok(())
    }

    /// Sets the zone of this node. If it has changed, a new record announces it.
    pub fn set_zone(&mut self, now: Time, name: Option<&str>) {
        let zone = name.map_or(Zone::NONE, Zone::named);
        if !self.is_over && self.own.state == RecordState::Alive && zone != self.zone {
            self.handle_pause(now);
            self.zone = zone;
            self.reissue(RecordState::Alive, now);
        }
    }

    /// The profile for the next record. It has no zone if the addresses leave no room for that.
    pub(super) fn with_zone(&self, plain: Profile) -> Profile {
        let mut profile = plain.clone();
        pack_zone(&mut profile.addresses, self.zone);
        if profile.check().is_ok() { profile } else { plain }
    }

    /// Whether this node leaves, and members have not confirmed all of its topic messages.
    pub(crate) fn has_undelivered_topics(&self) -> bool {
        self.leave.as_ref().is_some_and(Leave::has_undelivered_topics)
    }
}
