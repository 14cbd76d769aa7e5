//! The brokers that the members of a cluster host.

use std::time::Duration;

use rumormill_broker::ClusterMembers;
use rumormill_endpoint::DialPolicy;
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_primitives::task::boxed;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Caps, HostPort, NodeId};
use tokio::{task::JoinSet, time::timeout};
use tracing::debug;

use super::{Node, older_broker::warn_of_older_broker};
use crate::config::NatsListener;

impl Node {
    pub(super) fn known_brokers(&self) -> Vec<(NodeId, Addr)> {
        let policy = self.broker_policy();
        let mut brokers = self.gossip().brokers().borrow().clone();
        brokers.retain(|(_, addr)| self.may_dial_broker(&policy, addr));
        let own = self.core().announced().borrow().clone();
        brokers.extend(own.into_iter().map(|addr| (self.id(), addr)));
        let rank = self.broker_rank();
        brokers.sort_by_cached_key(|(node, _)| rank(*node));
        brokers
    }

    /// Returns the key by which all members order the brokers: the start of their nodes. The clients of a
    /// broker that restarts move to the next one and stay there, so later clients have to go there, too.
    pub(super) fn broker_rank(&self) -> impl Fn(NodeId) -> (u64, NodeId) + use<> {
        let (own, others) = self.gossip().watch_records();
        move |node| {
            let start = |member: &MemberInfo| (member.node == node).then_some(member.version.epoch);
            let of_own = start(&own.borrow());
            (of_own.or_else(|| others.borrow().iter().find_map(start)).unwrap_or(u64::MAX), node)
        }
    }

    /// Returns the brokers of other members that may be dialled only at the allowed addresses of a name.
    pub(super) fn named_brokers(&self) -> Vec<(NodeId, Addr, HostPort)> {
        let policy = self.broker_policy();
        let brokers = self.gossip().brokers().borrow().clone();
        let with_name = |(node, addr): (NodeId, Addr)| {
            let transport = self.core().registry().transport(addr.scheme()).ok()?;
            let name = policy.check_unresolved(&addr, &transport).ok()??;
            Some((node, addr, name))
        };
        brokers.into_iter().filter_map(with_name).collect()
    }

    /// Returns the allowed addresses of the [named brokers](Self::named_brokers), without keeping the node running.
    pub(super) fn resolve_brokers(&self) -> impl Future<Output = Vec<(NodeId, Addr)>> + use<> {
        let policy = self.broker_policy();
        let named = self.named_brokers();
        async move {
            let mut lookups = JoinSet::new();
            for (node, addr, name) in named {
                lookups.spawn(async move {
                    (node, addr, timeout(LOOKUP_TIMEOUT, name.resolve()).await)
                });
            }
            let mut brokers = Vec::new();
            for (node, addr, found) in lookups.join_all().await {
                match found.map(|found| found.map(|found| policy.allowed_sockets(found))) {
                    Ok(Ok(Ok(sockets))) => {
                        let resolved =
                            sockets.into_iter().filter_map(|it| addr.resolved_to(it).ok());
                        brokers.extend(resolved.map(|addr| (node, addr.pinned())));
                    }
                    failure => {
                        debug!(%addr, ?failure, "the name of a broker has no allowed address")
                    }
                }
            }
            brokers
        }
    }

    fn broker_policy(&self) -> DialPolicy {
        let policy = self.core().read_settings(|settings| settings.reach.policy());
        DialPolicy { schemes: None, ..policy }
    }

    /// Whether clients may dial an address that another member has announced.
    fn may_dial_broker(&self, policy: &DialPolicy, addr: &Addr) -> bool {
        match self.core().registry().transport(addr.scheme()) {
            Ok(transport) => policy.check(addr, &transport).is_ok(),
            Err(_) => {
                NatsListener::of(self.core().registry(), addr.scheme()) == Some(NatsListener::Tcp)
                    && policy.allows(addr, &Caps::STREAM).is_ok()
            }
        }
    }

    /// Keeps the hosted broker informed of the members, since its topics admit the live ones by default.
    pub(super) fn admit_members_to_broker(&self) {
        let Some(broker) = self.broker().cloned() else { return };
        let (_, mut others) = self.gossip().watch_records();
        let join_status = self.core().join_status().clone();
        let id = self.id();
        let follow = async move {
            loop {
                let is_joining = !join_status.has_joined();
                let mut members =
                    ClusterMembers { live: [id].into(), is_joining, ..ClusterMembers::default() };
                for member in others.borrow_and_update().iter() {
                    let set = match member.standing {
                        MemberStatus::Alive | MemberStatus::Suspected => &mut members.live,
                        MemberStatus::Failed => &mut members.failed,
                        MemberStatus::Left => &mut members.left,
                    };
                    set.insert(member.node);
                }
                broker.set_members(members);
                tokio::select! {
                    biased;
                    changed = others.changed() => if changed.is_err() { return },
                    () = join_status.wait_until_joined(), if is_joining => (),
                }
            }
        };
        self.core().spawn(boxed(follow));
        self.core().spawn(boxed(warn_of_older_broker(self.downgrade())));
        #[cfg(feature = "nats")]
        self.core().spawn(boxed(self.follow_brokers()));
    }

    /// Returns a task that tells the NATS clients of the hosted broker where the brokers are that share
    /// its messages.
    #[cfg(feature = "nats")]
    fn follow_brokers(&self) -> impl Future<Output = ()> + use<> {
        let mut others = self.gossip().brokers();
        let mut own = self.core().announced();
        let mut peers = self.broker().map(|broker| broker.uplink_peers());
        let node = self.downgrade();
        self.set_connect_urls();
        async move {
            loop {
                let changed = tokio::select! {
                    biased;
                    changed = others.changed() => changed,
                    changed = own.changed() => changed,
                    Some(changed) = async { Some(peers.as_mut()?.changed().await) } => changed,
                };
                let Some(node) = changed.ok().and_then(|()| node.upgrade()) else { return };
                node.set_connect_urls();
            }
        }
    }

    #[cfg(feature = "nats")]
    fn set_connect_urls(&self) {
        let Some(broker) = self.broker() else { return };
        let mut brokers = self.brokers();
        let peers = broker.uplink_peers();
        brokers.retain(|(node, _)| *node == self.id() || peers.borrow().contains(node));
        broker.set_connect_urls(&brokers.into_iter().map(|(_, addr)| addr).collect::<Vec<_>>());
    }
}

/// Returns further instances of the node's transports, for a broker or its client. Those of the cluster
/// prove the node id, and carry no longer messages than the cluster needs.
pub(super) fn further_transports(registry: &Registry) -> rumormill_registry::Result<Registry> {
    let further = Registry::of(registry.factories().copied())?;
    for scheme in registry.schemes() {
        let mut context = registry.context(scheme)?;
        // A broker has certificates of its own.
        context.extensions.remove::<crate::config::MutualTls>();
        further.configure(scheme, context)?;
    }
    Ok(further)
}

/// How long a name may delay the dials of all brokers. Its own broker is then left out until the next attempt.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);
