//! The other addresses of a name that was dialled.

use std::{collections::VecDeque, fmt, sync::Arc};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::Batch;

use crate::{conn_inner::ConnInner, gso::contiguous, socket::Route};

/// The addresses of a name that a dialled conn has not tried yet.
///
/// A dial sends nothing, so it cannot know at which address the peer listens. If the network reports
/// that the port is closed there before the peer has sent anything, the conn goes on with the next
/// address, and its first messages are sent again. Both halves share this value.
pub(crate) struct OtherAddrs(Mutex<State>);

struct State {
    /// The conn with the address that is tried now.
    current: Arc<ConnInner>,
    /// In the order in which to try them.
    routes: VecDeque<Route>,
    /// The first messages, until the peer has sent something.
    messages: Batch,
}

impl OtherAddrs {
    pub(crate) fn new(current: Arc<ConnInner>, routes: VecDeque<Route>) -> Self {
        Self(Mutex::new(State { current, routes, messages: Batch::default() }))
    }

    /// Keeps messages that are about to be sent. Returns the conn over which to send them, and whether
    /// there are still other addresses.
    pub(crate) fn keep(&self, batch: &Batch) -> (Arc<ConnInner>, bool) {
        let mut state = self.lock();
        let has_more = !state.routes.is_empty();
        for message in batch.iter().take_while(|_| has_more) {
            let bytes = state.messages.bytes() + message.len();
            if MAX_MESSAGES <= state.messages.len() || MAX_BYTES < bytes {
                break;
            }
            state.messages.push_parts(message.parts().iter().cloned());
        }
        (state.current.clone(), has_more)
    }

    /// Returns the conn with the next address after the port of `refused` was reported closed, or
    /// `None` if there is no other address.
    pub(crate) fn next(&self, refused: &Arc<ConnInner>) -> Option<Arc<ConnInner>> {
        let mut state = self.lock();
        // The other half may have noticed it first.
        while Arc::ptr_eq(&state.current, refused) {
            let Route { socket, remote, path } = state.routes.pop_front()?;
            let Ok(next) = ConnInner::dial(socket, remote, path, refused.limits) else { continue };
            let from = refused.remote;
            tracing::debug!(%from, to = %remote, "a port is closed; trying the next address");
            resend(&next, &state.messages);
            state.current = Arc::new(next);
            if state.routes.is_empty() {
                state.messages = Batch::default();
            }
        }
        Some(state.current.clone())
    }

    /// Forgets the other addresses, because the peer has sent something, or the reader is dropped.
    pub(crate) fn clear(&self) {
        let mut state = self.lock();
        (state.routes, state.messages) = Default::default();
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl fmt::Debug for OtherAddrs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remotes = self.lock().routes.iter().map(|route| route.remote).collect::<Vec<_>>();
        f.debug_tuple("OtherAddrs").field(&remotes).finish()
    }
}

/// Sends messages once, without waiting.
fn resend(conn: &ConnInner, messages: &Batch) {
    let mut buffer = Vec::new();
    for index in 0..messages.len() {
        conn.send_now(contiguous(messages, index, 1, &mut buffer));
    }
}

/// The messages that are kept, and their bytes. Further ones are lost if the first address is wrong.
const MAX_MESSAGES: usize = 64;
const MAX_BYTES: usize = 128 << 10;

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::{
        net::{IpAddr, Ipv4Addr, SocketAddr},
        sync::Arc,
    };

    use bytes::Bytes;
    use rumormill_transport_api::{Conn, Error, Listener, Reader, Target, Writer};

    use crate::{Settings, Sockets, UdpReader, UdpWriter};

    /// Dials a name with these addresses.
    fn dial(sockets: &Sockets, remotes: &[SocketAddr]) -> Conn<UdpReader, UdpWriter> {
        let target = Target::new("udp://name:1".parse().unwrap());
        sockets.dial_one_of(&target, remotes, Settings::default()).unwrap()
    }

    fn sockets() -> Sockets {
        Sockets::new("udp", Settings::default(), Arc::default())
    }

    /// Addresses whose ports are closed.
    const CLOSED: [SocketAddr; 2] = [
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1)), 1),
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1)), 2),
    ];

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn all_addresses_of_a_name_are_tried() {
        let udp = sockets();
        let addr = "udp://127.0.0.1:0".parse().unwrap();
        let mut listener = udp.listen(&addr, Settings::default(), None).await.unwrap();
        let listening = listener.addr().rest().parse().unwrap();
        for _ in 0..100 {
            let mut conn = dial(&udp, &[CLOSED[0], CLOSED[1], listening]);
            assert_eq!(conn.info.remote.to_string(), "udp://name:1");
            let sent: Vec<Bytes> = ["one", "two"].map(Bytes::from).into();
            conn.writer.send(&mut sent.iter().cloned().collect()).await.unwrap();
            let replying = async {
                let mut accepted = listener.accept().await.unwrap();
                let mut arrived = Vec::new();
                while arrived.len() < 2 {
                    accepted.reader.recv(&mut arrived).await.unwrap();
                }
                accepted.writer.send(&mut arrived.into_iter().collect()).await.unwrap();
            };
            let mut replies = Vec::new();
            let reading = async {
                while replies.len() < 2 {
                    conn.reader.recv(&mut replies).await.unwrap();
                }
            };
            tokio::join!(replying, reading);
            assert_eq!(replies, sent);
        }
    }

    #[tokio::test]
    async fn a_conn_ends_if_all_ports_are_closed() {
        let mut conn = dial(&sockets(), &CLOSED);
        let _ = conn.writer.send(&mut ["hello"].into_iter().collect()).await;
        let end = conn.reader.recv(&mut Vec::new()).await;
        assert!(matches!(end, Err(Error::Cut { source: Some(_) })), "{end:?}");
    }
}
