//! One attempt to join at an address.
//!
//! Over UDP, a node that listens with TCP looks like one that is down. So before an unanswered dial is repeated,
//! the same port is tried with `tcp`, if the dial policy allows that. It comes first, so that a node that starts
//! between the two dials causes no warning. The connection is closed at once: the operator has not chosen it.

use std::time::Duration;

use rumormill_gossip::JoinError;
use rumormill_transport_api::{Addr, NodeId, Reader, Target, Transport, Writer};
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
    let probe = async {
        screen.check(&addr).ok()?;
        let mut conn = tcp.dial(&Target::from(addr)).await.ok()?;
        // The kernel accepts for a paused process, too, but only a running one hangs up.
        conn.writer.close().await.ok()?;
        drop(conn.reader.recv(&mut Vec::new()).await);
        Some(())
    };
    timeout(TCP_TIMEOUT, probe).await == Ok(Some(()))
}

/// The transports whose address is just a host and a port of UDP, which `Caps` does not say.
const OVER_UDP: [&str; 3] = ["dtls", "quic", "udp"];
/// How long the TCP connection may delay a join.
const TCP_TIMEOUT: Duration = Duration::from_secs(1);
