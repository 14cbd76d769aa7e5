//! Which host gets the messages for a name: the one with the lowest address that answers.

use std::{convert::Infallible, future::pending, sync::Arc};

use rumormill_pool::internal::Race;
use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::{Addr, HostPort, Transport, race};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::debug;

use crate::{
    error::NoPeer,
    frame::Lane,
    link::Link,
    peer::{Peer, conns::ConnRole},
    shared::inner::EndpointInner,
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

    /// Sets the routes of the channel of a name to the addresses that it has now.
    pub(crate) async fn update_routes(&self, peer: &Peer, addr: Addr) {
        if !self.resolves(&addr) {
            return;
        }
        // A proxy may know a name that this host does not.
        let found = self.look_up(&addr).await.unwrap_or_else(|| vec![addr.clone()]);
        if peer.is_channel_to(&addr) {
            peer.set_address(Some(addr), self.routes(found));
        }
    }

    /// Whether `addr` has a name among whose addresses the endpoint chooses. Other transports may need the name
    /// in the address, and resolve it themselves.
    fn resolves(&self, addr: &Addr) -> bool {
        self.host_name(addr).is_some()
            && self.transport(addr).is_ok_and(|transport| transport.prefers_resolved_addrs())
    }

    fn host_name(&self, addr: &Addr) -> Option<HostPort> {
        self.transport(addr).ok()?.describe_addr(addr).ok()?.name_to_look_up().cloned()
    }

    /// If `link` was dialled to a name, takes the name from it once that leads elsewhere. A conn in use would
    /// never end by itself.
    pub(crate) fn follow_name<'a>(
        self: &'a Arc<Self>,
        dialled: Option<Addr>,
        peer: &'a Peer,
        link: &'a Arc<Link>,
    ) -> BoxFuture<'a, Infallible> {
        let Some(name) = dialled.filter(|addr| self.resolves(addr)) else {
            return Box::pin(pending());
        };
        Box::pin(async move {
            let interval = self.config.timeouts.read;
            let mut useless = Vec::new();
            let mut checked = link.since();
            loop {
                sleep_until(Instant::now() + interval).await;
                let last_message = link.lock().last_message;
                let is_used = last_message > std::mem::replace(&mut checked, last_message);
                if self.address_table.read().has_link(&name, link) {
                    if is_used && peer.outbox.is_addressed() {
                        self.check_name(&name, link, &mut useless).await;
                    }
                } else if !is_used {
                    // The last replies have had their time. The conn stays if it serves an IP address or an id.
                    if peer.is_channel_to(&name) && !link.is_replaced() {
                        peer.bind_to(link);
                        link.drain();
                    }
                    return pending().await;
                }
            }
        })
    }

    /// Looks a name up, and dials the addresses below that of `link`. Hosts that have met while those were
    /// down would otherwise stay a cluster of their own. `useless` are those at which no peer can be.
    async fn check_name(self: &Arc<Self>, name: &Addr, link: &Arc<Link>, useless: &mut Vec<Addr>) {
        let Some(mut found) = self.look_up(name).await else { return };
        let is_current = |addr: &Addr| link.leads_to(addr) || link.leads_to(&addr.for_peers());
        let Some(current) = found.iter().position(is_current) else {
            debug!(%name, ?found, "the name has other addresses now");
            return self.address_table.write().remove(name, link);
        };
        found.truncate(current);
        useless.retain(|addr| found.contains(addr));
        found.retain(|addr| !useless.contains(addr));
        if found.is_empty() || self.conn_limiter.is_crowded() {
            return;
        }
        // The dials need only the id and the addresses of a channel. No message waits for them, and the channel
        // is removed at once, so they are no jobs of its dialer.
        let Ok(channel) = self.new_channel(name) else { return };
        self.remove_channel(&channel);
        channel.set_routes(self.routes(found.clone()));
        let mut race = Race::default();
        for addr in &found {
            race.start(addr.clone(), self.connect(addr, Some(&channel), self.dial_deadline()));
        }
        while !race.is_empty()
            && let Some((addr, dialled)) = race.next_ended(None).await
        {
            match dialled {
                Ok(established) => {
                    debug!(%name, %addr, "a lower address of the name answers now");
                    let role = ConnRole::of_conn(established.info.caps.delivery, Lane::Urgent);
                    let endpoint = self.clone();
                    let conn = async move { endpoint.run_dialled(established, addr, role).await };
                    return self.tasks.spawn(conn);
                }
                Err(error) if error.is(NoPeer::OwnNode) || error.is(NoPeer::OtherCluster) => {
                    useless.push(addr)
                }
                Err(_) => (),
            }
        }
    }
}
