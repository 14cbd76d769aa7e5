//! Makes sure that a shared value outlives a holder that drops it or leaves.

use std::time::Duration;

use rumormill_gossip::MemberStatus;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::warn;

use super::{Failure, Holder, RETRY_PAUSE};
use crate::shared::{Merge, holders::Peer};

/// What has become of the attempt to give a holder what it lacks.
#[derive(Clone, Copy)]
enum Gift {
    Taken,
    /// Nothing was sent, since the holder is handing the value over itself.
    Leaving,
    /// Nothing was sent, since the holder may lack the whole value.
    Unsynced,
}

impl<T: Merge> Holder<T> {
    /// Waits for the open pushes. Then it makes sure that another holder has all that this one has, since
    /// a push may have failed, or may have begun before the holders were known.
    pub(super) async fn hand_over(&self) {
        let is_default = self.value.lock().is_default();
        let former = self.holders().peers;
        self.backlog.delivered().await;
        if is_default {
            return;
        }
        timeout(self.driver.timeout, self.driver.has_states()).await.unwrap_or_default();
        let deadline = Instant::now() + HAND_OVER_TIMEOUT;
        while let Err(failure) = self.give_to_a_child(&former).await {
            if failure == Failure::Refused || Instant::now() >= deadline {
                warn!(
                    value = self.key(),
                    ?failure,
                    "no other holder has taken a shared value; changes of this node may be lost"
                );
                return;
            }
            sleep_until(Instant::now() + RETRY_PAUSE).await;
        }
    }

    /// Succeeds if a child that stays has the value now, or no child stays and no `former` holder has
    /// failed. The error is [`Failure::Refused`] only if another attempt is of no use.
    async fn give_to_a_child(&self, former: &[Peer]) -> Result<(), Failure> {
        let mut unsynced = Vec::new();
        let mut failures = Vec::new();
        for peer in self.holders().children(self.driver.node) {
            match self.give(peer.node).await {
                Ok(Gift::Taken) => return Ok(()),
                Ok(Gift::Leaving) => (),
                Ok(Gift::Unsynced) => unsynced.push(peer.node),
                Err(failure) => failures.push(failure),
            }
        }
        for to in unsynced {
            match self.send_snapshot(to).await {
                Ok(()) => return Ok(()),
                Err(failure) => failures.push(failure),
            }
        }
        // This node may be the one that is cut off.
        let view = self.driver.view();
        let mut departed = former.iter().filter_map(|peer| view.departed(peer.node));
        if departed.any(|gone| gone.status == MemberStatus::Failed) {
            failures.push(Failure::NoReply);
        }
        failures.into_iter().min_by_key(|failure| *failure == Failure::Refused).map_or(Ok(()), Err)
    }

    async fn give(&self, to: NodeId) -> Result<Gift, Failure> {
        let status = self.probe(to, &self.summary()).await?;
        let needs_whole = match &status.summary {
            _ if status.is_leaving => return Ok(Gift::Leaving),
            _ if !status.is_synced => return Ok(Gift::Unsynced),
            Some(theirs) => !self.send_changes(to, &self.summary(), theirs).await?,
            None => self.differs(to).await == Ok(true),
        };
        if needs_whole {
            self.send_snapshot(to).await?;
        }
        Ok(Gift::Taken)
    }
}

/// How long a hand-over is repeated while the other holders do not reply.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(60);
