//! One attempt to join at an address.
//!
//! Over UDP, a node that listens with TCP looks like one that is down. So before an unanswered dial is repeated,
//! the same port is tried with `tcp`, if the dial policy allows that. It comes first, so that a node that starts
//! between the two dials causes no warning. The connection is closed at once: the operator has not chosen it.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use rumormill_endpoint::Error;
use rumormill_transport_api::{
    Addr, HostPort, IpProtocol, NameLookup, NodeId, Reader, Target, Transport, Writer,
};
use tokio::{task::JoinSet, time::timeout};

use super::{
    JoinLoop,
    reason::{Reason, is_unanswered},
    screen::Screen,
};

/// The attempts that are under way.
pub(super) type Joining = JoinSet<Option<Attempt>>;

/// An address, and the node that was joined there.
type Attempt = (Addr, Result<NodeId, Reason>);

impl JoinLoop {
    /// Returns an attempt to join at `addr`, for a [`Joining`]. It ends with `None` if another one that shares
    /// `has_winner` is answered first.
    pub(super) fn attempt(
        &self,
        addr: Addr,
        has_winner: Arc<AtomicBool>,
    ) -> impl Future<Output = Option<Attempt>> + use<> {
        let endpoint = self.endpoint.clone();
        let gossip = self.gossip.clone();
        let search = self.search.clone();
        let screen = self.discovery.screen.clone();
        let tries_tcp = self.status.was_unanswered(&addr);
        async move {
            let has_tcp = tries_tcp && accepts_tcp(&screen, &addr).await;
            let mut connected = endpoint.internals().connect_first(&addr, &has_winner).await?;
            // Over QUIC, a closed port looks like silence, for which a first node would wait for minutes.
            if matches!(connected, Err(Error::Timeout { .. }))
                && search.is_waiting_as_first()
                && let Some(refusal) =
                    endpoint.internals().refusal_of_port(&addr, PROBE_TIMEOUT).await
            {
                connected = Err(refusal);
            }
            let joined = match connected {
                // It would send no members, and its successor may be listening long before the join times out.
                Ok(node)
                    if endpoint
                        .internals()
                        .named_sender(node)
                        .is_ok_and(|peer| peer.has_left()) =>
                {
                    Err(Reason::Leaving)
                }
                Ok(node) => {
                    search.ask_before_join(node);
                    gossip.internals().join_connected(node).await.map_err(Reason::Join)
                }
                Err(error) if has_tcp && is_unanswered(&error) => Err(Reason::OnlyTcp(error)),
                Err(error @ Error::Timeout { .. }) => Err(Reason::Timeout {
                    error,
                    advice: endpoint.internals().timeout_advice([&addr]),
                }),
                Err(error) => Err(Reason::Join(error.into())),
            };
            Some((addr, joined))
        }
    }
}

/// Returns the same port over TCP, if the address is just an IP address and a port of UDP.
fn over_tcp(screen: &Screen, addr: &Addr) -> Option<Addr> {
    let info = screen.registry.describe_addr(addr).ok()?;
    // Other addresses may be dialled through a proxy, which this must not bypass, or lead to a web server.
    let is_plain = info.name_lookup() == NameLookup::Required;
    match info.hosts() {
        [HostPort::Socket(socket)] if is_plain && info.ip_protocol() == Some(IpProtocol::Udp) => {
            Addr::new("tcp", &socket.to_string()).ok()
        }
        _ => None,
    }
}

async fn accepts_tcp(screen: &Screen, addr: &Addr) -> bool {
    let Some(addr) = over_tcp(screen, addr) else { return false };
    let Ok(tcp) = screen.registry.transport(addr.scheme()) else { return false };
    let probe = async {
        screen.check(&addr).ok()?;
        let mut conn = tcp.dial(&Target::from(addr)).await.ok()?;
        // The kernel accepts for a paused process, too, but only a running one hangs up.
        conn.writer.close().await.ok()?;
        drop(conn.reader.recv(&mut Vec::new()).await);
        Some(())
    };
    timeout(PROBE_TIMEOUT, probe).await == Ok(Some(()))
}

/// How long a further dial that explains a failure may delay a join.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
