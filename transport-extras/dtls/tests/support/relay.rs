//! A relay of datagrams between a dialer and a listener, which can lose, repeat and add some.

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use rumormill_transport_api::Addr;
use tokio::{net::UdpSocket, task::AbortHandle};

/// A direction of datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum To {
    Dialer,
    Listener,
}

/// Returns the datagrams that are sent on for one that arrived.
type Rule = Box<dyn FnMut(To, &[u8]) -> Vec<Vec<u8>> + Send>;

/// Relays datagrams until it is dropped. The listener sees the same address for all dialers.
pub(crate) struct Relay {
    pub(crate) addr: Addr,
    rule: Arc<Mutex<Rule>>,
    listener_side: Arc<UdpSocket>,
    task: AbortHandle,
}

impl Relay {
    pub(crate) async fn to(listener: &Addr) -> Self {
        let dialer_side = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
        let listener_side = UdpSocket::bind("127.0.0.1:0").await.expect("a free port");
        listener_side.connect(listener.rest()).await.expect("an address");
        let addr = dialer_side.local_addr().expect("bound");
        let addr = format!("dtls://{addr}").parse().expect("an address");
        let rule: Arc<Mutex<Rule>> = Arc::new(Mutex::new(Box::new(|_, it| vec![it.to_vec()])));
        let listener_side = Arc::new(listener_side);
        let relaying = relay(dialer_side, listener_side.clone(), rule.clone());
        Self { addr, rule, listener_side, task: tokio::spawn(relaying).abort_handle() }
    }

    pub(crate) fn set(&self, rule: impl FnMut(To, &[u8]) -> Vec<Vec<u8>> + Send + 'static) {
        *self.rule.lock().expect("a rule that does not panic") = Box::new(rule);
    }

    /// Sends a datagram to the listener, as if the dialer had sent it.
    pub(crate) async fn forge(&self, datagram: &[u8]) {
        self.listener_side.send(datagram).await.expect("sending");
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn relay(dialer_side: UdpSocket, listener_side: Arc<UdpSocket>, rule: Arc<Mutex<Rule>>) {
    let (mut dialer, mut buffers) = (None::<SocketAddr>, [vec![0; 65_536], vec![0; 65_536]]);
    let [from_dialer, from_listener] = &mut buffers;
    loop {
        let (to, datagram) = tokio::select! {
            Ok((len, from)) = dialer_side.recv_from(from_dialer) => {
                dialer = Some(from);
                (To::Listener, &from_dialer[..len])
            }
            Ok(len) = listener_side.recv(from_listener) => (To::Dialer, &from_listener[..len]),
            else => continue,
        };
        let relayed = rule.lock().expect("a rule that does not panic")(to, datagram);
        for datagram in relayed {
            // An end that has gone is no failure of the relay.
            let _ = match (to, dialer) {
                (To::Dialer, Some(dialer)) => dialer_side.send_to(&datagram, dialer).await,
                (To::Dialer, None) => Ok(0),
                (To::Listener, _) => listener_side.send(&datagram).await,
            };
        }
    }
}
