//! The handshake messages, which are the only ones that are not sealed.
//!
//! A [`Hello`] has the node and session that the dialer claims to be, a [`HelloReply`] those of the
//! listener. The claims prove nothing, and change no known state of a peer, until a frame that
//! covers both sessions is verified.
//!
//! The source address of a datagram can be forged. So the first reply to a Hello over datagrams is
//! a [`Challenge`], which is shorter than the Hello and needs no memory. Only a Hello with the
//! cookie of a challenge gets a [`HelloReply`], and it is padded so that the reply is not longer.

pub mod offer;

use std::net::IpAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_transport_api::{End, HostPort, Info, NodeId};

use crate::{
    frame::{Frame, Malformed, Tag, VERSION, array},
    seal::{Cluster, NodeSession},
};

/// The messages that both sides exchange before they seal frames.
// Complete: the wire format fixes its variants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandshakeMessage {
    /// The first message of the dialer.
    Hello(Hello),
    /// Asks the dialer to repeat its Hello with a cookie, to validate its address.
    Challenge(Challenge),
    /// The reply of the listener.
    Answer(HelloReply),
    /// The sender does not know the session of a frame; the receiver has to start a new handshake.
    Stale(StatelessReset),
}

/// The first message of a dialer.
// Complete: the wire format fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The node that the dialer claims to be.
    pub claim: PeerClaims,
    /// A random number that the reply repeats.
    pub nonce: Nonce,
    /// The cookie of the [`Challenge`], if there was one.
    pub cookie: Option<Cookie>,
}

/// The reply of a listener to a [`Hello`].
// Complete: the wire format fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloReply {
    /// The node that the listener claims to be.
    pub claim: PeerClaims,
    /// The nonce of the Hello.
    pub nonce: Nonce,
    /// A random number, which the dialer signs in its first frame.
    pub challenge: Nonce,
}

/// What a node claims about itself.
// Complete: the wire format fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerClaims {
    /// The [`Cluster::mark`] of its cluster.
    pub cluster: Tag,
    /// The node and its session.
    pub party: NodeSession,
    /// The length of the longest frame that it accepts, in bytes.
    pub max_frame: u32,
    /// Its ticket; empty if admission needs none.
    pub ticket: Bytes,
}

/// The reply to a Hello whose source address is not validated yet.
// Complete: the wire format fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Challenge {
    /// The nonce of the Hello.
    pub nonce: Nonce,
    /// The cookie that the next Hello has to bring.
    pub cookie: Cookie,
}

/// The reply to a frame for a session that has ended.
// Complete: the wire format fixes its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatelessReset {
    /// The tag of the frame.
    pub tag: Tag,
    /// The last bytes of the frame, which only a node that has seen it can know.
    pub echo: ResetToken,
}

/// A random number that relates a reply to its request.
pub type Nonce = [u8; 16];
/// A code that only the owner of a [`CookieKey`] can make.
pub type Cookie = [u8; 16];

/// The end of a frame. It is half of the signature, so it cannot be guessed.
pub type ResetToken = [u8; 16];

/// The maximum length of [`PeerClaims::ticket`] in bytes.
pub const MAX_TICKET: usize = 512;
/// The maximum length of a handshake message in bytes. A Hello over datagrams is padded to it.
pub const MAX_HANDSHAKE_MESSAGE: usize = 640;

const HELLO: u8 = 1;
const CHALLENGE: u8 = 2;
const HELLO_REPLY: u8 = 3;
const STATELESS_RESET: u8 = 4;

impl HandshakeMessage {
    /// Encodes the message. A Hello is padded to `padded` bytes, but at most to
    /// [`MAX_HANDSHAKE_MESSAGE`].
    pub fn encode(&self, padded: usize) -> Bytes {
        let mut into = BytesMut::with_capacity(MAX_HANDSHAKE_MESSAGE);
        into.put_u8(VERSION);
        match self {
            Self::Hello(Hello { claim, nonce, cookie }) => {
                into.put_u8(HELLO);
                claim.put(nonce, &mut into);
                into.put_u8(u8::from(cookie.is_some()));
                into.put_slice(cookie.as_ref().map_or(&[][..], |cookie| cookie));
                let padded = padded.clamp(into.len(), MAX_HANDSHAKE_MESSAGE);
                into.resize(padded, 0);
            }
            Self::Challenge(Challenge { nonce, cookie }) => {
                into.put_u8(CHALLENGE);
                into.put_slice(nonce);
                into.put_slice(cookie);
            }
            Self::Answer(HelloReply { claim, nonce, challenge }) => {
                into.put_u8(HELLO_REPLY);
                claim.put(nonce, &mut into);
                into.put_slice(challenge);
            }
            Self::Stale(StatelessReset { tag, echo }) => {
                into.put_u8(STATELESS_RESET);
                into.put_slice(tag);
                into.put_slice(echo);
            }
        }
        into.freeze()
    }

    /// Reads a handshake message. Returns `Ok(None)` if it is something else, such as a frame.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(whole: &Bytes) -> Result<Option<Self>, Malformed> {
        if whole.len() > MAX_HANDSHAKE_MESSAGE {
            return Ok(None);
        }
        let mut rest = &whole[..];
        if rest.try_get_u8()? != VERSION {
            return Err(Malformed::Version);
        }
        let message = match rest.try_get_u8()? {
            HELLO => Self::Hello(Hello::read(&mut rest)?),
            CHALLENGE => {
                Self::Challenge(Challenge { nonce: array(&mut rest)?, cookie: array(&mut rest)? })
            }
            HELLO_REPLY => {
                let (claim, nonce) = PeerClaims::read(&mut rest)?;
                Self::Answer(HelloReply { claim, nonce, challenge: array(&mut rest)? })
            }
            STATELESS_RESET => {
                Self::Stale(StatelessReset { tag: array(&mut rest)?, echo: array(&mut rest)? })
            }
            _ => return Ok(None),
        };
        // Only a Hello may have padding, which is zero.
        if rest.iter().all(|byte| *byte == 0) && (rest.is_empty() || message.is_hello()) {
            Ok(Some(message))
        } else {
            Err(Malformed::Unknown)
        }
    }

    fn is_hello(&self) -> bool {
        matches!(self, Self::Hello(_))
    }
}

impl StatelessReset {
    /// Creates the reply to a frame; `None` if it is too short to be one.
    pub fn to(frame: &Frame) -> Option<Self> {
        Some(Self { tag: frame.tag, echo: reset_token(frame.whole())? })
    }
}

/// Returns the end of a frame, which proves that the sender of a reset has seen it.
pub(crate) fn reset_token(frame: &[u8]) -> Option<ResetToken> {
    frame.last_chunk().copied()
}

impl Hello {
    /// Returns the beginning of the message, which is the same with a cookie and without.
    pub(crate) fn core(&self) -> BytesMut {
        let mut into = BytesMut::with_capacity(MAX_HANDSHAKE_MESSAGE);
        into.put_slice(&[VERSION, HELLO]);
        self.claim.put(&self.nonce, &mut into);
        into
    }

    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let (claim, nonce) = PeerClaims::read(rest)?;
        let cookie = match rest.try_get_u8()? {
            0 => None,
            1 => Some(array(rest)?),
            _ => return Err(Malformed::Unknown),
        };
        Ok(Self { claim, nonce, cookie })
    }
}

impl PeerClaims {
    pub(crate) fn put(&self, nonce: &Nonce, into: &mut BytesMut) {
        into.put_slice(&self.cluster);
        into.put_slice(&self.party.node.0);
        into.put_u64(self.party.session);
        into.put_u32(self.max_frame);
        into.put_slice(nonce);
        let ticket = self.ticket.get(..MAX_TICKET).unwrap_or(&self.ticket);
        into.put_u16(ticket.len() as u16);
        into.put_slice(ticket);
    }

    pub(crate) fn read(rest: &mut &[u8]) -> Result<(Self, Nonce), Malformed> {
        let cluster = array(rest)?;
        let party = NodeSession { node: NodeId(array(rest)?), session: rest.try_get_u64()? };
        let max_frame = rest.try_get_u32()?;
        let nonce = array(rest)?;
        let len = usize::from(rest.try_get_u16()?);
        if len > MAX_TICKET {
            return Err(Malformed::Unknown);
        }
        let ticket = Bytes::copy_from_slice(rest.split_off(..len).ok_or(Malformed::Short)?);
        Ok((Self { cluster, party, max_frame, ticket }, nonce))
    }
}

/// Makes and checks cookies without storing any.
// Complete: it is one key.
pub struct CookieKey([u8; 32]);

impl CookieKey {
    /// Creates a key from random bytes. Cookies of other keys are invalid.
    pub fn new(random: [u8; 32]) -> Self {
        Self(random)
    }

    /// Returns the cookie for a dialer at this address, valid around `second`.
    pub fn make(&self, from: (IpAddr, u16), node: NodeId, second: u64) -> Cookie {
        self.of(from, node, second / COOKIE_LIFETIME_SECONDS)
    }

    /// Whether the cookie was made for this dialer and has not expired. It is valid for at least
    /// [`COOKIE_LIFETIME_SECONDS`], and for at most twice as long.
    #[must_use]
    pub fn knows(&self, cookie: &Cookie, from: (IpAddr, u16), node: NodeId, second: u64) -> bool {
        let now = second / COOKIE_LIFETIME_SECONDS;
        [Some(now), now.checked_sub(1)]
            .into_iter()
            .flatten()
            // Hashes are compared, which takes the same time wherever the cookies differ.
            .any(|period| blake3::hash(&self.of(from, node, period)) == blake3::hash(cookie))
    }

    /// Returns the challenge that replies to a Hello of `len` bytes over datagrams, or `None` if its source
    /// address is validated. Where a conn has an end, it also had a beginning, so its source
    /// address cannot be forged.
    pub(crate) fn challenge(
        &self,
        info: &Info,
        hello: &Hello,
        len: usize,
        second: u64,
    ) -> Option<HandshakeMessage> {
        if info.caps.end != End::None {
            return None;
        }
        let from = match HostPort::parse(&info.remote) {
            Ok(HostPort::Socket(addr)) => (addr.ip(), addr.port()),
            // A cookie for one address must not be valid for another, whatever their form is.
            Ok(HostPort::Name { .. }) | Err(_) => {
                let mut digest = [0; 16];
                blake3::Hasher::new()
                    .update(info.remote.rest().as_bytes())
                    .finalize_xof()
                    .fill(&mut digest);
                (IpAddr::from(digest), 0)
            }
        };
        let node = hello.claim.party.node;
        let is_shown = |cookie| self.knows(cookie, from, node, second);
        if hello.cookie.as_ref().is_some_and(is_shown) && len >= MAX_HANDSHAKE_MESSAGE {
            None
        } else {
            Some(HandshakeMessage::Challenge(Challenge {
                nonce: hello.nonce,
                cookie: self.make(from, node, second),
            }))
        }
    }

    fn of(&self, (ip, port): (IpAddr, u16), node: NodeId, period: u64) -> Cookie {
        let ip = match ip {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(&ip.octets()).update(&port.to_be_bytes());
        hasher.update(&node.0).update(&period.to_be_bytes());
        let mut cookie = Cookie::default();
        hasher.finalize_xof().fill(&mut cookie);
        cookie
    }
}

/// The minimum lifetime of a cookie in seconds.
pub const COOKIE_LIFETIME_SECONDS: u64 = 10;

impl Cluster {
    /// Returns the mark that stands for the cluster in handshake messages. It is not a secret.
    pub fn mark(&self) -> Tag {
        let mut mark = Tag::default();
        mark.copy_from_slice(&self.id()[..8]);
        mark
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(ticket: usize) -> PeerClaims {
        PeerClaims {
            cluster: Cluster::named("test").mark(),
            party: NodeSession { node: NodeId([7; 32]), session: 9 },
            max_frame: 1 << 20,
            ticket: vec![5; ticket].into(),
        }
    }

    fn all() -> Vec<HandshakeMessage> {
        let (nonce, cookie) = ([3; 16], [4; 16]);
        vec![
            HandshakeMessage::Hello(Hello { claim: claim(0), nonce, cookie: None }),
            HandshakeMessage::Hello(Hello {
                claim: claim(MAX_TICKET),
                nonce,
                cookie: Some(cookie),
            }),
            HandshakeMessage::Challenge(Challenge { nonce, cookie }),
            HandshakeMessage::Answer(HelloReply {
                claim: claim(MAX_TICKET),
                nonce,
                challenge: [6; 16],
            }),
            HandshakeMessage::Stale(StatelessReset { tag: [1; 8], echo: [2; 16] }),
        ]
    }

    #[test]
    fn handshake_messages_are_read_as_written() {
        for message in all() {
            for padded in [0, 300, MAX_HANDSHAKE_MESSAGE, usize::MAX] {
                let bytes = message.encode(padded);
                assert!(bytes.len() <= MAX_HANDSHAKE_MESSAGE);
                assert_eq!(HandshakeMessage::parse(&bytes), Ok(Some(message.clone())));
            }
        }
    }

    #[test]
    fn pieces_and_noise_are_errors() {
        for message in all() {
            let bytes = message.encode(0);
            for len in 0..bytes.len() {
                assert!(
                    HandshakeMessage::parse(&bytes.slice(..len)).is_err(),
                    "{len} of {message:?}"
                );
            }
            let mut longer = bytes.to_vec();
            longer.push(1);
            assert!(HandshakeMessage::parse(&longer.into()).is_err());
        }
        let mut long = all()[0].encode(0).to_vec();
        long[70..72].copy_from_slice(&[0xff; 2]);
        assert_eq!(HandshakeMessage::parse(&long.into()), Err(Malformed::Unknown));
    }

    #[test]
    fn frames_are_no_handshake_messages() {
        assert_eq!(HandshakeMessage::parse(&Bytes::from_static(&[VERSION, 0x10, 0])), Ok(None));
        assert_eq!(HandshakeMessage::parse(&vec![VERSION; 4096].into()), Ok(None));
    }

    #[test]
    fn no_reply_is_longer_than_a_padded_hello() {
        let hello = all().remove(0).encode(MAX_HANDSHAKE_MESSAGE);
        for reply in all().iter().filter(|message| !message.is_hello()) {
            assert!(reply.encode(0).len() <= hello.len());
        }
        let least = all().remove(0).encode(0).len();
        let challenge = all().remove(2).encode(0);
        assert!(challenge.len() <= least, "a challenge answers any Hello");
    }

    #[test]
    fn cookies_are_for_one_dialer_and_a_short_time() {
        let (key, other) = (CookieKey::new([1; 32]), CookieKey::new([2; 32]));
        let (from, node) = (("10.0.0.1".parse().unwrap(), 5), NodeId([7; 32]));
        let cookie = key.make(from, node, 1000);
        for (knows, from, node, second) in [
            (true, from, node, 1000),
            (true, from, node, 1010),
            (true, from, node, 1019),
            (false, from, node, 1020),
            (false, from, node, 999),
            (false, (from.0, 6), node, 1000),
            (false, ("10.0.0.2".parse().unwrap(), 5), node, 1000),
            (false, from, NodeId([8; 32]), 1000),
        ] {
            assert_eq!(key.knows(&cookie, from, node, second), knows, "{from:?} {second}");
        }
        assert!(!other.knows(&cookie, from, node, 1000));
        assert!(key.knows(&key.make(from, node, 0), from, node, 3));
    }
}
