//! What the connector does differently for a channel: it looks a name up, and accepts any node.

use std::{convert::Infallible, future::pending, sync::Arc};

use rumormill_transport_api::{Addr, HostPort, Transport, race};
use tokio::time::timeout;
use tracing::{debug, info};

use super::{CLASS, UnreachableAddr};
use crate::{
    conn::link::Link, dial::connector::wait, endpoint::inner::EndpointInner, frame::Lane,
    handshake::Established, peer::Peer, stats::Dropped,
};

impl EndpointInner {
    /// Returns the addresses that a host name stands for; `None` for any other address, or if the look-up fails.
    ///
    /// They are sorted, so that all hosts with one seed name meet at the same host. In the resolver's order,
    /// which prefers near addresses, they could form several clusters.
    pub(crate) async fn look_up(&self, addr: &Addr) -> Option<Vec<Addr>> {
        let name = self.host_name(addr)?;
        let mut found = timeout(self.config.timeouts.dial, name.resolve_all()).await.ok()?.ok()?;
        found.sort();
        race::order(found).into_iter().map(|socket| addr.resolved_to(socket).ok()).collect()
    }

    fn host_name(&self, addr: &Addr) -> Option<HostPort> {
        let is_local = self.transport(addr).ok()?.caps().local_only;
        HostPort::parse(addr).ok().filter(|host| !is_local && matches!(host, HostPort::Name { .. }))
    }

    /// Closes the conn of a channel once its name leads elsewhere. A conn in use would never end by itself.
    pub(crate) async fn follow_name(&self, peer: &Peer, link: &Arc<Link>) -> Infallible {
        let interval = self.config.timeouts.read;
        let first = peer.routes().into_iter().next();
        while let Some(addr) = peer.address().filter(|addr| self.host_name(addr).is_some()) {
            wait(interval).await;
            if link.lock().last_message.elapsed() > interval {
                continue;
            }
            if let Some(found) = self.look_up(&addr).await
                && (found.first() != first.as_ref()
                    || !found.iter().any(|addr| link.leads_to(addr)))
            {
                debug!(%addr, ?found, "the name has other addresses now");
                peer.withdraw(link);
                link.mark_replaced();
                break;
            }
        }
        pending().await
    }

    /// Hands the address of a channel and its messages to another peer, which has answered there.
    pub(crate) fn hand_over(&self, from: &Arc<Peer>, to: &Established, link: &Arc<Link>) {
        let Some(addr) = from.address() else { return self.shared.dials.dial_for_all(from) };
        let peer = &to.peer;
        debug!(%addr, node = %peer.node, "found a peer at the address");
        // Without channels, the conns to two addresses of a node would replace each other for ever.
        let session = peer.channel.is_none().then_some(to.session.theirs.session);
        // The same session may have opened a frame before it lost its conn.
        let unopened = if from.known_session(to.session.theirs).is_none() {
            from.take_unopened()
        } else {
            Vec::new()
        };
        // With the lock, no later message overtakes these.
        let mut table = self.address_table.write();
        table.insert(addr, peer, Some(link), session);
        for message in unopened.into_iter().chain(from.outbox.take_addressed()) {
            match peer.outbox.push_addressed(Lane::Heavy, message, self.config.timeouts.read) {
                Ok(pushed) => self.counters.dropped(CLASS, Dropped::Displaced, pushed.displaced),
                Err(_) => self.counters.dropped(CLASS, Dropped::Forgotten, 1),
            }
        }
        self.remove_channel(from);
    }

    /// Reports that all attempts to dial the address of a channel have failed.
    pub(crate) fn report_unreachable(&self, peer: &Peer, addr: Addr) {
        // Only the limit of conns fails a dial without a problem of its route.
        let failure = peer.status().failures.pop();
        let problem = failure.map_or_else(|| "max_conns are open".into(), |(_, problem)| problem);
        if !peer.has_failed() {
            info!(%addr, %problem, "no peer at the address");
        }
        if let Some(subscribers) = self.unreachable_addrs.get() {
            // An error means that they are gone.
            subscribers.send(UnreachableAddr { addr, problem }).ok();
        }
    }
}
