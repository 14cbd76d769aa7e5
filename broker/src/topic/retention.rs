//! The messages that a fanout topic keeps for later subscribers.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

use super::{
    Capacity, ConnId,
    log::{Log, Position},
    subscriber::Subscriber,
};
use crate::{Retention, wire::LENGTH_PREFIX_LEN};

/// The messages that a topic keeps. They are in the log because of a subscriber that takes none, and
/// whose queue has limits of its own.
#[derive(Debug)]
pub(super) struct Retained {
    limits: Capacity,
    max_age: Option<Duration>,
    subscriber: Subscriber,
    /// When messages came. Times that are close are merged.
    arrivals: VecDeque<Arrival>,
}

/// When some messages came.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    first: Instant,
    last: Instant,
    /// The number after the last of them.
    end: u64,
}

impl Retained {
    /// Starts to keep messages at the end of a log. `None` if there is nothing to keep.
    pub(super) fn new(retention: Retention, max: Capacity, log: &Log) -> Option<Self> {
        let mut retained = Self {
            limits: Capacity { messages: 0, bytes: 0 },
            max_age: None,
            subscriber: Subscriber::new(ConnId::BROKER, 0, log.end()),
            arrivals: VecDeque::new(),
        };
        retained.configure(retention, max);
        (!retained.is_off()).then_some(retained)
    }

    /// Changes the limits. They are those of a subscriber's queue at most, so that a new subscriber
    /// can get everything.
    pub(super) fn configure(&mut self, retention: Retention, max: Capacity) {
        let Retention { messages, bytes, max_age } = retention;
        self.limits = Capacity {
            messages: max.messages.min(messages as u64),
            bytes: max.bytes.min(bytes as u64),
        };
        self.max_age = max_age;
    }

    /// Returns whether no messages are kept any more.
    pub(super) fn is_off(&self) -> bool {
        self.limits.messages == 0
    }

    /// Returns the position of the oldest message.
    pub(super) fn start(&self) -> Position {
        self.subscriber.at()
    }

    /// Returns the number of the first message that is not older than `age`, or of one that came
    /// shortly before.
    pub(super) fn since(&self, now: Instant, age: Duration) -> u64 {
        let before = self.arrivals.iter().take_while(|arrival| arrival.last + age < now).last();
        let start = self.start().seq;
        before.map_or(start, |arrival| start.max(arrival.end))
    }

    /// Notes that messages have come, and drops those that are too many or too old.
    pub(super) fn update(&mut self, now: Instant, log: &mut Log) {
        let start = self.start().seq;
        let end = log.end();
        if self.arrivals.back().map_or(start, |arrival| arrival.end) < end.seq {
            let step = self.max_age.unwrap_or(DEFAULT_AGE) / TIME_STEPS;
            match self.arrivals.back_mut() {
                Some(arrival) if now < arrival.first + step => {
                    arrival.last = now;
                    arrival.end = end.seq;
                }
                _ => self.arrivals.push_back(Arrival { first: now, last: now, end: end.seq }),
            }
        }
        self.subscriber.drop_oldest(log, self.limits);
        if let Some(max_age) = self.max_age {
            while let Some(arrival) = self.arrivals.front().copied()
                && arrival.first + max_age <= now
            {
                self.arrivals.pop_front();
                let messages = end.seq - arrival.end;
                self.subscriber.drop_oldest(log, Capacity { messages, bytes: u64::MAX });
            }
        }
        let start = self.start().seq;
        while self.arrivals.len() > 1
            && self.arrivals.front().is_some_and(|arrival| arrival.end <= start)
        {
            self.arrivals.pop_front();
        }
        while MAX_ARRIVALS < self.arrivals.len() {
            self.arrivals.pop_front();
        }
        log.prune();
    }

    /// Drops the older half of the messages, and the last one if it is alone. Returns how many.
    pub(super) fn drop_half(&mut self, log: &mut Log) -> u64 {
        let messages = self.subscriber.queued(log.end()).seq / 2;
        let dropped = self.subscriber.drop_oldest(log, Capacity { messages, bytes: u64::MAX });
        log.prune();
        dropped
    }

    /// Returns the bytes of the messages in blocks.
    pub(super) fn len(&self, log: &Log) -> u64 {
        let kept = self.subscriber.queued(log.end());
        kept.bytes + kept.seq * LENGTH_PREFIX_LEN as u64
    }

    /// Returns when the last message came.
    pub(super) fn last_arrival(&self) -> Option<Instant> {
        Some(self.arrivals.back()?.last)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.arrivals.front()?.first + self.max_age?)
    }

    pub(super) fn is_empty(&self, log: &Log) -> bool {
        self.start() == log.end()
    }
}

/// How many times an age is divided into.
const TIME_STEPS: u32 = 64;
/// The age whose parts are known if messages have no maximum age.
const DEFAULT_AGE: Duration = Duration::from_secs(3_600);
/// The maximum number of known times.
const MAX_ARRIVALS: usize = 1_024;
