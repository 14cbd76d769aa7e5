//! The hosts to which packets of the maximum size arrive.
//!
//! quinn finds the path MTU by bisection, with one large packet for each round trip. A connection
//! to one of these hosts tries the maximum first. For other hosts that would make quinn settle for
//! a smaller size.

use std::{collections::HashSet, net::IpAddr};

use quinn::Connection;
use rumormill_primitives::sync::{Mutex, MutexGuard};

/// Remembers hosts to which earlier connections could send packets of [`Settings::mtu`].
///
/// quinn finds the path MTU by bisection, for which each side sends up to four packets of about that
/// size, one a round trip. To these hosts a connection tries the maximum first, and needs no more if it
/// arrives. A connection that ends before its bisection teaches nothing.
///
/// [`Settings::mtu`]: crate::Settings::mtu
#[derive(Debug, Default)]
pub(crate) struct FullMtuHosts(Mutex<HashSet<IpAddr>>);

/// How a connection finds the path MTU.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MtuSearch {
    Bisection,
    MaximumFirst,
}

impl FullMtuHosts {
    /// Returns how the next connection to `host` finds its MTU.
    pub(crate) fn search(&self, host: IpAddr) -> MtuSearch {
        if self.lock().contains(&host) { MtuSearch::MaximumFirst } else { MtuSearch::Bisection }
    }

    /// Learns from a connection that ends, and whose [`Settings::mtu`](crate::Settings::mtu) is
    /// `maximum`.
    pub(crate) fn learn(&self, connection: &Connection, maximum: u16) {
        let host = connection.remote_address().ip();
        let path = connection.stats().path;
        let mut hosts = self.lock();
        if maximum <= path.current_mtu {
            if MAX_HOSTS <= hosts.len() {
                hosts.clear();
            }
            hosts.insert(host);
        } else if path.lost_plpmtud_probes > 0 {
            hosts.remove(&host);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashSet<IpAddr>> {
        self.0.lock()
    }
}

/// The maximum number of hosts. Beyond it all are forgotten, and found again by bisection.
const MAX_HOSTS: usize = 1024;

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use rumormill_identity::SecretKey;
    use rumormill_transport_api::{Context, Listener, Reader, Transport, Writer};
    use tokio::time::timeout;

    use super::*;
    use crate::{Quic, QuicConn, Settings};

    async fn pass_on(from: &mut QuicConn, to: &mut QuicConn) {
        from.writer.send(&mut ["hello"].into_iter().collect()).await.unwrap();
        to.reader.recv(&mut Vec::new()).await.unwrap();
    }

    #[tokio::test]
    async fn a_host_is_known_once_a_connection_has_reached_the_maximum() {
        let credentials = Some(Arc::new(SecretKey::generate().credentials()));
        let context = Context { credentials, ..Context::default() };
        let quic = Quic::new(Settings::default(), &context).unwrap();
        let mut listener = quic.listen(&"quic://127.0.0.1:0".parse().unwrap()).await.unwrap();
        let (target, hosts) = (listener.addr().clone().into(), &quic.inner.full_mtu_hosts);
        let host = IpAddr::from([127, 0, 0, 1]);
        let search = async {
            while hosts.search(host) == MtuSearch::Bisection {
                let mut dialled = quic.dial(&target).await.unwrap();
                dialled.writer.send(&mut ["first"].into_iter().collect()).await.unwrap();
                let mut accepted = listener.accept().await.unwrap();
                for _ in 0..20 {
                    pass_on(&mut dialled, &mut accepted).await;
                    pass_on(&mut accepted, &mut dialled).await;
                }
            }
        };
        timeout(Duration::from_secs(60), search).await.expect("a known host");
    }
}
