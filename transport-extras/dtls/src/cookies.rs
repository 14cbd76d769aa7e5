//! Asks new peers for a cookie, before anything is kept for them (RFC 6347, section 4.2.1, and RFC
//! 9147, section 5.1).
//!
//! The library would keep state for each ClientHello. DTLS 1.3 authenticates the first ClientHello
//! too, so a listener restores it from the second one, which repeats it.

use std::{fmt, io, net::SocketAddr, sync::Arc, time::Duration};

use ring::{
    hmac::{HMAC_SHA256, Key, sign, verify},
    rand::SystemRandom,
};
use rumormill_transport_api::{Error, Result};
use rumormill_udp_socket::{DatagramSender, Gate, Verdict};
use tokio::time::Instant;

use crate::{
    Config,
    client_hello::{ClientHello, Layout},
    session::Session,
};

/// The cookies of a listener. A cookie proves that a peer receives what is sent to its address, so a
/// handshake is never made with a forged one, and no reply is longer than the request.
///
/// It has the [`Layout`] of the first ClientHello, and then 16 bytes of an HMAC.
pub(crate) struct Cookies {
    secret: Key,
    since: Instant,
    config: Config,
}

impl Cookies {
    pub(crate) fn new(config: Config) -> Result<Self> {
        let secret = Key::generate(HMAC_SHA256, &SystemRandom::new()).map_err(|_| {
            Error::unsupported("listening without randomness", "use another system")
        })?;
        Ok(Self { secret, since: Instant::now(), config })
    }

    /// Returns the cookie of a ClientHello from this address, if it is valid.
    pub(crate) fn valid(&self, from: SocketAddr, hello: &ClientHello<'_>) -> Option<[u8; 32]> {
        let period = self.period();
        let is_valid = |cookie: &[u8; 32]| {
            [period, period.saturating_sub(1)].into_iter().any(|period| {
                let expected = self.cookie(from, hello, Layout::of_cookie(cookie), period);
                // The time of comparing two HMACs of them says nothing about the expected one.
                verify(&self.secret, cookie, sign(&self.secret, &expected).as_ref()).is_ok()
            })
        };
        hello.cookie.filter(is_valid)
    }

    fn cookie(
        &self,
        from: SocketAddr,
        hello: &ClientHello<'_>,
        layout: Layout,
        period: u64,
    ) -> [u8; 32] {
        let content =
            [from.to_string().as_bytes(), &hello.random, &layout.0, &period.to_be_bytes()].concat();
        let tag = sign(&self.secret, &content);
        let cookie = [&layout.0, &tag.as_ref()[..16]].concat();
        cookie.try_into().expect("invariant: both halves have 16 bytes")
    }

    /// Returns the datagram that asks the peer for a cookie.
    fn request(&self, from: SocketAddr, hello: &ClientHello<'_>) -> Result<Vec<u8>> {
        let cookie = self.cookie(from, hello, hello.layout(), self.period());
        let now = Instant::now().into_std();
        Session::listen(&self.config.dtls, &self.config.credentials.get(), now)
            .request_cookie(hello, cookie, now)
    }

    fn period(&self) -> u64 {
        self.since.elapsed().as_secs() / PERIOD.as_secs()
    }
}

impl Gate for Cookies {
    fn check(&self, from: SocketAddr, datagram: &[u8]) -> Verdict {
        let Some(hello) = ClientHello::parse(datagram) else { return Verdict::Reject };
        if self.valid(from, &hello).is_some() {
            return Verdict::Open;
        }
        match self.request(from, &hello) {
            Ok(request) if request.len() <= datagram.len() => Verdict::Reply(request),
            Ok(_) => Verdict::Reject,
            Err(error) => {
                tracing::debug!(%from, %error, "a ClientHello cannot be answered");
                Verdict::Reject
            }
        }
    }
}

impl fmt::Debug for Cookies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cookies").finish_non_exhaustive()
    }
}

/// Recognizes an accepted peer that begins again at the same address, because it has lost the conn.
#[derive(Debug)]
pub(crate) struct Restarts {
    pub(crate) from: SocketAddr,
    pub(crate) cookies: Arc<Cookies>,
    /// The number of the handshake that opened the conn.
    pub(crate) random: [u8; 32],
}

impl Restarts {
    /// Handles a datagram that may begin another handshake (RFC 6347, section 4.2.8).
    ///
    /// The peer gets a cookie as it would without a conn. When it returns the cookie, the conn is over, and
    /// the peer's next attempt opens another one.
    ///
    /// # Errors
    /// [`Error::Cut`] if the conn is over.
    pub(crate) fn check(&self, datagram: &[u8], sender: &DatagramSender) -> Result<()> {
        let Some(hello) = ClientHello::parse(datagram) else { return Ok(()) };
        if hello.random == self.random {
            return Ok(());
        }
        match self.cookies.check(self.from, datagram) {
            Verdict::Reject => Ok(()),
            Verdict::Reply(request) => {
                sender.send(&request);
                Ok(())
            }
            Verdict::Open => {
                let source = io::Error::new(io::ErrorKind::ConnectionReset, "the peer began again");
                Err(Error::Cut { source: Some(source) })
            }
        }
    }
}

/// How long cookies are made with the same content. Each is valid until the end of the next period.
const PERIOD: Duration = Duration::from_secs(30);
