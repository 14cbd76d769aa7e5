//! What arrives for a subscription to a pattern or of a group.

use super::{Entry, Gap, Inbox, Overrun, Phase, ReceivedBlock, State};
use crate::{
    Routing, TopicName,
    client::error::DisconnectReason,
    wire::{BrokerFrame, Deliver, GapReason, Malformed, Matched},
};

impl Inbox {
    /// Handles a frame of a topic that the subscription covers. The broker reports all gaps, so the
    /// numbers of the topics are not remembered here. Returns the number of messages.
    pub(in crate::client) fn matched(
        &self,
        matched: &Matched<'_>,
    ) -> Result<u32, DisconnectReason> {
        let mut state = self.lock();
        if !matches!(state.phase, Phase::Open) {
            return Ok(0);
        }
        match BrokerFrame::decode(&matched.frame)? {
            BrokerFrame::Deliver(deliver) => {
                let max_bytes = 2 * self.window as usize + super::MAX_EXCESS_BYTES;
                if max_bytes < state.unacked_bytes {
                    return Err(Overrun.into());
                }
                let Deliver { topic, first, redelivered, block } = deliver.annotated()?;
                let topic = Some(state.matched_topic(topic)?);
                let count = block.count();
                let len = matched.frame.len();
                let conn = state.conn;
                state.unacked_bytes += len;
                let received = ReceivedBlock { first, redelivered, block, conn, topic, len };
                state.entries.push_back(Entry::Block(received, Routing::Fanout));
                Ok(count)
            }
            BrokerFrame::Gap { topic, from, to, reason } => {
                let topic = state.matched_topic(topic)?;
                state.matched_gap(Gap { from, to, reason }, Some(topic));
                Ok(0)
            }
            _ => Err(DisconnectReason::Unexpected),
        }
    }
}

impl State {
    /// Returns a name from a frame. Most frames are about the same topic as the one before.
    fn matched_topic(&mut self, name: &str) -> Result<TopicName, Malformed> {
        if let Some(last) = self.last_topic.as_ref().filter(|last| last.as_str() == name) {
            return Ok(last.clone());
        }
        let topic: TopicName = name.parse().map_err(|_| Malformed::Text)?;
        self.last_topic = Some(topic.clone());
        Ok(topic)
    }

    /// Appends a gap. Gaps do not count for the window, so further ones are merged to one of unknown
    /// size after a number of them.
    pub(super) fn matched_gap(&mut self, gap: Gap, topic: Option<TopicName>) {
        self.gaps += 1;
        if self.gaps <= MAX_GAPS {
            self.entries.push_back(Entry::Gap(gap, topic));
        } else if !matches!(self.entries.back(), Some(Entry::Gap(_, None))) {
            self.entries.push_back(Entry::Gap(UNKNOWN_GAP, None));
        }
    }
}

impl From<Overrun> for DisconnectReason {
    fn from(_: Overrun) -> Self {
        Self::Overrun
    }
}

/// The gap after the conn was lost. The broker does not know what the subscription has missed.
pub(super) const UNKNOWN_GAP: Gap = Gap { from: 0, to: 0, reason: GapReason::Restarted };
/// The maximum number of gaps that an inbox holds.
const MAX_GAPS: usize = 1_024;
