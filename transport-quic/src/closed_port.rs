//! Finds out that nothing listens at a dialled address, so that the dial need not wait for its timeout.
//!
//! quinn ignores ICMP errors, which are not authenticated and must not end a connection. Here one can
//! only end a dial. A connected socket gets them on all systems.
//!
//! After a burst, Linux sends a host one such error a second, for the first datagram that arrives. The
//! retransmits of an open connection use up the burst within 200 ms, so the first probe is early.

use std::{
    future::pending,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use tokio::{
    net::UdpSocket,
    time::{Instant, sleep_until, timeout},
};

/// Waits until the machine at `remote` reports that the port is closed, which may be never. Cancel-safe.
pub(crate) async fn refusal(remote: SocketAddr) -> io::Error {
    sleep_until(Instant::now() + FIRST_DELAY).await;
    match probe(remote).await {
        // Windows reports a reset.
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset
            ) =>
        {
            io::ErrorKind::ConnectionRefused.into()
        }
        Ok(()) | Err(_) => pending().await,
    }
}

/// Sends datagrams that are too short for QUIC, so that a listener ignores them.
async fn probe(remote: SocketAddr) -> io::Result<()> {
    let local: SocketAddr = match remote {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(local).await?;
    socket.connect(remote).await?;
    for _ in 0..MAX_PROBES {
        socket.send(&[0]).await?;
        if let Ok(received) = timeout(PROBE_INTERVAL, socket.recv(&mut [0])).await {
            return received.map(drop);
        }
    }
    Ok(())
}

/// Handshakes within a data centre end before this, and cost no probe.
const FIRST_DELAY: Duration = Duration::from_millis(5);
/// Another datagram takes an error if it arrives between the turn of the second and the next probe.
const PROBE_INTERVAL: Duration = Duration::from_millis(40);
/// They last for two errors of a machine that limits its rate.
const MAX_PROBES: usize = 52;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_is_refused_even_if_the_first_probes_get_no_error() {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let remote = socket.local_addr().unwrap();
        let swallow = async move {
            for _ in 0..3 {
                socket.recv(&mut [0]).await.unwrap();
            }
        };
        let both = async { tokio::join!(refusal(remote), swallow).0 };
        let error = timeout(Duration::from_secs(30), both).await.unwrap();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
