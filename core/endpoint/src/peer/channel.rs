//! Channels: the part of the traffic with a node that is bound to one address.
//!
//! Counters, acks and pieces assume that one conn carries a lane at a time. So each address at which a node is
//! reached by `send_to` has a [`Peer`] of its own on both sides, with its own queues, keys and replay windows. The
//! dialer names it in the handshake. The *main* peer of a node has no channel, and chooses among routes.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use rumormill_pool::internal::host;
use rumormill_transport_api::{Addr, Delivery};
use tokio::time::Instant;

use super::{Peer, conns::ConnRole, route::Route, unsent::GiveUp};
use crate::{
    error::TransferError,
    frame::{Class, Lane, Payload},
    link::Link,
    seal::NodeSession,
    stats::Dropped,
};

/// How well a peer suits the messages for the id of its node. The first field counts most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// It is the main peer, and can serve the preferred delivery.
    is_first_choice: bool,
    preferred: Readiness,
    any: Readiness,
    /// If all have failed, the addresses that the program has set are tried again.
    is_wanted: bool,
    /// Of peers without a conn, the latest has the address to which the node has moved.
    last_heard: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Readiness {
    NoRoute,
    Failed,
    MayDial,
    /// The oldest conn wins, since messages over a new one would overtake earlier ones.
    Connected(Reverse<Instant>),
}

impl Peer {
    /// Returns the address that a channel dials; `None` for a main peer, and for a channel of accepted streams.
    pub(crate) fn address(&self) -> Option<Addr> {
        self.lock().address.clone()
    }

    pub(crate) fn is_channel_to(&self, addr: &Addr) -> bool {
        let state = self.lock();
        !state.is_forgotten && state.address.as_ref() == Some(addr)
    }

    /// Whether the program has sent over this channel, to any port of the host of `addr`.
    pub(crate) fn is_addressed_at_host_of(&self, addr: &Addr) -> bool {
        self.outbox.is_addressed() && self.routes().iter().any(|route| host(route) == host(addr))
    }

    /// Turns the channel of a name into that of the IP address of its conn.
    pub(crate) fn bind_to(&self, link: &Link) {
        let mut state = self.lock();
        state.address = Some(link.remote().for_peers());
        // That route has the name, which the transport may need for a certificate.
        state.routes.retain(|addr| link.leads_to(addr));
        if let Some(resolved) = link.resolved_route() {
            state.routes.redirect(&resolved);
        }
    }

    pub(crate) fn mark_used(&self) {
        self.lock().last_used = Some(Instant::now());
    }

    /// Whether this is a channel without a sender that has had no conn and no message for so long.
    pub(crate) fn is_unused_for(&self, time: Duration) -> bool {
        let last_used = self.lock().last_used;
        !self.id.is_main()
            && last_used.is_some_and(|at| at.elapsed() >= time)
            && Arc::strong_count(&self.senders) == 1
            && self.is_idle_inbound()
    }

    /// Whether gossip has reported the node as a member. It then looks after the routes of this peer.
    pub(crate) fn is_member(&self) -> bool {
        self.id.is_main() && self.lock().membership.is_some()
    }

    pub(crate) fn rank(&self, preferred: Delivery) -> Rank {
        let state = self.lock();
        let readiness = |delivery| {
            let roles = ConnRole::ALL.into_iter().filter(|role| role.delivery() == delivery);
            match roles.filter_map(|role| Some(state.conns.link(role)?.since())).min() {
                Some(since) => Readiness::Connected(Reverse(since)),
                None if state.routes.may_work(delivery) => Readiness::MayDial,
                None if state.routes.has(delivery) => Readiness::Failed,
                None => Readiness::NoRoute,
            }
        };
        // A route that has failed must not win over a conn of the other delivery.
        let preferred = readiness(preferred).max(Readiness::Failed);
        Rank {
            is_first_choice: self.id.is_main() && preferred > Readiness::Failed,
            preferred,
            any: readiness(Delivery::Stream).max(readiness(Delivery::Datagram)),
            is_wanted: !self.is_inbound_only(),
            last_heard: state.last_heard,
        }
    }

    /// Whether messages of `send_to` wait that cannot have arrived. Those that only lack an ack are not worth
    /// holding up a close, since their receiver has often closed, too.
    pub(crate) fn has_unsent_addressed(&self) -> bool {
        self.outbox.is_addressed()
            && (!self.outbox.is_empty(Lane::Heavy) || self.retransmits().has_unopened())
    }

    /// Moves `first`, and the queued messages for the node's id, to another of its peers.
    pub(crate) fn move_messages(&self, lane: Lane, first: Vec<Payload>, to: &Self) {
        let queued = self.outbox.take_unaddressed(lane);
        if lane == Lane::Bulk {
            self.transfers.fail(|| TransferError::Lost);
        }
        for message in first.into_iter().chain(queued) {
            match to.outbox.push(lane, message.clone()) {
                Ok(pushed) => {
                    self.counters.dropped(message.class, Dropped::Displaced, pushed.displaced)
                }
                Err(_) => self.drop_payload(&message, Dropped::Unreachable),
            }
        }
    }

    /// Removes what conns have begun to send in a lane, and returns the messages that cannot have arrived.
    pub(crate) fn take_unopened(&self, lane: Lane, current: NodeSession) -> Vec<Payload> {
        let mut messages = Vec::new();
        let frames = self.retransmits().take(lane);
        for frame in frames {
            // The current session may have opened a frame before it lost its conn.
            if frame.is_unopened() && frame.sent_frame.is_carried && frame.session.theirs != current
            {
                self.counters.recalled(frame.sent_frame.messages);
                messages.extend(frame.messages());
            } else {
                self.give_up_frame(&frame.sent_frame, GiveUp::PeerRestarted);
            }
        }
        let mut long = self.outbox.take_long(lane);
        messages.append(&mut long.dropped);
        self.count_given_up(&long, Dropped::Unreachable, GiveUp::PeerRestarted);
        messages
    }

    /// Sets the address of a channel, and the routes that it stands for.
    pub(crate) fn set_address(&self, address: Option<Addr>, routes: Vec<Route>) {
        debug_assert!(!self.id.is_main(), "a main peer has routes instead");
        self.lock().address = address;
        self.set_routes(routes);
        self.substitute_unroutable();
    }
}

pub(crate) const CLASS: Class = Class::Gossip;
