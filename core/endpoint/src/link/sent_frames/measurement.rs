//! A probe of a chosen length, whose ack an operator waits for.

use tokio::{
    sync::oneshot,
    time::{Duration, Instant},
};

use super::{SentFrame, SentFrames};
use crate::{ack::AnyAck, frame::Lane};

#[derive(Debug)]
pub(super) struct Measurement {
    stage: Stage,
    round_trip: oneshot::Sender<Duration>,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Requested {
        padding: usize,
    },
    /// The next frame has the probe.
    Sealing,
    Sent {
        lane: Lane,
        counter: u64,
        at: Instant,
    },
}

impl SentFrames {
    /// Has a probe with `padding` bytes be the next action, and returns the receiver of the time until its
    /// ack. It replaces an earlier measurement.
    pub(crate) fn measure(&mut self, padding: usize) -> oneshot::Receiver<Duration> {
        let (round_trip, receiver) = oneshot::channel();
        let stage = Stage::Requested { padding };
        self.measurement = Some(Box::new(Measurement { stage, round_trip }));
        self.request_probe();
        receiver
    }

    /// Returns the padding of the probe in the next frame.
    pub(crate) fn take_padding(&mut self) -> usize {
        let Some(measurement) = &mut self.measurement else { return 0 };
        let Stage::Requested { padding } = measurement.stage else { return 0 };
        measurement.stage = Stage::Sealing;
        padding
    }

    pub(super) fn begin_measurement(&mut self, frame: &SentFrame) {
        if let Some(measurement) = &mut self.measurement
            && matches!(measurement.stage, Stage::Sealing)
        {
            measurement.stage =
                Stage::Sent { lane: frame.lane, counter: frame.counter, at: frame.sent };
        }
    }

    pub(super) fn end_measurement(&mut self, ack: &AnyAck, now: Instant) {
        if let Some(Stage::Sent { lane, counter, at }) =
            self.measurement.as_ref().map(|it| it.stage)
            && lane == ack.lane()
            && ack.acks(counter)
            && let Some(measurement) = self.measurement.take()
        {
            // An error means that the caller has stopped waiting.
            measurement.round_trip.send(now - at).ok();
        }
    }
}
