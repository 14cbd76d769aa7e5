//! Tests of the choice of source ports.

use std::{cell::Cell, net::SocketAddr, time::Duration};

use rumormill_transport_api::PathFault;
use tokio::time::advance;

use super::{DialPorts, Lease};

#[tokio::test(start_paused = true)]
async fn rare_redials_of_many_peers_need_two_sockets() {
    let dialer = Dialer::default();
    let _healthy = dialer.dial(100, None);
    let mut leases: Vec<_> = (0..100).map(|peer| dialer.dial(peer, None)).collect();
    for _ in 0..2 {
        for (peer, lease) in (0..).zip(&mut leases) {
            advance(Duration::from_secs(10)).await;
            let new = dialer.dial(peer, STALLED);
            assert_ne!(new.socket(), lease.socket());
            assert_eq!(dialer.dial(peer, None).socket(), new.socket());
            *lease = new;
        }
    }
    assert_eq!(dialer.opened.get(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_redial_does_not_return_to_a_recent_flow() {
    let dialer = Dialer::default();
    let mut of_other_peer = Vec::new();
    for socket in 0..10 {
        of_other_peer.push(dialer.dial(1, STALLED));
        assert_eq!(*dialer.dial(2, STALLED).socket(), socket);
        advance(Duration::from_secs(2)).await;
    }
}

/// Its sockets are numbers.
#[derive(Default)]
struct Dialer {
    ports: DialPorts<u32>,
    opened: Cell<u32>,
}

impl Dialer {
    fn dial(&self, peer: u16, fault: Option<PathFault>) -> Lease<u32> {
        let open = || Ok(self.opened.replace(self.opened.get() + 1));
        let remote = SocketAddr::from(([127, 0, 0, 1], peer));
        self.ports.lease(remote, fault, |_| true, open).expect("a socket")
    }
}

const STALLED: Option<PathFault> = Some(PathFault::Stalled);
