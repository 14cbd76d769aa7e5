//! Acks that the peer has made for another conn.
//!
//! A frame that is handed over keeps its acks, so they arrive on a conn that they do not describe. Such an ack shows
//! that the peer has the frames which it names. It shows nothing about other frames, nor about the path of this conn.

use super::{AckOutcome, SentFrames};
use crate::ack::AnyAck;

impl SentFrames {
    /// Whether an ack has another format than those of this conn.
    pub(super) fn is_foreign(&self, ack: &AnyAck) -> bool {
        matches!(ack, AnyAck::Ranges(_)) != self.is_lossy
    }

    /// Removes the frames that the ack names.
    pub(super) fn on_foreign_ack(&mut self, ack: &AnyAck) -> AckOutcome {
        let mut outcome = AckOutcome::default();
        let covered = self.covered_by(ack);
        let later = self.frames.len() - covered;
        for _ in 0..covered {
            let Some(frame) = self.frames.pop_front() else { break };
            if frame.lane == ack.lane() && ack.names(frame.counter) {
                self.on_arrived(frame, &mut outcome);
            } else {
                self.frames.push_back(frame);
            }
        }
        self.frames.rotate_left(later);
        outcome
    }
}

#[cfg(test)]
mod tests {
    use rumormill_transport_api::Delivery;
    use tokio::time::{Duration, Instant};

    use super::*;
    use crate::{
        ack::Ack,
        frame::Lane,
        link::sent_frames::{SentFrame, tests::range_ack},
    };

    /// Returns a conn that has taken over large frames with these counters.
    fn taken_over(delivery: Delivery, counters: &[u64], now: Instant) -> SentFrames {
        let mut sent_frames = SentFrames::new(delivery, Duration::ZERO, now);
        if delivery == Delivery::Datagram {
            sent_frames.set_max_packet(1200);
        }
        for counter in counters {
            let frame = SentFrame::new(Lane::Bulk, *counter, vec![0; 3000].into(), now);
            sent_frames.on_sent(frame.with([0, 0, 1], true).again(now + Duration::from_secs(1)));
        }
        sent_frames
    }

    #[test]
    fn the_ack_of_another_conn_proves_nothing_about_this_path() {
        let bitmap = AnyAck::Bitmap(Ack { lane: Lane::Bulk, highest: 2, seen: 0 });
        for (delivery, ack) in
            [(Delivery::Datagram, bitmap), (Delivery::Stream, range_ack(Lane::Bulk, 2))]
        {
            let now = Instant::now();
            let mut sent_frames = taken_over(delivery, &[1, 2], now);
            let outcome = sent_frames.on_ack(&ack, None, now + Duration::from_secs(2));
            assert_eq!(outcome.carried, [0, 0, 1], "the peer has that frame");
            assert_eq!((outcome.longest, sent_frames.fragments_acked_at), (0, None));
            assert_eq!((sent_frames.worked_at(), sent_frames.last_ack()), (now, None));
            assert!(!sent_frames.is_recovering(Lane::Bulk), "the first frame is only in flight");
        }
    }

    #[test]
    fn the_ack_of_a_stream_does_not_cover_datagrams_below_its_bitmap() {
        let now = Instant::now();
        let mut sent_frames = taken_over(Delivery::Datagram, &[1], now);
        let ack = AnyAck::Bitmap(Ack { lane: Lane::Bulk, highest: 100, seen: 0 });
        sent_frames.on_ack(&ack, None, now);
        assert_eq!(sent_frames.oldest(Lane::Bulk), Some(1));
    }
}
