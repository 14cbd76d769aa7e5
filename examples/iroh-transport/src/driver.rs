//! The task of a socket, which runs the handshakes of dialers and closes the endpoint at the end.
//!
//! A listener could do neither for a socket that only dials, or whose conns outlive it.

use std::{
    future::ready,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use iroh::{
    Endpoint,
    endpoint::{Incoming, IncomingAddr},
};
use rumormill_transport_api::{Addr, Counters, Handshakes, NodeId, Result};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use crate::{
    address::{self, node_id},
    mode::Mode,
};

/// Owns the driver, which ends within [`CLOSE_TIMEOUT`] after this is dropped.
pub(crate) type DriverGuard = oneshot::Receiver<()>;
/// The connections that wait for a call of `accept`.
pub(crate) type Backlog<M> = mpsc::Receiver<Accepted<M>>;

/// A connection whose handshake is done.
pub(crate) struct Accepted<M> {
    pub(crate) opened: M,
    pub(crate) peer: NodeId,
    pub(crate) remote: Addr,
}

pub(crate) fn spawn<M: Mode>(
    endpoint: Endpoint,
    handshake_timeout: Duration,
    counters: Arc<Counters>,
) -> (DriverGuard, Backlog<M>) {
    let (mut owner, guard) = oneshot::channel();
    let (sender, backlog) = mpsc::channel(MAX_BACKLOG);
    tokio::spawn(async move {
        let serving = async {
            accept_all(&endpoint, sender, handshake_timeout, counters).await;
            while let Some(incoming) = endpoint.accept().await {
                incoming.refuse();
            }
        };
        tokio::select! {
            biased;
            () = owner.closed() => (),
            () = serving => (),
        }
        // Peers that miss the close notice the silence.
        _ = timeout(CLOSE_TIMEOUT, endpoint.close()).await;
    });
    (guard, backlog)
}

/// Fills the backlog until it is dropped.
async fn accept_all<M: Mode>(
    endpoint: &Endpoint,
    backlog: mpsc::Sender<Accepted<M>>,
    handshake_timeout: Duration,
    counters: Arc<Counters>,
) {
    let mut handshakes = Handshakes::new(MAX_HANDSHAKES, handshake_timeout, counters.clone());
    loop {
        tokio::select! {
            biased;
            () = backlog.closed() => return,
            done = handshakes.step() => {
                let Some(accepted) = done else { continue };
                if backlog.try_send(accepted).is_err() {
                    counters.conns_refused.add(1);
                }
            }
            incoming = endpoint.accept(), if handshakes.has_room() => {
                let Some(incoming) = incoming else { return };
                start_handshake(&mut handshakes, incoming);
            }
        }
    }
}

fn start_handshake<M: Mode>(handshakes: &mut Handshakes<Accepted<M>>, incoming: Incoming) {
    let from = match incoming.remote_addr() {
        IncomingAddr::Ip(from) => Some(from),
        _ => None,
    };
    // Keys cost nothing, so all dialers behind the relay count as one source.
    let source = from.map_or(Ipv4Addr::UNSPECIFIED.into(), |from| from.ip());
    // A dialer counts as silent up to its first message. Otherwise a few idle connections would
    // hold all slots of the table.
    handshakes.start(source, async move {
        let accepted = handshake(incoming, from).await?;
        Ok(ready(Ok(accepted)))
    });
}

async fn handshake<M: Mode>(incoming: Incoming, from: Option<SocketAddr>) -> Result<Accepted<M>> {
    let quic = incoming.await.map_err(io::Error::other)?;
    let peer = node_id(quic.remote_id());
    let remote = address::of_node(M::SCHEME, peer, from)?;
    Ok(Accepted { opened: M::open(quic).await?, peer, remote })
}

/// Beyond this, a new dialer replaces the oldest one of the source with the most.
const MAX_HANDSHAKES: usize = 1024;
/// Beyond this, connections are closed, and counted as refused.
const MAX_BACKLOG: usize = 1024;
/// How long an endpoint that is no longer used may take to notify its peers.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
