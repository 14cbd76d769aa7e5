//! Replaces a stream that has stalled, long before its timeout.
//!
//! A firewall or a NAT that drops a conn tells neither end. From here it looks like a peer that is slow
//! or paused, whose conns have to stay. So an overdue ack only starts a search: other conns are probed,
//! routes are dialled, and a relay is requested. The stream is closed only if the peer answers there.

use std::{future::pending, mem::take, sync::Arc, time::Duration};

use rumormill_transport_api::{Addr, Delivery};
use tokio::time::{Instant, sleep_until};

use crate::{
    conn::context::ConnContext,
    flow::PROGRESS_TIMEOUT,
    link::{Link, Scope},
    peer::{Peer, conns::ConnRole, dialer::DialReason, retransmits::Holder, route::health::Stall},
    shared::Shared,
};

impl ConnContext {
    /// Waits until this conn is silent although its peer answers elsewhere. Cancel-safe.
    pub(super) async fn stalled(&self, role: ConnRole) {
        // Datagrams have a short timeout.
        if self.is_lossy() {
            return pending().await;
        }
        let read = self.shared.config.timeouts.read;
        loop {
            self.overdue(read * OVERDUE_PERCENT / 100).await;
            if self.is_only_slow() {
                sleep_until(Instant::now() + read).await;
            } else if self.is_bypassed(role, read * GRACE_PERCENT / 100).await {
                tracing::debug!("the conn has stalled, and the peer answers on another one");
                return self
                    .peer
                    .with_health(self.link.addr(), |health| health.on_bypassed(Instant::now()));
            }
        }
    }

    /// Blames the route of a stream that hands a lane over, if it was silent while the peer answered.
    pub(super) fn note_stall(&self, holder: &Holder) {
        let peer = &self.peer;
        let Holder { link, session } = holder;
        let now = Instant::now();
        let overdue_at = {
            let state = link.lock();
            // A peer that waits for its inbox only repeats its acks, and seldom.
            let is_read = !state.sent_frames.is_bulk_ack_repeated();
            let Some(expected) = state.sent_frames.next_ack_at().filter(|_| is_read) else {
                return;
            };
            expected.max(state.pending_acks.last_busy()) + PROGRESS_TIMEOUT
        };
        let is_direct_stream =
            link.delivery() == Delivery::Stream && link.scope() != Scope::Relayed;
        let is_same_session = peer.live_session() == Some(session.theirs.session);
        if overdue_at > now || !is_direct_stream || !is_same_session {
            return;
        }
        let links = peer.links();
        let has_answered = |other: &&Arc<Link>| other.lock().sent_frames.worked_at() >= overdue_at;
        let Some(other) = links.iter().filter(has_answered).max_by_key(|it| it.since()) else {
            return;
        };
        let stall = {
            let sent = &link.lock().sent_frames;
            Stall {
                opened: link.since(),
                worked_at: sent.worked_at(),
                unacked: sent.window().unacked(),
            }
        };
        tracing::debug!(stalled = %link.addr(), answers_at = %other.addr(), "replacing a stalled conn");
        let is_isolated = !link.is_stalled() && !self.shared.outages.lock().is_recent(now);
        if peer.with_health(link.addr(), |health| health.on_stalled(stall, is_isolated, now)) {
            self.shared.warn_of_stall(peer, link.addr(), "has done that before");
        }
    }

    /// Whether a new conn has just failed to help, so that the link is slow. Only the timeout ends this one then.
    fn is_only_slow(&self) -> bool {
        let read = self.shared.config.timeouts.read;
        let now = Instant::now();
        self.peer.with_routes(|routes| {
            !routes.health(self.link.addr()).explains_stall(self.link.since())
                && routes.any(|health| health.was_bypassed_within(read, now))
        })
    }

    /// Waits until a frame has had no ack for `patience`, and the ack cannot be queued behind other frames.
    /// Single frames of the peer are no answer: a link may be dead in one direction only.
    async fn overdue(&self, patience: Duration) {
        let mut has_waited = false;
        loop {
            let (expected, busy) = {
                let state = self.link.lock();
                (state.sent_frames.ack_expected_at(), state.pending_acks.last_busy())
            };
            let stretched = patience * self.shared.slowdown_for(&self.peer);
            let now = Instant::now();
            let has_read = take(&mut has_waited);
            match expected.map(|expected| expected.max(busy) + stretched) {
                None => self.link.ack_awaited().await,
                // A call may come meanwhile, which ends the stretch.
                Some(overdue) if overdue > now => sleep_until(overdue.min(now + patience)).await,
                Some(_) if has_read => return,
                // After a pause of this process, timers fire before the read loop has opened the frames that have
                // arrived meanwhile. The ack may be among them.
                Some(_) => {
                    sleep_until(now + READ_DELAY).await;
                    has_waited = true;
                }
            }
        }
    }

    /// Searches for other conns until the peer answers. Returns false if it does so on this one, and
    /// otherwise aborts those on which it does not. A peer that resumes after a pause answers on all of
    /// them within `grace`.
    async fn is_bypassed(&self, role: ConnRole, grace: Duration) -> bool {
        let Self { shared, peer, link, .. } = self;
        let since = Instant::now();
        let is_busy = |link: &Arc<Link>| link.lock().pending_acks.last_busy() >= since;
        // Frames that arrive on another conn are no answer: the ack may be queued behind them.
        let has_answered = |link: &Arc<Link>| link.lock().sent_frames.worked_at() >= since;
        // A peer that reads nothing repeats its last ack.
        let has_acked = || link.lock().sent_frames.last_ack() >= Some(since);
        let others = || {
            let mut links = peer.links();
            links.retain(|other| !Arc::ptr_eq(other, link));
            links
        };
        others().iter().chain([link]).for_each(|link| link.probe());
        shared.outages.lock().on_overdue(peer.id, since);
        // The routes to a peer often share their path.
        peer.with_routes(|routes| routes.for_each(|health| health.on_overdue(since)));
        shared.dials.request_dial(peer, role, DialReason::Overdue(since));
        if self.may_dial_too(role) {
            shared.dials.request_dial(peer, role.substitute(), DialReason::Doubt);
        }
        let mut answered_elsewhere = None;
        while !(has_acked() || is_busy(link)) {
            if answered_elsewhere.is_none() && others().iter().any(has_answered) {
                answered_elsewhere = Some(Instant::now());
            }
            match answered_elsewhere {
                // The frames would stall another conn on the same path, just before the right one is there.
                Some(_) if peer.expects_stream() && !link.is_replaced() => (),
                Some(answered) if answered.elapsed() >= grace => {
                    let is_dead = |link: &&Arc<Link>| !has_answered(link) && !is_busy(link);
                    others().iter().filter(is_dead).for_each(|dead| dead.abort());
                    return true;
                }
                // A relay would share the full link, and only add to it.
                None if others().iter().any(is_busy) => (),
                None if since.elapsed() >= grace && !link.set_stalled(true) => {
                    shared.outages.lock().on_unanswered(Instant::now());
                    // An error means that there is no subscriber.
                    shared.stalled_peers.send(peer.node()).ok();
                }
                Some(_) | None => (),
            }
            sleep_until(Instant::now() + grace / CHECKS_PER_GRACE).await;
        }
        peer.with_routes(|routes| routes.for_each(|health| health.on_late_ack(since)));
        link.set_stalled(false);
        false
    }

    /// Whether the peer has routes of both kinds, and no conn of the other kind than `role`.
    fn may_dial_too(&self, role: ConnRole) -> bool {
        let other = role.substitute();
        self.peer.with_routes(|routes| routes.has(role.delivery()) && routes.has(other.delivery()))
            && self.peer.with_conns(|conns| conns.link(other).is_none())
    }
}

impl Shared {
    pub(crate) fn warn_of_stall(&self, peer: &Peer, addr: &Addr, evidence: &str) {
        if let Some(unreported) = self.route_warnings.lock().admit(Instant::now()) {
            tracing::warn!(
                node = peer.id.node().map(tracing::field::display),
                stalled = %addr,
                unreported = (unreported > 0).then_some(unreported),
                "replaced a connection that has stalled while the peer answered on another, and its route \
                 {evidence}; unless the network has had outages, check its firewalls, NATs and tunnels"
            );
        }
    }
}

/// After how much of the read timeout an ack is overdue. A peer whose inbox is full repeats its acks
/// after a quarter.
const OVERDUE_PERCENT: u32 = 35;
/// How long the runtime and the transport get to pass on what has arrived, before an ack counts as overdue.
const READ_DELAY: Duration = Duration::from_millis(10);
/// How much of the read timeout other conns get before a relay is requested, and this one after they
/// have answered.
const GRACE_PERCENT: u32 = 5;
const CHECKS_PER_GRACE: u32 = 5;
