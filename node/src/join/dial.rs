//! One attempt to join at an address.
//!
//! Over UDP, a node that listens with TCP looks like one that is down. So before an unanswered dial is repeated,
//! the same port is tried with `tcp`, if the dial policy allows that. It comes first, so that a node that starts
//! between the two dials causes no warning. The connection is closed at once: the operator has not chosen it.

use std::time::Duration;

use rumormill_gossip::JoinError;
use rumormill_transport_api::{Addr, NodeId, Target, Transport};
use tokio::{task::JoinSet, time::timeout};

use super::{
    JoinLoop,
    reason::{Reason, is_unanswered},
    screen::Screen,
};

/// The attempts that are under way.
pub(super) type Joining = JoinSet<(Addr, Result<NodeId, Reason>)>;

impl JoinLoop {
    pub(super) fn start_join(&self, addr: Addr, joining: &mut Joining) {
        let gossip = self.gossip.clone();
        let screen = self.discovery.screen.clone();
        let tries_tcp = OVER_UDP.contains(&addr.scheme()) && self.status.was_unanswered(&addr);
        joining.spawn(async move {
            let has_tcp = tries_tcp && accepts_tcp(&screen, &addr).await;
            let joined = gossip.join(&addr).await.map_err(|error| match error {
                JoinError::Endpoint(error) if has_tcp && is_unanswered(&error) => {
                    Reason::OnlyTcp(error)
                }
                error => Reason::Join(error),
            });
            (addr, joined)
        });
    }
}

async fn accepts_tcp(screen: &Screen, addr: &Addr) -> bool {
    let Ok(addr) = format!("tcp://{}", addr.rest()).parse::<Addr>() else { return false };
    let Ok(tcp) = screen.registry.transport("tcp") else { return false };
    screen.check(&addr).is_ok()
        && matches!(timeout(TCP_TIMEOUT, tcp.dial(&Target::from(addr))).await, Ok(Ok(_)))
}

/// The transports whose port is one of UDP, which `Caps` does not say.
const OVER_UDP: [&str; 3] = ["dtls", "quic", "udp"];
/// How long the TCP connection may delay a join.
const TCP_TIMEOUT: Duration = Duration::from_millis(500);
