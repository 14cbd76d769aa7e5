//! Tells the deliveries of a job apart. Frames name only the job, so a nack for a delivery that has timed
//! out would hit the next one.

use std::collections::BTreeMap;

use super::{delivery::Delivery, inbox::Unacked};

/// The redeliveries that a program has taken, and has neither acked nor nacked.
#[derive(Debug, Default)]
pub(super) struct Redeliveries {
    /// The serial of each, by its conn and its number. `redelivered` would not do, since it stops at 255.
    serials: BTreeMap<(u64, u64), u32>,
    last_serial: u32,
}

impl Redeliveries {
    /// Notes that the program takes redelivered messages, and returns their serial.
    pub(super) fn on_take(&mut self, messages: &Unacked) -> u32 {
        self.last_serial = self.last_serial.checked_add(1).unwrap_or(1);
        for seq in messages.seq..messages.seq + u64::from(messages.count) {
            self.serials.insert((messages.conn, seq), self.last_serial);
            if self.serials.len() > MAX_REDELIVERIES {
                self.serials.pop_first();
            }
        }
        self.last_serial
    }

    /// Returns whether the program has a later delivery of this message.
    pub(super) fn has_later(&self, delivery: &Delivery) -> bool {
        let serial = self.serials.get(&(delivery.conn, delivery.seq));
        serial.is_some_and(|serial| *serial != delivery.serial)
    }

    #[inline]
    pub(super) fn on_settled(&mut self, delivery: &Delivery) {
        self.serials.remove(&(delivery.conn, delivery.seq));
    }

    pub(super) fn clear(&mut self) {
        self.serials.clear();
    }
}

/// Beyond this, the oldest jobs are forgotten. Nothing else removes those that have timed out and gone to
/// other consumers.
const MAX_REDELIVERIES: usize = 65_536;
