//! Lets an issuer learn the revocations of members before it listens, since it may be restored from a backup.
//!
//! It asks with a throw-away key on an endpoint of its own. So a removed node, which is among those that it
//! asks, has no connection to the node itself.

use std::{sync::Arc, time::Duration};

use rumormill_config::Loaded;
use rumormill_endpoint::{Config, Endpoint, Ticket};
use rumormill_identity::SecretKey;
use rumormill_protocol::{Protocols, REVOCATIONS_PROTOCOL};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AddrUse, Delivery, NodeId, Transport, with_causes};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tracing::{info, warn};

use super::{Admitter, DAY};
use crate::{
    join::saved_members,
    tickets::{IssuerKey, revocation_set::decode},
};

impl Admitter {
    /// Asks the remembered members and those to join, if this node has the issuer's key and a state directory.
    pub(crate) async fn catch_up(self: &Arc<Self>, registry: &Registry, loaded: &Loaded) {
        let policy = self.policy();
        let (Some(issuer), Some(dir)) = (policy.issuer(), self.state_dir.clone()) else { return };
        let (mut members, copy) =
            self.on_disk(move |_| (saved_members(dir.path()), dir.id_of_copy())).await;
        let removed = self.revoked.lock().serials();
        members.retain(|it| it.node.is_none_or(|node| !removed.contains(&Ticket::serial_of(node))));
        let addrs = members.into_iter().map(|it| it.addr).chain(loaded.settings.join.clone());
        let addrs = usable(addrs, registry);
        let endpoint =
            (!addrs.is_empty()).then(|| self.throw_away_endpoint(issuer.key, registry, loaded));
        let mut replies = 0;
        if let Some(endpoint) = endpoint.flatten() {
            replies = self.ask_all(endpoint, addrs, loaded.settings.endpoint.timeouts.dial).await;
            info!(replies, "asked members for the removals that this node has missed");
        }
        let Some(copy) = copy else { return };
        match self.on_disk(move |this| this.cancel_once_in(copy)).await {
            Ok(open) if open.is_empty() => (),
            Ok(open) => warn!(
                open = open.len(),
                "this issuer runs from a copy of its state directory, so it has cancelled its open \
                 invitations, which may have been used since; run `rumormill invite` for new ones"
            ),
            Err(error) => warn!(
                error = with_causes(&error),
                "this issuer runs from a copy of its state directory, and cannot cancel its open \
                 invitations; run `rumormill cancel --all` once that is fixed"
            ),
        }
        if replies == 0 {
            warn!(
                "the state directory of this issuer was copied or moved, and no member has replied; if it \
                 is a backup, it lacks later removals until one does: join a member that runs"
            );
        }
    }

    /// Returns how many of the addresses have replied, and closes the endpoint.
    async fn ask_all(
        self: &Arc<Self>,
        endpoint: Arc<Endpoint>,
        addrs: Vec<Addr>,
        dial_timeout: Duration,
    ) -> usize {
        let protocols = Protocols::start(&endpoint, None, None);
        let mut asking = JoinSet::new();
        for addr in addrs {
            asking.spawn(self.clone().ask(endpoint.clone(), protocols.clone(), addr));
        }
        let start = Instant::now();
        let mut deadline = start + dial_timeout.min(MAX_WAIT);
        let mut replies = 0;
        while let Ok(Some(reply)) = timeout_at(deadline, asking.join_next()).await {
            if matches!(reply, Ok(Some(()))) {
                replies += 1;
                deadline = deadline.min(Instant::now() + start.elapsed().max(MIN_GRACE));
            }
        }
        asking.shutdown().await;
        endpoint.close(CLOSE_TIMEOUT).await;
        replies
    }

    fn throw_away_endpoint(
        &self,
        issuer: &IssuerKey,
        of_node: &Registry,
        loaded: &Loaded,
    ) -> Option<Arc<Endpoint>> {
        let key = SecretKey::generate();
        // The transports of the node prove its own key.
        let registry = Registry::of(of_node.factories().copied()).ok()?;
        for scheme in of_node.schemes() {
            registry.configure(scheme, of_node.context(scheme).ok()?).ok()?;
        }
        let registry = registry.with_credentials(key.credentials().into());
        let config = Config {
            ticket: issuer.sign(&IssuerKey::ticket_for(key.node(), "", self.now() + DAY)),
            admission: self.policy().rules_with(&self.revoked.lock()),
            clock: self.endpoint.internals().clock(),
            ..loaded.endpoint()
        };
        Endpoint::start(registry.into(), key, config).ok().map(|(endpoint, _)| endpoint.into())
    }

    /// Takes the lists of the node at an address.
    async fn ask(
        self: Arc<Self>,
        endpoint: Arc<Endpoint>,
        protocols: Protocols,
        addr: Addr,
    ) -> Option<()> {
        self.learn_revocations(&protocols, endpoint.internals().connect_once(&addr).await.ok()?)
            .await
    }

    /// Takes the lists of a node. One reply may not hold them all.
    pub(super) async fn learn_revocations(
        &self,
        protocols: &Protocols,
        node: NodeId,
    ) -> Option<()> {
        loop {
            let digest = self.revoked.lock().digest();
            let reply = protocols.call_bytes(node, REVOCATIONS_PROTOCOL, digest).await.ok()?;
            self.merge(decode(reply.get(digest.len()..)?));
            if self.revoked.lock().digest() == digest {
                return Some(());
            }
        }
    }
}

/// Returns the addresses that start no program. Those of streams suffice if there are any, and a closed port
/// shows at once there.
fn usable(addrs: impl Iterator<Item = Addr>, registry: &Registry) -> Vec<Addr> {
    let is_stream = |addr: &Addr| {
        registry.transport(addr.scheme()).is_ok_and(|it| it.caps().delivery != Delivery::Datagram)
    };
    let addrs = addrs.filter(|addr| registry.check_addr(addr, AddrUse::DialReceived).is_ok());
    let (streams, others): (Vec<_>, _) = addrs.partition(is_stream);
    let mut addrs = if streams.is_empty() { others } else { streams };
    addrs.sort_unstable();
    addrs.dedup();
    addrs
}

/// How long the start of an issuer waits at most, if the timeout of a dial is not shorter.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// How long it waits at least for further members once one has replied. That one may be removed itself.
const MIN_GRACE: Duration = Duration::from_secs(2);
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);
