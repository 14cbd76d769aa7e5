//! The driver of a handshake.

use bytes::Bytes;
use rumormill_transport_api::{Conn, Reader, Result, Writer};
use rumormill_udp_socket::{UdpReader, UdpWriter};
use tokio::time::{Instant, timeout_at};

use crate::session::{Events, Session};

/// The result of a handshake.
pub(crate) struct Established {
    pub(crate) session: Session,
    /// The certificate of the peer, in DER.
    pub(crate) certificate: Vec<u8>,
    /// Messages that came right behind the handshake.
    pub(crate) messages: Vec<Bytes>,
    /// Whether the peer has closed the conn already.
    pub(crate) is_closed: bool,
}

/// Sends and receives until the handshake is done. `events` is what follows from its beginning. The caller
/// sets a deadline.
///
/// A dialer over DTLS 1.3 is done before the listener is, and waits until that has acknowledged its last
/// messages. If the acknowledgements are lost, it goes on when it has repeated them twice, since the listener
/// may not read yet.
pub(crate) async fn shake_hands(
    mut session: Session,
    mut events: Events,
    conn: &mut Conn<UdpReader, UdpWriter>,
) -> Result<Established> {
    let mut datagrams = Vec::new();
    let mut repeats = 0;
    loop {
        conn.writer.send(&mut events.datagrams).await?;
        let is_done = session.timer().is_none() || events.is_closed || repeats == MAX_REPEATS;
        if events.is_connected && is_done {
            let certificate = events.certificate.take().unwrap_or_default();
            let mut messages = Vec::new();
            events.messages.take(&mut messages);
            session.shrink();
            let is_closed = events.is_closed;
            return Ok(Established { session, certificate, messages, is_closed });
        }
        recv_in_time(&mut conn.reader, &mut datagrams, session.timer()).await?;
        repeats += usize::from(events.is_connected && datagrams.is_empty());
        session.on_time(Instant::now().into_std(), &mut events)?;
        for datagram in datagrams.drain(..) {
            session.receive(&datagram, &mut events)?;
        }
    }
}

/// Waits for datagrams, or until the timer of a session. It then returns none.
pub(crate) async fn recv_in_time(
    reader: &mut UdpReader,
    into: &mut Vec<Bytes>,
    timer: Option<std::time::Instant>,
) -> Result<()> {
    match timer {
        // Cancel-safe: what has arrived is in `into`.
        Some(timer) => timeout_at(timer.into(), reader.recv(into)).await.unwrap_or(Ok(())),
        None => reader.recv(into).await,
    }
}

/// How often the last messages of a handshake are repeated before a conn is used without an acknowledgement.
const MAX_REPEATS: usize = 2;
