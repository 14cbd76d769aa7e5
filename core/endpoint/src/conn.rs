//! A conn to an authenticated peer, from its handshake to its end.
//!
//! This file reports its beginning and its end to the endpoint. The modules know only the [shared](crate::shared::Shared)
//! part of that.

pub(crate) mod context;
pub(crate) mod coop;
mod delivery;
mod handover;
pub(crate) mod in_use;
pub(crate) mod input_limiter;
mod long_frames;
mod read_ahead;
pub(crate) mod read_loop;
mod sender;
mod stall;
pub(crate) mod write_loop;

use std::{
    convert::Infallible,
    future::pending,
    mem::DropGuard,
    pin::pin,
    sync::{Arc, Once},
    time::Duration,
};

use bytes::Bytes;
use rumormill_pool::{
    ConnFailure,
    internal::{Opened, Permit},
};
use rumormill_transport_api::{AnyReader, AnyWriter, End};
use tokio::{
    runtime::Handle,
    time::{Instant, sleep_until, timeout},
};
use tracing::Instrument;

use crate::{
    conn::{
        context::{CloseReason, ConnContext},
        input_limiter::InputLimiter,
        write_loop::WriteLoop,
    },
    frame::Lane,
    handshake::Established,
    limits::accept::{AcceptPermit, Place},
    link::{Link, OPEN, Scope, sent_frames::AckTimeouts, wakeups::Part},
    peer::{
        conns::{ConnRole, Declined},
        dialer::{DialEvent, DialReason},
        retransmits::Holder,
        route::health::Failure,
        unsent::GiveUp,
        watch::StreamEnd,
    },
    session::RENEWAL_INTERVAL,
    shared::{headroom::Origin, inner::EndpointInner},
    stats::Rejected,
};

/// Runs a conn whose dialer has confirmed its handshake in `lane`, until it ends.
pub(crate) async fn run_connection(
    endpoint: &Arc<EndpointInner>,
    link: &Arc<Link>,
    lane: Lane,
    established: Established,
) {
    // A close may find out only with its last messages that this conn is dead.
    let _connector = endpoint.shared.dials.keep_connector();
    let node = established.peer.node();
    let remote = link.remote();
    endpoint.local_faults.on_reached(link.addr(), Instant::now());
    let span = tracing::debug_span!(parent: None, "conn", %node, %remote);
    let conn = pin!(run_established(endpoint, link, lane, established).instrument(span));
    link.wakeups().run(conn).await;
}

async fn run_established(
    endpoint: &Arc<EndpointInner>,
    link: &Arc<Link>,
    lane: Lane,
    established: Established,
) {
    let Established { peer, session, key, info, reader, writer, arrived, .. } = established;
    let (mut permit, accept_permit) = established.permits;
    let Some(_conn_count) = peer.count_conn(link) else {
        endpoint.counters.rejected(Rejected::Crowded);
        tracing::debug!("closed a conn: the peer has too many");
        // Without this, the peer would be dialled again at once.
        peer.on_dial_event(DialEvent::HungUp);
        return endpoint.ended(&peer);
    };
    let role = ConnRole::of_conn(info.caps.delivery, lane);
    let counters = endpoint.counters.transports.counters(info.remote.scheme());
    let peer = &peer;
    let holder = Arc::new(Holder { link: link.clone(), session: session.clone() });
    let context = Arc::new(ConnContext {
        shared: endpoint.shared.clone(),
        peer: peer.clone(),
        session,
        lane: role.lane(),
        max_frame: established.max_frame,
        // A conn must not keep a key longer than others may open its frames.
        key: key.map(|key| Arc::downgrade(&key)),
        offer: established.offer,
        sequence: established.sequence,
        is_dialled: link.dialer() == endpoint.us.node,
        is_invited: endpoint.is_only_invited(peer),
        runtime: Handle::current(),
        link: link.clone(),
        holder,
        via: Arc::new(info.remote.clone()),
        counters: counters.clone(),
        ack_timeouts: AckTimeouts::of(info.caps.delivery, endpoint.config.timeouts),
        warned_of_drop: Once::new(),
        acked: Default::default(),
        reservation: Default::default(),
        info,
    });
    let info = &context.info;
    let conn = Conn { endpoint, context: &context };
    if context.is_lossy() {
        let size = context.packet_size(&writer, Instant::now());
        let sent_frames = &mut link.lock().sent_frames;
        sent_frames.set_max_packet(context.max_packet());
        sent_frames.set_packet_size(size);
    }
    conn.begin(role);
    endpoint.stalled.lock().on_conn_opened(&context.session.reassembly);
    let since = Instant::now();
    let _active =
        counters.open(if context.is_dialled { Opened::Dialled } else { Opened::Accepted });
    let handover = DropGuard::new((), |()| hand_over_at_end(&context));
    let input_limiter = InputLimiter::new(info, established.last_flight);
    let reason = {
        let closed = pin!(async {
            tokio::select! {
                biased;
                () = link.aborted() => (),
                () = endpoint.admission_ended(peer, established.rules, established.expires) => (),
                never = conn.hold_permit(&mut permit, accept_permit.as_ref()) => match never {},
                never = conn.renew_when_due(role) => match never {},
            }
        });
        let stalled = pin!(context.stalled(role));
        tokio::select! {
            biased;
            () = link.wakeups().part(Part::Close, closed) => CloseReason::LocallyClosed,
            reason = conn.run(reader, writer, input_limiter, arrived) => reason,
            () = link.wakeups().part(Part::Stall, stalled) => CloseReason::Broken(ConnFailure::Silent),
        }
    };
    tracing::debug!(?reason, is_replaced = link.is_replaced(), after = ?since.elapsed(), "closed");
    conn.keep_received((permit, accept_permit));
    if endpoint.tasks.is_closed() && reason == CloseReason::Clean && info.caps.end == End::None {
        // No ack can arrive any more, but the transport has accepted the frames.
        let missing = link.lock().sent_frames.take_missing();
        peer.give_up_frames(&missing, GiveUp::Closed);
    }
    // A peer that completes the handshake and hangs up, again and again, must not be dialled
    // without a pause. Nor may an attacker that sees the frames cause that with stateless resets.
    let may_dial = !endpoint.tasks.is_closed() || peer.outbox.is_addressed();
    if since.elapsed() < MIN_STABLE_LIFETIME && !link.is_replaced() && may_dial {
        peer.on_dial_event(DialEvent::HungUp);
    }
    if let CloseReason::Broken(why) = reason {
        conn.on_broken(why);
    }
    peer.withdraw(link);
    if reason == CloseReason::Broken(ConnFailure::Cut) {
        conn.on_cut();
    }
    drop(handover);
    endpoint.ended(peer);
}

/// A conn with its whole endpoint.
struct Conn<'a> {
    endpoint: &'a Arc<EndpointInner>,
    context: &'a Arc<ConnContext>,
}

impl Conn<'_> {
    /// Makes this the conn of its role, unless another one has precedence.
    fn begin(&self, role: ConnRole) {
        let endpoint = self.endpoint;
        let ConnContext { peer, link, session, offer, key, is_dialled, .. } = &**self.context;
        peer.on_features_stated(session.theirs.session, offer.features);
        peer.set_answers_probes(key.is_some());
        if let Some(addr) = link.route() {
            peer.with_routes(|routes| routes.set_answered(addr, true));
        }
        peer.with_routes(|routes| routes.on_transport_worked(link.addr().scheme()));
        match peer.offer(role, link) {
            Ok(before) => {
                let replaced = before.as_ref().map(|before| before.remote());
                tracing::debug!(?role, is_dialled, scope = ?link.scope(), ?replaced, "in use");
                // A pause of two seconds is enough to replace a stream, and the path is the same as before.
                // The listener is the first to switch, so it may have closed the old stream already.
                let window = match &before {
                    Some(old) => Some((old.scope(), old.lock().sent_frames.window().size())),
                    None => peer.with_conns(|conns| conns.last_window(role)),
                };
                if let Some((_, size)) = window.filter(|(scope, _)| *scope == link.scope()) {
                    link.lock().sent_frames.inherit_window(size);
                }
                endpoint.connected(peer);
                if let Some(relayed) = peer.take_bypassed_relay() {
                    tracing::debug!(relay = %relayed.remote(), "datagrams replace a relayed conn");
                }
                peer.substitute_unroutable();
                // Another conn may carry the lane that this one was dialled for.
                endpoint.shared.dials.dial_for_all(peer);
            }
            Err(Declined) => {
                tracing::debug!(?role, is_dialled, "not used: the peer has a better conn");
                link.mark_replaced();
            }
        }
        // Also for a declined conn: a search for a better route may have dialled it, and goes on.
        ConnRole::ALL.iter().for_each(|role| endpoint.shared.dials.restore_if_worse(peer, *role));
        if endpoint.tasks.is_closed() {
            peer.drain_conn(link);
        }
    }

    /// Holds the permit of the conn, which may be evicted from now on. A provisional permit is replaced
    /// while the conn is in use already; if no idle conn gives way in time, this one is closed.
    async fn hold_permit(
        &self,
        permit: &mut Permit,
        accepted: Option<&AcceptPermit>,
    ) -> Infallible {
        let endpoint = self.endpoint;
        let ConnContext { link, info, .. } = &**self.context;
        if permit.is_provisional {
            let deadline = Instant::now() + endpoint.config.timeouts.dial;
            if let Ok(regular) = endpoint.conn_limiter.acquire(deadline).await {
                *permit = regular;
            } else {
                endpoint.refusal_log.crowded(&info.remote, "max_conns are open", Instant::now());
                endpoint.counters.rejected(Rejected::Crowded);
                link.drain();
            }
        }
        endpoint.conn_limiter.register(Arc::<Link>::downgrade(link));
        let origin = accepted.map_or(Origin::Dialled, |permit| Origin::Accepted(permit.source()));
        endpoint.headroom.register(link, origin);
        pending().await
    }

    /// Has the conn replaced when its transport requests that, until another one has taken its place.
    async fn renew_when_due(&self, role: ConnRole) -> Infallible {
        let ConnContext { shared, peer, link, info, .. } = &**self.context;
        if let Some(renewal) = &info.renewal {
            renewal.due().await;
            while link.state() == OPEN {
                shared.dials.request_dial(peer, role, DialReason::NewKey);
                sleep_until(Instant::now() + RENEWAL_INTERVAL).await;
            }
        }
        pending().await
    }

    /// Keeps what the conn has acked and not delivered.
    fn keep_received(&self, place: Place) {
        self.context.keep_acked(place);
        let session = &self.context.session.reassembly;
        let max_bytes = self.endpoint.config.inbox.bytes;
        self.endpoint.stalled.lock().on_conn_ended(session, max_bytes, Instant::now());
    }

    /// Counts the failure of this conn, and of its route unless a new conn uses that.
    fn on_broken(&self, why: ConnFailure) {
        let endpoint = self.endpoint;
        let ConnContext { peer, link, .. } = &**self.context;
        self.context.counters.broke(why);
        // Over datagrams, a peer dials from the address at which it can be dialled.
        let addr = link.addr();
        let is_successor = |other: &Arc<Link>| other.route() == Some(addr) && other.is_after(link);
        if !(link.is_replaced() && peer.with_conns(|conns| conns.links().any(is_successor))) {
            let mut rng = endpoint.rng();
            let problem = broken(why).into();
            peer.with_routes(|routes| {
                routes.on_failure(addr, Failure::Conn, problem, Instant::now(), &mut *rng)
            });
        }
    }

    /// Reports that this conn was cut while it was in use, as by the end of the peer's process.
    fn on_cut(&self) {
        let endpoint = self.endpoint;
        let ConnContext { peer, link, info, .. } = &**self.context;
        if link.state() != OPEN {
            return;
        }
        if self.context.is_lossy() {
            peer.with_routes(|routes| routes.set_answered(&info.remote, true));
        }
        let is_settled = link.lock().sent_frames.is_settled();
        self.on_peer_ended(if is_settled { StreamEnd::Closed } else { StreamEnd::Reset });
        endpoint.report_lost(peer);
    }

    fn on_peer_ended(&self, end: StreamEnd) {
        let endpoint = self.endpoint;
        let ConnContext { peer, link, .. } = &**self.context;
        if !self.context.is_lossy() && link.state() == OPEN && link.scope() != Scope::Relayed {
            endpoint.on_stream_ended(peer, end);
        }
    }

    /// Runs both loops until both sides have closed the conn, or one has failed.
    async fn run(
        &self,
        mut reader: AnyReader,
        writer: AnyWriter,
        input_limiter: InputLimiter,
        arrived: Vec<Bytes>,
    ) -> CloseReason {
        let endpoint = self.endpoint;
        let ConnContext { peer, link, info, .. } = &**self.context;
        let mut write_loop = WriteLoop::new(self.context, writer);
        let read = pin!(self.context.read(&mut reader, input_limiter, arrived));
        let write = pin!(write_loop.run());
        let mut read = pin!(link.wakeups().part(Part::Read, read));
        let mut write = pin!(link.wakeups().part(Part::Write, write));
        tokio::select! {
            biased;
            sent = &mut write => if sent != CloseReason::Clean {
                return sent;
            },
            received = &mut read => {
                if received != CloseReason::Clean {
                    return received;
                }
                // The peer sends no more, but it receives until this side closes, too.
                peer.withdraw(link);
                self.context.hand_over_all();
                endpoint.shared.dials.dial_for_all(peer);
                self.on_peer_ended(StreamEnd::Closed);
                link.drain();
                return write.await;
            }
        }
        // Messages that are sent from now on need another conn.
        peer.withdraw(link);
        endpoint.shared.dials.dial_for_all(peer);
        // The peer reads the rest and then closes, too, if the transport has a close.
        let rest = match info.caps.end {
            End::None if endpoint.tasks.is_closed() || !link.is_replaced() => Duration::ZERO,
            End::None => LINGER_TIMEOUT,
            End::Half | End::Whole => endpoint.config.timeouts.read,
        };
        match (timeout(rest, read).await, info.caps.end) {
            (Ok(received), _) => received,
            (Err(_), End::None) => CloseReason::Clean,
            (Err(_), End::Half | End::Whole) => CloseReason::Broken(ConnFailure::Silent),
        }
    }
}

/// Returns the text for a conn that broke.
fn broken(why: ConnFailure) -> &'static str {
    match why {
        ConnFailure::Misbehaved => "the peer sent too much invalid input",
        ConnFailure::Silent => "the peer fell silent",
        _ => "the conn broke",
    }
}

/// Hands the unacked frames of a conn over to the next one, however it ends.
fn hand_over_at_end(context: &ConnContext) {
    let peer = &context.peer;
    context.hand_over_all();
    if peer.is_forgotten() {
        Lane::ALL.iter().for_each(|lane| peer.give_up_retransmits(*lane, GiveUp::PeerRemoved));
    }
}

/// A conn that ends sooner counts as a failure.
const MIN_STABLE_LIFETIME: Duration = Duration::from_secs(1);
/// How long a replaced conn is still read if its transport has no close.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
