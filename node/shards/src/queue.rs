//! Decides which calls may wait for a busy key. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// The calls that wait for one key, and how long its handlers take. It ends with the last call, and its estimates too.
#[derive(Default)]
pub(crate) struct Queue {
    bytes: usize,
    kinds: Vec<Kind>,
    /// When a call has last found the queue short.
    since: Option<Instant>,
}

/// A call in a [`Queue`].
#[derive(Clone, Copy)]
pub(crate) struct Queued {
    name: &'static str,
    pub(crate) bytes: usize,
}

/// The calls of one type.
struct Kind {
    name: &'static str,
    waiting: u32,
    /// The times of the last two handlers. The shorter one counts, so one slow handler gets no call refused.
    times: [Duration; 2],
}

impl Queue {
    /// Adds a call of `len` bytes, unless it would be late or take the room of other keys. All queues together have
    /// `total` bytes.
    pub(crate) fn push(
        &mut self,
        name: &'static str,
        len: usize,
        total: usize,
        time_left: Duration,
        now: Instant,
    ) -> Option<Queued> {
        let wait: Duration = self.kinds.iter().map(|kind| kind.time() * kind.waiting).sum();
        if wait < usable(time_left) / 2 {
            self.since = Some(now);
        }
        // A few slow handlers say little about the next ones, so a short slowdown gets no call refused.
        let has_lasted = now - *self.since.get_or_insert(now) >= time_left / 3;
        // A key may take as much as is still free. So any number of hot keys leave room for another one.
        let has_room = self.bytes < MAX_QUEUED_BYTES.saturating_sub(total);
        if !has_room || (has_lasted && wait + self.kind(name).time() > usable(time_left)) {
            return None;
        }
        let bytes = len + CALL_OVERHEAD;
        self.bytes += bytes;
        self.kind(name).waiting += 1;
        Some(Queued { name, bytes })
    }

    pub(crate) fn remove(&mut self, call: Queued) {
        self.bytes -= call.bytes;
        self.kind(call.name).waiting -= 1;
    }

    /// Whether a handler that begins now will probably end in time.
    pub(crate) fn can_finish(&mut self, name: &'static str, time_left: Duration) -> bool {
        self.kind(name).time() <= usable(time_left)
    }

    pub(crate) fn on_handled(&mut self, name: &'static str, time: Duration, time_left: Duration) {
        // A handler that was dropped at its deadline would have taken longer.
        let time = if time_left.is_zero() { 2 * time } else { time };
        let times = &mut self.kind(name).times;
        *times = [times[1], time];
    }

    fn kind(&mut self, name: &'static str) -> &mut Kind {
        match self.kinds.iter().position(|kind| kind.name == name) {
            Some(index) => &mut self.kinds[index],
            None => self.kinds.push_mut(Kind { name, waiting: 0, times: [Duration::ZERO; 2] }),
        }
    }
}

impl Kind {
    fn time(&self) -> Duration {
        self.times[0].min(self.times[1])
    }
}

/// Returns the part of a call's time that it may plan with. The rest is for its save and its reply.
pub(crate) fn usable(time_left: Duration) -> Duration {
    time_left / 5 * 4
}

/// The calls of one type that run or wait. That is twice what the queues hold, so they leave room for idle keys.
pub(crate) const MAX_CALLS: usize = 2 * MAX_QUEUED_BYTES / CALL_OVERHEAD;
/// The calls that wait for any key of a placement. One key gets half of it, and its further calls fail with `Busy`.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// What a waiting call counts for beyond its length.
const CALL_OVERHEAD: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hot_keys_leave_room_for_another_key() {
        let mut total = 0;
        let mut fill = || {
            let mut queue = Queue::default();
            let mut count = 0;
            while let Some(call) = queue
                .push("a", 0, total, Duration::MAX, Instant::now())
                .filter(|_| count < MAX_CALLS)
            {
                total += call.bytes;
                count += 1;
            }
            count
        };
        assert_eq!([fill(), fill(), fill()], [16_384, 8192, 4096]);
    }
}
