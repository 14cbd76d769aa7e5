//! A DTLS session: it turns messages into datagrams, and datagrams into messages.

use std::{
    fmt, io, mem,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use dimpl::{Config, Dtls, DtlsCertificate, Output, ProtocolVersion, SecurityError};
use rumormill_identity::tls::{DtlsCredentials, alert_error};
use rumormill_transport_api::{Batch, Error, Result};

use crate::{
    client_hello::{ClientHello, HANDSHAKE, Layout, is_answer_of_1_2},
    crypto,
    settings::Version,
};

/// The state of one end of a conn. It uses no socket and no clock.
pub(crate) struct Session {
    /// Boxed, because it takes 8 KiB.
    dtls: Box<Dtls>,
    /// The memory for what the library returns. It grows if necessary.
    buffer: Vec<u8>,
    /// When [`on_time`](Self::on_time) has to be called, and was called last.
    timer: Instant,
    now: Instant,
    is_connected: bool,
    /// Whether this side has dialled with version 1.3.
    needs_1_3: bool,
}

/// What follows from a datagram, a message or the time.
#[derive(Default)]
pub(crate) struct Events {
    /// The datagrams to send.
    pub(crate) datagrams: Batch,
    pub(crate) messages: Messages,
    /// The certificate of the peer, in DER. It counts once the handshake is done.
    pub(crate) certificate: Option<Vec<u8>>,
    /// Whether the handshake is done.
    pub(crate) is_connected: bool,
    /// Whether the peer has closed the conn.
    pub(crate) is_closed: bool,
}

/// Messages that have arrived, in memory that they share.
#[derive(Default)]
pub(crate) struct Messages {
    bytes: Vec<u8>,
    lens: Vec<usize>,
}

impl Session {
    /// Begins a handshake with a listener.
    pub(crate) fn dial(
        config: &Arc<Config>,
        credentials: &DtlsCredentials,
        version: Version,
        now: Instant,
    ) -> Self {
        let config = config.clone();
        let certificate = certificate(credentials);
        let mut dtls = match version {
            Version::V12 => Dtls::new_12(config, certificate, now),
            Version::V13 => Dtls::new_13(config, certificate, now),
        };
        dtls.set_active(true);
        Self { needs_1_3: version == Version::V13, ..Self::new(dtls, now) }
    }

    /// Creates the session of a listener, which waits for a ClientHello.
    pub(crate) fn listen(
        config: &Arc<Config>,
        credentials: &DtlsCredentials,
        now: Instant,
    ) -> Self {
        Self::new(Dtls::new_auto(config.clone(), certificate(credentials), now), now)
    }

    fn new(dtls: Dtls, now: Instant) -> Self {
        Self {
            dtls: dtls.into(),
            buffer: vec![0; MIN_BUFFER_LEN],
            timer: now,
            now,
            is_connected: false,
            needs_1_3: false,
        }
    }

    /// Handles the first ClientHello of a peer, and returns the datagram that asks for the cookie. The
    /// session is of no use afterwards.
    pub(crate) fn request_cookie(
        mut self,
        hello: &ClientHello<'_>,
        cookie: [u8; 32],
        now: Instant,
    ) -> Result<Vec<u8>> {
        let mut events = Events::default();
        self.on_time(now, &mut events)?;
        crypto::with_cookie(cookie, || {
            self.receive(&hello.first(Layout::of_cookie(&cookie)), &mut events)
        })?;
        let request = events.datagrams.get(0).map(|datagram| datagram.to_bytes().to_vec());
        request.ok_or_else(|| Error::protocol("a ClientHello is answered"))
    }

    /// Handles a ClientHello with a cookie that was checked. `datagram` begins with it.
    pub(crate) fn accept(
        &mut self,
        hello: &ClientHello<'_>,
        cookie: [u8; 32],
        datagram: &[u8],
        events: &mut Events,
    ) -> Result<()> {
        crypto::with_cookie(cookie, || {
            // The library was not there when the peer was asked for the cookie.
            self.receive(&hello.first(Layout::of_cookie(&cookie)), events)?;
            events.datagrams.clear();
            self.receive(datagram, events)
        })
    }

    /// Handles the time, which has passed the [timer](Self::timer), or must be told before something
    /// else.
    pub(crate) fn on_time(&mut self, now: Instant, events: &mut Events) -> Result<()> {
        self.now = now;
        self.dtls.handle_timeout(now).map_err(failure)?;
        self.poll(events);
        Ok(())
    }

    /// Handles a datagram of the peer.
    pub(crate) fn receive(&mut self, datagram: &[u8], events: &mut Events) -> Result<()> {
        if self.is_connected && self.is_forgeable(datagram) {
            return Ok(());
        }
        if !self.is_connected {
            if self.needs_1_3 && is_answer_of_1_2(datagram) {
                return Err(Error::protocol("it speaks DTLS 1.2 only; add the option version=1.2"));
            }
            // The library expects room for any certificate that has arrived.
            let len = self.buffer.len() + datagram.len();
            if MAX_HANDSHAKE_LEN < len {
                return Err(Error::protocol("a handshake is shorter than 256 KiB"));
            }
            self.buffer.resize(len, 0);
        }
        let handled = self.dtls.handle_packet(datagram);
        self.poll(events);
        // Until the version is known, any other datagram is an error, also a forged one.
        handled.or_else(|error| match self.dtls.protocol_version() {
            Some(_) => Err(failure(error)),
            None => Ok(()),
        })
    }

    /// Whether a datagram is not encrypted, although all that the peer has to send now is. Anyone can
    /// have sent it. DTLS 1.2 still needs handshake messages, to repeat its own last ones.
    fn is_forgeable(&self, datagram: &[u8]) -> bool {
        let is_1_3 = self.dtls.protocol_version() == Some(ProtocolVersion::DTLS1_3);
        match *datagram {
            [0x20..=0x3f, ..] => !is_1_3,
            [kind, _, _, 0, 0, ..] => is_1_3 || kind != HANDSHAKE,
            _ => is_1_3,
        }
    }

    /// Encrypts a message.
    pub(crate) fn send(&mut self, message: &[u8], events: &mut Events) -> Result<()> {
        self.dtls.send_application_data(message).map_err(failure)?;
        self.poll(events);
        Ok(())
    }

    /// Ends the session, and tells the peer. It still receives what the peer has sent.
    pub(crate) fn close(&mut self, events: &mut Events) {
        // It fails if the session has failed, and then there is nothing to tell.
        let _ = self.dtls.close();
        self.poll(events);
    }

    /// When [`on_time`](Self::on_time) has to be called, if it has to.
    pub(crate) fn timer(&self) -> Option<Instant> {
        // The library returns a time in ten years if it waits for nothing.
        (self.timer.saturating_duration_since(self.now) < IDLE_TIMER).then_some(self.timer)
    }

    /// Releases the memory that only a handshake needs.
    pub(crate) fn shrink(&mut self) {
        self.buffer = vec![0; MIN_BUFFER_LEN];
    }

    fn poll(&mut self, events: &mut Events) {
        loop {
            match self.dtls.poll_output(&mut self.buffer) {
                Output::ApplicationData(message) => events.messages.push(message),
                Output::BufferTooSmall { needed } => self.buffer.resize(needed, 0),
                Output::CloseNotify => events.is_closed = true,
                Output::Connected => (self.is_connected, events.is_connected) = (true, true),
                Output::Packet(datagram) => drop(events.datagrams.push_slice(datagram)),
                Output::PeerCert(certificate) => events.certificate = Some(certificate.to_vec()),
                Output::Timeout(at) => {
                    self.timer = at;
                    return;
                }
                _ => (),
            }
        }
    }
}

impl Messages {
    fn push(&mut self, message: &[u8]) {
        self.bytes.extend_from_slice(message);
        self.lens.push(message.len());
    }

    /// The length of all messages.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Moves all messages to `into`.
    pub(crate) fn take(&mut self, into: &mut Vec<Bytes>) {
        let mut bytes = Bytes::from(mem::take(&mut self.bytes));
        into.extend(self.lens.drain(..).map(|len| bytes.split_to(len)));
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.dtls.fmt(f)
    }
}

fn certificate(credentials: &DtlsCredentials) -> DtlsCertificate {
    DtlsCertificate {
        certificate: credentials.certificate().to_vec(),
        private_key: credentials.key().to_vec(),
    }
}

fn failure(error: dimpl::Error) -> Error {
    match error {
        dimpl::Error::ConnectionClosed => Error::Closed,
        dimpl::Error::SecurityError(SecurityError::FatalAlert { description }) => {
            alert_error(description.into())
        }
        dimpl::Error::Timeout(_) => {
            let problem = "it did not answer, and may not speak DTLS, or only with version=1.2";
            Error::Cut { source: Some(io::Error::new(io::ErrorKind::TimedOut, problem)) }
        }
        error => Error::protocol(format!("DTLS failed: {error}")),
    }
}

/// The initial length of the buffer: enough for a packet.
const MIN_BUFFER_LEN: usize = 2 << 10;
/// No timer of DTLS is that long.
const IDLE_TIMER: Duration = Duration::from_secs(24 * 3600);
/// The bytes that a peer may send during the handshake.
const MAX_HANDSHAKE_LEN: usize = 256 << 10;
