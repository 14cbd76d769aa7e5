//! What the connector does differently for a channel: it accepts any node, and moves messages to other peers.

use std::sync::Arc;

use rumormill_transport_api::Addr;
use tracing::{debug, info};

use crate::{
    frame::Lane,
    handshake::Established,
    link::Link,
    peer::{Peer, channel::CLASS, conns::ConnRole},
    shared::{address_table::UnreachableAddr, inner::EndpointInner},
    stats::Dropped,
};

impl EndpointInner {
    /// Hands the address of a channel and its messages to another peer, which has answered there.
    pub(crate) fn hand_over(&self, from: &Arc<Peer>, to: &Established, link: &Arc<Link>) {
        let Some(addr) = from.address() else { return self.shared.dials.dial_for_all(from) };
        let peer = &to.peer;
        // Two dials of datagrams that cross become one conn, of either channel. Only the other channel's replay
        // window shows which of its unacked frames have arrived, so it needs a conn of its own.
        if !peer.id.is_main()
            && from.has_retransmits()
            && from.known_session(to.session.theirs).is_some()
        {
            debug!(%addr, "the dial has crossed that of another channel, and is repeated");
            return self.shared.dials.dial_for_all(from);
        }
        debug!(%addr, node = %peer.node(), "found a peer at the address");
        // Without channels, the conns to two addresses of a node would replace each other for ever.
        let session = peer.id.is_main().then_some(to.session.theirs.session);
        // A message for an id must reach no other node, and a frame does not show how it was sent.
        let unopened = if from.outbox.is_only_addressed() {
            from.take_unopened(Lane::Heavy, to.session.theirs)
        } else {
            Vec::new()
        };
        if from.id.node() == peer.id.node() {
            for lane in Lane::ALL {
                from.move_messages(lane, from.take_unopened(lane, to.session.theirs), peer);
            }
        }
        peer.outbox.set_delivery(to.info.caps.delivery);
        // With the lock, no later message overtakes these.
        let mut table = self.address_table.write();
        table.insert(addr, peer, Some(link), session);
        let unopened = unopened.into_iter().map(|message| message.bytes);
        for message in unopened.chain(from.outbox.take_addressed()) {
            match peer.outbox.push_addressed(Lane::Heavy, message, self.config.timeouts.read) {
                Ok(pushed) => self.counters.dropped(CLASS, Dropped::Displaced, pushed.displaced),
                Err(_) => self.counters.dropped(CLASS, Dropped::Forgotten, 1),
            }
        }
        if from.id.node().is_none_or(|former| former == peer.node())
            || self.peer_count() > self.config.max_peers
        {
            self.remove_channel(from);
        } else {
            // The former node stays known, since it may return at another address.
            from.set_address(None, Vec::new());
            self.shared.dials.dial_for_all(from);
        }
    }

    /// Lets a better peer of the same node take the messages for its id, for which a dial has no success.
    pub(crate) fn reroute(&self, from: &Peer, role: ConnRole) {
        let Some(node) = from.id.node() else { return };
        let lanes: Vec<Lane> = from.with_conns(|conns| conns.waiting_for(role).collect());
        // The unacked frames of a transfer cannot move, so its queued messages stay behind them.
        for lane in
            lanes.into_iter().filter(|lane| *lane != Lane::Bulk || !from.transfers.is_active())
        {
            if let Some(to) = self.carrier(node, ConnRole::of(lane).delivery())
                && to.id != from.id
            {
                debug!(?lane, to = ?to.id, "another peer takes the messages for the id");
                from.move_messages(lane, Vec::new(), &to);
                self.shared.dials.dial_for_all(&to);
            }
        }
    }

    /// Reports that all attempts to dial the address of a channel have failed.
    pub(crate) fn report_unreachable(&self, peer: &Peer, addr: Addr, is_news: bool) {
        // Only a close and the limit of conns fail a dial without a problem of its route.
        let other =
            if self.tasks.is_closed() { "the endpoint is closed" } else { "max_conns are open" };
        let failure = peer.status().failures.pop();
        let problem = failure.map_or_else(|| other.into(), |(_, problem)| problem);
        if is_news {
            info!(%addr, %problem, "no peer at the address");
        }
        if let Some(subscribers) = self.unreachable_addrs.get() {
            // An error means that they are gone.
            subscribers.send(UnreachableAddr { addr, problem }).ok();
        }
    }
}
