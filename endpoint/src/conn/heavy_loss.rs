//! Replaces a stream whose flow loses so many packets that it mostly waits for retransmissions.
//!
//! Such a stream never stalls for good, and a transport hides its losses. They show as *silences*: times in which an
//! ack that was asked for does not come. A busy peer causes silences too, but on all its conns. So once they add up,
//! another conn is probed, and the stream is replaced only if the peer keeps answering there.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};

use crate::{
    conn::{
        context::ConnContext,
        link::{Link, Scope},
    },
    dial::requests::DialReason,
    peer::{conns::ConnRole, route::silences::Silences},
};

impl ConnContext {
    /// Watches the silences of this conn. It sets a timer only while its window waits for an ack. Cancel-safe.
    pub(super) async fn watch_losses(&self, role: ConnRole) -> Infallible {
        // An older peer is also silent for a second while it waits for its inbox.
        if self.is_lossy() || self.link.scope() != Scope::Network || !self.peer.answers_probes() {
            return pending().await;
        }
        let mut silences = Silences::default();
        loop {
            let began = self.next_silence().await;
            silences.on_begun(began, self.link.lock().sent_frames.delivered());
            if self.shows_heavy_loss(began, &mut silences).await {
                silences = Silences::default();
                self.leave_lossy_flow(role);
            }
        }
    }

    /// Waits until an ack is late, and returns since when it is missing.
    async fn next_silence(&self) -> Instant {
        loop {
            let patience = MIN_SILENCE + 2 * self.round_trip();
            match self.silent_since() {
                None => self.link.prompt_ack_awaited().await,
                Some(since) if since.elapsed() >= patience => return since,
                Some(since) => sleep_until(since + patience).await,
            }
        }
    }

    /// Follows a silence until it ends, or until the evidence is enough.
    async fn shows_heavy_loss(&self, began: Instant, silences: &mut Silences) -> bool {
        // After a single pause of the peer, unanswered probes would make another conn overdue, too.
        let is_probing = silences.are_suspicious() && self.shared.restraint().slowdown == 1;
        // Datagrams come first, where a lost probe holds up no other.
        let mut witness = self.peer.with_conns(|conns| {
            conns.links().find(|other| is_probing && !Arc::ptr_eq(other, &self.link)).cloned()
        });
        let mut interval = MIN_SILENCE / 2 + self.round_trip();
        let mut rounds = 0..MAX_ROUNDS;
        let mut answer_delay = None;
        while self.silent_since() == Some(began) {
            let now = Instant::now();
            if silences.on_silent(now, answer_delay) {
                return true;
            }
            if rounds.next().is_none() {
                witness = None;
                interval = (now - began) / 2;
            }
            if let Some(witness) = &witness {
                witness.probe();
            }
            sleep_until(now + interval).await;
            answer_delay = witness.as_ref().and_then(|witness| delay_of_answer(witness, now));
        }
        tracing::debug!(?silences, "an ack was late");
        false
    }

    fn round_trip(&self) -> Duration {
        self.link.lock().sent_frames.window().rtt().min()
    }

    /// Returns since when an ack has been missing that the peer sends at once; `None` if there is another reason
    /// for that than the path.
    fn silent_since(&self) -> Option<Instant> {
        let state = self.link.lock();
        let sent = &state.sent_frames;
        // One side waits for its inbox.
        if sent.is_read_paused() || sent.is_bulk_ack_repeated() {
            return None;
        }
        Some(sent.prompt_ack_due()?.max(state.pending_acks.last_busy()))
    }

    fn leave_lossy_flow(&self, role: ConnRole) {
        let Self { shared, peer, link, .. } = self;
        let now = Instant::now();
        if link.is_replaced() {
            return;
        }
        if peer.with_routes(|routes| routes.any(|health| health.defers_redials(now))) {
            return tracing::debug!("the conn loses many packets, but so did the one before it");
        }
        if peer.with_health(link.addr(), |health| health.on_heavy_loss(now))
            && let Some(unreported) = shared.route_warnings.lock().admit(now)
        {
            tracing::warn!(
                node = %peer.node(),
                addr = %link.addr(),
                unreported = (unreported > 0).then_some(unreported),
                "a connection seems to lose many packets, so another one is dialled"
            );
        }
        shared.dials.request_dial(peer, role, DialReason::Doubt);
    }
}

/// Returns how much longer than its shortest round trip a conn took to answer a probe; `None` if it has not.
fn delay_of_answer(link: &Link, probed: Instant) -> Option<Duration> {
    let sent = &link.lock().sent_frames;
    let acked = sent.last_ack().filter(|_| sent.worked_at() >= probed)?;
    Some((acked - probed).saturating_sub(sent.window().rtt().min()))
}

/// How late an ack may be beyond two round trips. A single loss is repaired sooner.
pub(super) const MIN_SILENCE: Duration = Duration::from_millis(50);
/// How often the other conn is probed during one silence.
const MAX_ROUNDS: u32 = 12;
