//! Reaches members to which no route leads through other members.

use std::{
    collections::{BTreeMap, VecDeque},
    future::pending,
    sync::Arc,
    time::Duration,
};

use rumormill_endpoint::{Event, Restraint};
use rumormill_primitives::{backoff_delay, task::boxed};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::{broadcast::error::RecvError, mpsc},
    task::JoinSet,
    time::{Instant, timeout},
};
use tracing::Instrument;

use crate::{
    MemberStatus,
    broadcast::tree::wire::FORWARDS,
    detector::neighbors::{MAX_NEIGHBORS, closest},
    relay::{
        any_conn::relayed_conn,
        inner::{ConnKey, RelayInner, RelayedConn},
        message::Body,
    },
};

/// The members that this one tries to reach through others, or has failed to reach.
#[derive(Debug, Default)]
struct Dials(BTreeMap<NodeId, Dial>);

#[derive(Debug, Default)]
struct Dial {
    /// The number of failed attempts in a row.
    failures: u32,
    /// When the next attempt may begin; `None` while there is one, or its conn is open.
    next: Option<Instant>,
}

/// What a task has ended with.
enum Ended {
    Accepted,
    Dialled { node: NodeId, was_reached: bool },
}

/// Runs the relayed conns of this member, until membership ends.
pub(super) async fn run(inner: Arc<RelayInner>, mut accepted: mpsc::Receiver<RelayedConn>) {
    let mut members = inner.members.clone();
    let mut events = inner.endpoint.events();
    let mut stuck_peers = inner.endpoint.internals().stuck_peers();
    let mut stalled_peers = inner.endpoint.internals().stalled_peers();
    let mut dials = Dials::default();
    let mut tasks = JoinSet::new();
    loop {
        let stuck = tokio::select! {
            biased;
            Some(ended) = tasks.join_next() => {
                if let Ok(Ended::Dialled { node, was_reached }) = ended {
                    dials.end(node, was_reached, Instant::now());
                }
                continue;
            }
            Some(conn) = accepted.recv() => {
                tasks.spawn(boxed(accept(conn).in_current_span()));
                continue;
            }
            changed = members.changed() => match changed {
                Ok(()) => {
                    inner.on_members_changed();
                    dials.0.retain(|node, dial| dial.next.is_none() || inner.is_live(*node));
                    continue;
                }
                Err(_) => return,
            },
            node = next_stuck(&mut stuck_peers) => node,
            node = stalled_peers.recv() => match node {
                Ok(node) => node,
                Err(RecvError::Closed) => return,
                Err(RecvError::Lagged(_)) => continue,
            },
            event = events.recv() => match event {
                Ok(Event::Unreachable(node)) => {
                    inner.close_through(node);
                    node
                }
                Err(RecvError::Closed) => return,
                Ok(_) | Err(RecvError::Lagged(_)) => continue,
            },
        };
        let now = Instant::now();
        if dials.is_due(stuck, now) && inner.needs_relay(stuck) && inner.is_worth_asking(stuck) {
            dials.begin(stuck);
            tasks.spawn(boxed(dial(inner.clone(), stuck, dials.failures(stuck)).in_current_span()));
        }
    }
}

/// Waits for the next peer that no dial reaches. An earlier membership of the endpoint may have the
/// receiver; then [`Event::Unreachable`] has to do.
async fn next_stuck(stuck_peers: &mut Option<mpsc::Receiver<NodeId>>) -> NodeId {
    let stuck = match stuck_peers {
        Some(stuck_peers) => stuck_peers.recv().await,
        None => None,
    };
    match stuck {
        Some(node) => node,
        None => pending().await,
    }
}

impl RelayInner {
    /// Whether a relayed conn would help to reach `node`.
    fn needs_relay(&self, node: NodeId) -> bool {
        self.endpoint.internals().uses_relays()
            && self.is_live(node)
            && self.endpoint.peer_status(node).is_none_or(|it| it.route.is_none() || it.is_stalled)
    }

    /// Whether members should be asked for a conn to `node`. Most members that are not reached have failed, and
    /// all their neighbors would ask at once. Gossip can take other members, so it waits for a sign of life.
    fn is_worth_asking(&self, node: NodeId) -> bool {
        let peer = self.endpoint.internals().peer_report(node);
        // A member that has fallen silent is suspected before all its routes have failed, unless helpers reach it.
        let shows_life = self.is_alive(node) && !peer.is_newly_silent();
        peer.has_waiting(FORWARDS)
            || (shows_life && !self.endpoint.internals().restraint().is_starved)
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.status(node) == Some(MemberStatus::Alive)
    }

    /// Returns the members to ask for a conn to `target`. In a large cluster, few of those that this one
    /// is connected to have a conn to the target, but its neighbors do.
    fn candidates(&self, target: NodeId, attempt: u32) -> VecDeque<NodeId> {
        let mut others = self.live_members();
        others.retain(|node| *node != target);
        let connected = others.iter().copied().filter(|it| self.is_connected(*it)).collect();
        let mut connected = self.shuffled(connected, target, attempt);
        let is_awaited = self.is_alive(target)
            && self.endpoint.internals().peer_report(target).has_waiting(FORWARDS);
        let few = if is_awaited { MAX_NEIGHBORS } else { Restraint::FEW_MEMBERS };
        if others.len() < few {
            connected.truncate(MAX_CANDIDATES);
            return connected.into();
        }
        // Most targets have failed or are only slow, and a request to a member without a stream costs a dial.
        let is_thorough = attempt > 0 && self.is_alive(target);
        let has_stream =
            |node| self.endpoint.internals().peer_report(node).gossip(FORWARDS).is_some();
        let neighbors = self.shuffled(closest(others, target, MAX_NEIGHBORS), target, attempt);
        connected.sort_by_key(|node| !neighbors.contains(node));
        if !is_thorough && !is_awaited {
            connected.sort_by_cached_key(|node| !has_stream(*node));
            connected.truncate(MAX_REQUESTS);
            return connected.into();
        }
        let unconnected = neighbors.into_iter().filter(|node| !connected.contains(node));
        let (first, rest) = connected.split_at(connected.len().min(MAX_REQUESTS));
        let first = first.iter().copied().chain(unconnected.take(MAX_REQUESTS));
        if !is_thorough {
            return first.collect();
        }
        first.chain(self.shuffled(rest.to_vec(), target, attempt)).take(MAX_CANDIDATES).collect()
    }

    /// Returns the nodes in an order that differs between members, targets and attempts. It is derived
    /// from the session, so that simulated runs are repeatable.
    fn shuffled(&self, mut nodes: Vec<NodeId>, target: NodeId, attempt: u32) -> Vec<NodeId> {
        let session = self.endpoint.internals().session();
        nodes.sort_by_cached_key(|node| {
            let mut hasher = blake3::Hasher::new();
            hasher.update(&session.to_be_bytes()).update(&attempt.to_be_bytes());
            *hasher.update(&target.0).update(&node.0).finalize().as_bytes()
        });
        nodes
    }
}

/// Runs a conn that another member has dialled.
async fn accept(conn: RelayedConn) -> Ended {
    let endpoint = conn.inner.endpoint.clone();
    let relay = conn.key.relay;
    if let Ok((any, streams)) = relayed_conn(relay, endpoint.node(), endpoint.max_message()).await {
        endpoint.internals().accept_relayed(any);
        conn.run(streams).await;
    }
    Ended::Accepted
}

/// Connects to `node` through the first member that relays a conn to it, and runs the conn.
async fn dial(inner: Arc<RelayInner>, node: NodeId, attempt: u32) -> Ended {
    let mut candidates = inner.candidates(node, attempt);
    while let Some(conn) = first_accepted(&inner, &mut candidates, node).await {
        if !inner.needs_relay(node) {
            break;
        }
        let endpoint = &inner.endpoint;
        let relay = conn.key.relay;
        let created = relayed_conn(relay, endpoint.node(), endpoint.max_message()).await;
        let Ok((any, streams)) = created else { break };
        let connecting = async {
            let connected = endpoint.internals().connect_relayed(any, node).await;
            match &connected {
                Ok(()) => tracing::debug!(%node, %relay, "a member is reached through another one"),
                Err(error) => tracing::debug!(%node, %relay, %error, "a relayed conn has failed"),
            }
            connected.is_ok()
        };
        let since = Instant::now();
        if let (true, ()) = tokio::join!(connecting, conn.run(streams)) {
            // The other side closes the conn at once if it still has a direct one, which may be dead.
            // Without a back-off, both would repeat that as fast as the network allows.
            let was_reached = since.elapsed() >= MIN_STABLE_LIFETIME;
            return Ended::Dialled { node, was_reached };
        }
    }
    // On a full link, the direct dial was only slow.
    let was_reached = !inner.needs_relay(node);
    tracing::debug!(%node, was_reached, "no member relays a conn to this one");
    Ended::Dialled { node, was_reached }
}

/// Asks the candidates for a conn, a few at a time, and returns the first that is accepted.
async fn first_accepted(
    inner: &Arc<RelayInner>,
    candidates: &mut VecDeque<NodeId>,
    node: NodeId,
) -> Option<RelayedConn> {
    let mut requests = JoinSet::new();
    loop {
        while requests.len() < MAX_REQUESTS
            && inner.needs_relay(node)
            && let Some(relay) = candidates.pop_front()
        {
            requests.spawn(request(inner.clone(), relay, node).in_current_span());
        }
        if let Ok(Some(conn)) = requests.join_next().await? {
            return Some(conn);
        }
    }
}

/// Asks `relay` for a conn to `node`.
async fn request(inner: Arc<RelayInner>, relay: NodeId, node: NodeId) -> Option<RelayedConn> {
    let mut conn = inner.add(ConnKey { relay, node, id: inner.next_id() })?;
    conn.send(Body::Open);
    // A member that does not know relays does not reply.
    let accepted = timeout(REQUEST_TIMEOUT, conn.accepted()).await;
    if let Ok(Err(why)) = &accepted {
        tracing::debug!(%node, %relay, ?why, "a member does not relay");
    }
    matches!(accepted, Ok(Ok(()))).then_some(conn)
}

impl Dials {
    /// Whether there is no attempt, and the back-off of the last one is over.
    fn is_due(&self, node: NodeId, now: Instant) -> bool {
        self.0.get(&node).is_none_or(|dial| dial.next.is_some_and(|next| next <= now))
    }

    fn begin(&mut self, node: NodeId) {
        self.0.entry(node).or_default().next = None;
    }

    /// Notes that an attempt has failed, or that its conn has ended.
    fn end(&mut self, node: NodeId, was_reached: bool, now: Instant) {
        let Some(dial) = self.0.get_mut(&node) else { return };
        if was_reached {
            self.0.remove(&node);
            return;
        }
        let delay = backoff_delay(MIN_BACKOFF, MAX_BACKOFF, dial.failures);
        dial.failures += 1;
        dial.next = Some(now + delay);
    }

    fn failures(&self, node: NodeId) -> u32 {
        self.0.get(&node).map_or(0, |dial| dial.failures)
    }
}

/// The members that are asked in one attempt, at most, and how many of them at a time.
const MAX_CANDIDATES: usize = 16;
const MAX_REQUESTS: usize = 3;
/// How long the reply of a member may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// A conn that ends sooner counts as a failed attempt.
const MIN_STABLE_LIFETIME: Duration = Duration::from_secs(5);
/// The delay after a failed attempt. It doubles each time.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use rumormill_endpoint::{Admission, Class, Config, Endpoint};
    use rumormill_identity::SecretKey;
    use rumormill_registry::Registry;

    use super::*;
    use crate::{MemberInfo, ordered_watch, signed::record::Version};

    #[tokio::test(start_paused = true)]
    async fn a_starved_node_seeks_a_relay_only_if_a_message_waits() {
        let registry = Arc::new(Registry::of([rumormill_transport_mem::FACTORY]).unwrap());
        let config = Config::new("relay", Admission::Open);
        let (endpoint, _inboxes) =
            Endpoint::start(registry, SecretKey::generate(), config).unwrap();
        let node = SecretKey::generate().node();
        endpoint.set_peer_addrs(node, vec!["mem://absent".parse().unwrap()]).unwrap();
        let member = MemberInfo {
            node,
            name: "absent".into(),
            addresses: Vec::new(),
            standing: MemberStatus::Alive,
            metadata: None,
            version: Version::default(),
        };
        let members = ordered_watch::Sender::<Vec<MemberInfo>>::default();
        members.send_modify(|members| members.push(member));
        let rates = (&crate::Config::lan()).into();
        let inner =
            RelayInner::new(Arc::new(endpoint), members.subscribe(), rates, mpsc::channel(1).0);

        inner.endpoint.send(node, Class::Control, "probe").unwrap();
        assert!(inner.is_worth_asking(node));
        inner.endpoint.internals().set_starved(true);
        assert!(!inner.is_worth_asking(node));
        inner.endpoint.send(node, Class::Bulk, "message").unwrap();
        assert!(inner.is_worth_asking(node));
    }

    #[tokio::test(start_paused = true)]
    async fn failed_attempts_are_repeated_with_back_off() {
        let (mut dials, start, node) = (Dials::default(), Instant::now(), NodeId([1; 32]));
        assert!(dials.is_due(node, start));
        dials.begin(node);
        assert!(!dials.is_due(node, start + MAX_BACKOFF));
        let mut now = start;
        for failures in 0..20 {
            assert_eq!(dials.failures(node), failures);
            dials.end(node, false, now);
            assert!(!dials.is_due(node, now));
            let delay = (MIN_BACKOFF * (1 << failures.min(9))).min(MAX_BACKOFF);
            assert!(!dials.is_due(node, now + delay - Duration::from_millis(1)));
            now += delay;
            assert!(dials.is_due(node, now));
            dials.begin(node);
        }
        dials.end(node, true, now);
        assert!(dials.is_due(node, now), "its conn has ended");
    }
}
