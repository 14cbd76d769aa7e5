//! DTLS with the library alone, and a system call for each datagram.

use std::{net::UdpSocket, sync::Arc, thread, time::Duration};

use dimpl::{Config, Dtls, DtlsCertificate, Output};
use rumormill_identity::tls::DtlsCredentials;
use rumormill_transport_dtls::__bench::provider;
use tokio::time::Instant;

use crate::{
    Outcome,
    case::PING_LEN,
    credentials::credentials,
    meter::{Measurement, Meter},
    rivals::{ENDS, PAUSE},
};

/// One end of a conn, whose handshake is done.
pub(crate) struct Peer {
    dtls: Dtls,
    socket: UdpSocket,
    buffer: Vec<u8>,
    received: Vec<u8>,
    messages: usize,
    is_connected: bool,
    is_closed: bool,
}

impl Peer {
    pub(crate) fn accept(socket: UdpSocket) -> Outcome<Self> {
        let mut hello = vec![0; 64 << 10];
        let (len, from) = socket.recv_from(&mut hello)?;
        socket.connect(from)?;
        let mut peer = Self::new(socket, false)?;
        peer.dtls.handle_packet(&hello[..len])?;
        peer.shake_hands()
    }

    pub(crate) fn connect(to: &str) -> Outcome<Self> {
        let socket = UdpSocket::bind("127.0.0.1:0")?;
        socket.connect(to)?;
        Self::new(socket, true)?.shake_hands()
    }

    fn new(socket: UdpSocket, is_client: bool) -> Outcome<Self> {
        let identity = DtlsCredentials::new(&credentials())?;
        let certificate = DtlsCertificate {
            certificate: identity.certificate().to_vec(),
            private_key: identity.key().to_vec(),
        };
        let now = Instant::now().into_std();
        let config = Config::builder().with_crypto_provider(provider()).build()?;
        let mut dtls = Dtls::new_13(Arc::new(config), certificate, now);
        dtls.set_active(is_client);
        dtls.handle_timeout(now)?;
        let [buffer, received] = [vec![0; 64 << 10], vec![0; 64 << 10]];
        let (messages, is_connected, is_closed) = (0, false, false);
        Ok(Self { dtls, socket, buffer, received, messages, is_connected, is_closed })
    }

    fn shake_hands(mut self) -> Outcome<Self> {
        self.poll()?;
        while !self.is_connected {
            self.recv()?;
        }
        Ok(self)
    }

    /// Sends the datagrams that the library has made, and counts the messages that it has decrypted.
    fn poll(&mut self) -> Outcome<()> {
        loop {
            match self.dtls.poll_output(&mut self.buffer) {
                Output::ApplicationData(message) => {
                    std::hint::black_box(message);
                    self.messages += 1;
                }
                Output::CloseNotify => self.is_closed = true,
                Output::Connected => self.is_connected = true,
                Output::Packet(datagram) => drop(self.socket.send(datagram)?),
                Output::Timeout(_) => return Ok(()),
                _ => (),
            }
        }
    }

    fn recv(&mut self) -> Outcome<()> {
        let len = self.socket.recv(&mut self.received)?;
        self.dtls.handle_packet(&self.received[..len])?;
        self.poll()
    }

    fn send_message(&mut self, message: &[u8]) -> Outcome<()> {
        self.dtls.send_application_data(message)?;
        self.poll()
    }

    pub(crate) fn send(mut self, size: usize, span: Duration) -> Outcome<Measurement> {
        let (message, meter, mut count) = (vec![0x5a; size], Meter::start(), 0);
        while meter.elapsed() < span {
            self.send_message(&message)?;
            count += 1;
        }
        let measurement = meter.stop(count);
        self.end()?;
        Ok(measurement)
    }

    /// Counts messages until the peer closes, and sends them back if `is_echo`.
    pub(crate) fn receive(mut self, is_echo: bool) -> Outcome<Measurement> {
        let meter = Meter::start();
        while !self.is_closed {
            let before = self.messages;
            self.recv()?;
            if is_echo && before < self.messages {
                self.send_message(&[0; PING_LEN])?;
            }
        }
        Ok(meter.stop(self.messages as u64))
    }

    pub(crate) fn ping(mut self, span: Duration) -> Outcome<Measurement> {
        let (meter, mut count) = (Meter::start(), 0);
        while meter.elapsed() < span {
            self.send_message(&[0; PING_LEN])?;
            while self.messages <= count {
                self.recv()?;
            }
            count += 1;
        }
        let measurement = meter.stop(count as u64);
        self.end()?;
        Ok(measurement)
    }

    /// Closes the conn. The system may drop the last datagram, so it is sent several times.
    fn end(mut self) -> Outcome<()> {
        self.dtls.close()?;
        let Output::Packet(last) = self.dtls.poll_output(&mut self.buffer) else {
            return Err("closing sends nothing".into());
        };
        for _ in 0..ENDS {
            thread::sleep(PAUSE);
            // A peer that has ended already refuses it.
            let _ = self.socket.send(last);
        }
        Ok(())
    }
}
