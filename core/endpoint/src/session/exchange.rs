//! The exchange that agrees on a session key and authenticates both nodes.
//!
//! It is SIGMA (Krawczyk, 2003) in the order of TLS 1.3: an X25519 exchange whose transcript both
//! sides sign, and a proof by each that it has the result. The transcript covers the cluster, the
//! ids and sessions of both nodes, and everything else that they have said.
//!
//! A dialer begins with a [`Hello`]. Its random number ends with a
//! [`mark`], by which a listener recognizes that it can do this exchange; that of the listener
//! ends with it, too. A node signs no marked number in a sealed frame, so an attacker between two
//! nodes cannot have them use that (RFC 8446, section 4.1.3).
//!
//! A second mark asks the listener for its [features](crate::Features), and the dialer then states its
//! own. Both are a part of the transcript.
//!
//! If both have [`Features::POST_QUANTUM`], the exchange is *hybrid*: the dialer adds an ML-KEM key to its
//! confirmation, and the listener a ciphertext to its reply. The session key depends on both results. In this order,
//! a conn with a known key costs nothing more, and a listener computes only for a dialer that has signed.

pub mod parts;

use std::sync::{Arc, OnceLock};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use ring::{
    agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral},
    digest::{SHA256, digest},
    rand::{SystemRandom, generate},
};
use rumormill_identity::{
    PublicKey, SIGNATURE_LEN, SecretKey, Side,
    ml_kem::{DecapsulationKey, PUBLIC_KEY_LEN, encapsulate},
};

use super::{
    key::SessionKey,
    schedule::{Cipher, Secrets, transcript},
};
use crate::{
    clock::Moment,
    features::Features,
    frame::{Lane, Malformed, Tag, VERSION, array},
    handshake_message::{Hello, MAX_HANDSHAKE_MESSAGE, Nonce, PeerClaims, offer::Offer},
    seal::Cluster,
};

/// The reply of a listener to a [`Hello`] with a marked number.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyAnswer {
    /// The node that the listener claims to be.
    pub claim: PeerClaims,
    /// The random number of the Hello.
    pub nonce: Nonce,
    /// Whether the listener has instructions for AES.
    pub has_aes: bool,
    /// The tag of a key that the listener shares with the session of the dialer, or zeros.
    pub known: Tag,
    /// The X25519 key of the listener.
    pub share: Share,
    /// The encoded offer of the listener, with what this version does not know; empty if the listener is
    /// too old to make one, so that the dialer can report that.
    offer: Bytes,
}

/// An X25519 public key.
pub type Share = [u8; 32];

/// Why an exchange has failed. No state has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExchangeError {
    /// A signature or proof is not by the peer, or not for this exchange.
    #[error("the peer did not prove its identity")]
    Forged,
    /// The message cannot be read.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// Marks a random number of a node that can agree on session keys.
pub fn mark(nonce: &mut Nonce) {
    nonce[12..].copy_from_slice(&MARK);
}

/// Whether a random number is marked.
#[must_use]
pub fn is_marked(nonce: &Nonce) -> bool {
    nonce[12..] == MARK
}

/// Whether a message belongs to an exchange.
pub(crate) fn is_message(whole: &[u8]) -> bool {
    matches!(whole, [VERSION, KEY_ANSWER | CONFIRM | CONFIRMED | HYBRID_CONFIRMED, ..])
}

/// A private key for one exchange, with its public key.
pub(crate) struct Ephemeral {
    private: EphemeralPrivateKey,
    share: Share,
}

impl Ephemeral {
    pub(crate) fn generate() -> Self {
        let private = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new());
        let private = private.expect("the system has randomness");
        let public = private.compute_public_key().expect("invariant: the key is for X25519");
        let mut share = [0; 32];
        share.copy_from_slice(public.as_ref());
        Self { private, share }
    }

    fn agree(self, with: &Share, transcript: [u8; 32]) -> Result<Secrets, ExchangeError> {
        let with = UnparsedPublicKey::new(&X25519, with);
        agree_ephemeral(self.private, &with, |shared| Secrets::new(shared, transcript))
            .map_err(|_| ExchangeError::Forged)
    }
}

impl KeyAnswer {
    /// Encodes the message.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::with_capacity(MAX_HANDSHAKE_MESSAGE);
        into.put_slice(&[VERSION, KEY_ANSWER]);
        self.claim.put(&self.nonce, &mut into);
        into.put_u8(u8::from(self.has_aes));
        into.put_slice(&self.known);
        into.put_slice(&self.share);
        into.put_slice(&self.offer);
        into.freeze()
    }

    /// Reads a message; `None` if it is something else.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(whole: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some(mut rest) = whole.strip_prefix(&[VERSION, KEY_ANSWER]) else { return Ok(None) };
        let (claim, nonce) = PeerClaims::read(&mut rest)?;
        let has_aes = match rest.try_get_u8()? {
            0 => false,
            1 => true,
            _ => return Err(Malformed::Unknown),
        };
        let known = array(&mut rest)?;
        let share = array(&mut rest)?;
        let offer = rest;
        if !rest.is_empty() {
            Offer::read(&mut rest)?;
        }
        if !rest.is_empty() {
            return Err(Malformed::Unknown);
        }
        Ok(Some(Self { claim, nonce, has_aes, known, share, offer: Bytes::copy_from_slice(offer) }))
    }

    /// Returns the offer of the listener. It proves nothing until the exchange is confirmed.
    pub(crate) fn offer(&self) -> Offer {
        Offer::read(&mut &self.offer[..]).unwrap_or(Offer::NONE)
    }

    /// The random number that a refusal of the answer repeats.
    pub(crate) fn refusal_nonce(&self) -> Nonce {
        refusal_nonce(&self.share)
    }
}

fn refusal_nonce(share: &Share) -> Nonce {
    let mut nonce = Nonce::default();
    nonce.copy_from_slice(&share[..16]);
    nonce
}

/// Returns what both sides have said before the dialer's confirmation.
fn said(cluster: &Cluster, hello: &Hello, answer: &[u8]) -> Vec<u8> {
    [&cluster.id()[..], &hello.core(), answer].concat()
}

fn has_ml_kem(offer: Offer) -> bool {
    offer.features.contains(Features::POST_QUANTUM)
}

fn random<T: ring::rand::RandomlyConstructable>() -> T {
    generate(&SystemRandom::new()).expect("the system has randomness").expose()
}

/// The result of an exchange, on one side.
enum Agreed {
    New(Secrets, Cipher),
    /// The secrets of X25519, and those of both exchanges once the listener has replied.
    Hybrid {
        classical: Secrets,
        cipher: Cipher,
        own: DecapsulationKey,
        secrets: Box<OnceLock<Secrets>>,
    },
    Known(Secrets, Arc<SessionKey>),
}

impl Agreed {
    fn secrets(&self) -> &Secrets {
        match self {
            Self::New(secrets, _) | Self::Known(secrets, _) => secrets,
            Self::Hybrid { secrets, .. } => {
                secrets.get().expect("invariant: the exchange is confirmed")
            }
        }
    }

    fn key(&self, side: Side, now: Moment) -> Arc<SessionKey> {
        match self {
            Self::New(_, cipher) | Self::Hybrid { cipher, .. } => {
                Arc::new(SessionKey::new(self.secrets(), *cipher, side, now))
            }
            Self::Known(_, key) => key.clone(),
        }
    }
}

/// The dialer's side, after it has received a [`KeyAnswer`].
pub struct DialerExchange {
    agreed: Agreed,
    listener: PublicKey,
}

impl DialerExchange {
    /// Confirms the exchange for a conn that carries `lane`. Returns the message to send. If both
    /// sides have the key `known`, no signature is made.
    ///
    /// # Errors
    /// [`ExchangeError::Forged`] if the listener's key is not valid.
    pub fn confirm(
        (cluster, hello, answer): (&Cluster, &Hello, &KeyAnswer),
        (lane, offer): (Lane, Offer),
        (key, listener): (&SecretKey, PublicKey),
        known: Option<Arc<SessionKey>>,
    ) -> Result<(Self, Bytes), ExchangeError> {
        let is_hybrid = has_ml_kem(offer) && has_ml_kem(answer.offer());
        let offer = offer.encode();
        let said = said(cluster, hello, &answer.encode());
        if let Some(known) = known {
            let head =
                [&[VERSION, CONFIRM, KNOWN_KEY, lane.byte()][..], &known.tag(), &offer].concat();
            let secrets = Secrets::new(known.resumption(), transcript(&[&said, &head]));
            let confirm = [&head[..], &secrets.proof(Side::Dialer, &[])].concat();
            return Ok((Self { agreed: Agreed::Known(secrets, known), listener }, confirm.into()));
        }
        let cipher = if answer.has_aes && Cipher::has_aes() {
            Cipher::Aes128Gcm
        } else {
            Cipher::ChaCha20Poly1305
        };
        let own = Ephemeral::generate();
        let head = new_key_head(cipher, lane, &own.share, &offer);
        if !is_hybrid {
            let secrets = own.agree(&answer.share, transcript(&[&said, &head]))?;
            let confirm = dialer_confirm(&head, &secrets, key);
            return Ok((Self { agreed: Agreed::New(secrets, cipher), listener }, confirm));
        }
        let (ml_kem, public_key) = DecapsulationKey::generate(random());
        let head = hybrid_head(head, &public_key);
        let classical = own.agree(&answer.share, transcript(&[&said, &head]))?;
        let confirm = [&dialer_confirm(&head, &classical, key)[..], &public_key].concat();
        let agreed = Agreed::Hybrid { classical, cipher, own: ml_kem, secrets: Box::default() };
        Ok((Self { agreed, listener }, confirm.into()))
    }

    /// Checks the message of a listener. Returns whether it completes the exchange; false if it is
    /// something else.
    ///
    /// # Errors
    /// [`ExchangeError`].
    pub fn is_confirmed(&self, whole: &[u8]) -> Result<bool, ExchangeError> {
        let is_hybrid = matches!(self.agreed, Agreed::Hybrid { .. });
        let kind = if is_hybrid { HYBRID_CONFIRMED } else { CONFIRMED };
        let Some(mut rest) = whole.strip_prefix(&[VERSION, kind]) else { return Ok(false) };
        let is_genuine = match &self.agreed {
            Agreed::Known(secrets, _) => secrets.proves(Side::Listener, &[], rest),
            Agreed::New(secrets, _) => self.is_signed_and_proven(secrets, &array(&mut rest)?, rest),
            Agreed::Hybrid { classical, own, secrets, .. } => {
                let signature = array(&mut rest)?;
                let (proof, ciphertext) = rest.split_last_chunk().ok_or(Malformed::Short)?;
                let both = classical.with_ml_kem(ciphertext, &own.decapsulate(ciphertext));
                self.is_signed_and_proven(&both, &signature, proof) && secrets.set(both).is_ok()
            }
        };
        if is_genuine { Ok(true) } else { Err(ExchangeError::Forged) }
    }

    fn is_signed_and_proven(
        &self,
        secrets: &Secrets,
        signature: &[u8; SIGNATURE_LEN],
        proof: &[u8],
    ) -> bool {
        self.listener.verifies_session(Side::Listener, secrets.transcript(), signature)
            && secrets.proves(Side::Listener, signature, proof)
    }

    /// Returns the key. Call it once the exchange [is confirmed](Self::is_confirmed).
    pub fn key(&self, now: Moment) -> Arc<SessionKey> {
        self.agreed.key(Side::Dialer, now)
    }

    /// The hash of the handshake, which no other conn has. Call it once the exchange is confirmed.
    pub fn transcript(&self) -> &[u8; 32] {
        self.agreed.secrets().transcript()
    }
}

/// The listener's side, after it has sent a [`KeyAnswer`].
pub struct ListenerExchange {
    said: Vec<u8>,
    refusal_nonce: Nonce,
    has_ml_kem: bool,
    /// Serves a single exchange, so it is used only for a confirmation that the dialer has signed.
    own: Option<Ephemeral>,
    /// The result, which a forged proof must not destroy.
    agreed: Option<(Secrets, Cipher)>,
}

/// A conn whose dialer is authenticated.
#[non_exhaustive]
pub struct Confirmed {
    /// The lane that the dialer wants to use it for.
    pub lane: Lane,
    /// The session key.
    pub key: Arc<SessionKey>,
    /// The message that completes the exchange.
    pub reply: Bytes,
    /// The offer of the dialer.
    pub(crate) offer: Offer,
    /// The hash of the handshake, which no other conn has.
    pub(crate) transcript: [u8; 32],
}

impl ListenerExchange {
    /// Answers a [`Hello`] whose number [is marked](is_marked). `known` is a key that this node has
    /// for the session of the dialer.
    pub fn answer(
        cluster: &Cluster,
        hello: &Hello,
        (claim, offer): (PeerClaims, Offer),
        known: Option<&SessionKey>,
    ) -> (Self, Bytes) {
        let has_ml_kem = has_ml_kem(offer);
        let offer = offer.encode();
        let own = Ephemeral::generate();
        let nonce = hello.nonce;
        let has_aes = Cipher::has_aes();
        let share = own.share;
        let known = known.map(SessionKey::tag).unwrap_or_default();
        let answer = KeyAnswer { claim, nonce, has_aes, known, share, offer }.encode();
        let said = said(cluster, hello, &answer);
        let refusal_nonce = refusal_nonce(&share);
        (Self { said, refusal_nonce, has_ml_kem, own: Some(own), agreed: None }, answer)
    }

    /// The random number that a refusal of this side repeats.
    pub(crate) fn refusal_nonce(&self) -> Nonce {
        self.refusal_nonce
    }

    /// Checks the message of a dialer; `None` if it is no confirmation. `find` returns a key that
    /// both sessions may share. A forged message changes nothing, so a genuine one may follow.
    ///
    /// # Errors
    /// [`ExchangeError`].
    pub fn on_message(
        &mut self,
        whole: &[u8],
        (key, dialer): (&SecretKey, &PublicKey),
        find: impl FnOnce(Tag) -> Option<Arc<SessionKey>>,
        now: Moment,
    ) -> Result<Option<Confirmed>, ExchangeError> {
        let Some(mut rest) = whole.strip_prefix(&[VERSION, CONFIRM]) else { return Ok(None) };
        let [form, lane] = array(&mut rest)?;
        let lane = Lane::of(lane)?;
        let cipher = match form & !HYBRID {
            _ if form == KNOWN_KEY => return self.on_known_key(whole, lane, find).map(Some),
            AES_128_GCM => Cipher::Aes128Gcm,
            CHACHA20_POLY1305 => Cipher::ChaCha20Poly1305,
            _ => return Err(Malformed::Unknown.into()),
        };
        let share: Share = array(&mut rest)?;
        let offer = Offer::read(&mut rest)?;
        let is_hybrid = form & HYBRID != 0;
        // The offers alone decide, so that the features of a peer show what kind of key it has.
        if is_hybrid != (self.has_ml_kem && has_ml_kem(offer)) {
            return Err(ExchangeError::Forged);
        }
        let key_hash: Option<[u8; 32]> = is_hybrid.then(|| array(&mut rest)).transpose()?;
        let transcript = transcript(&[&self.said, &whole[..whole.len() - rest.len()]]);
        let signature: [u8; SIGNATURE_LEN] = array(&mut rest)?;
        let (proof, public_key) = match key_hash {
            Some(hash) => {
                let (proof, public_key) = rest.split_last_chunk().ok_or(Malformed::Short)?;
                if digest(&SHA256, public_key).as_ref() != hash {
                    return Err(ExchangeError::Forged);
                }
                (proof, Some(public_key))
            }
            None => (rest, None),
        };
        if !dialer.verifies_session(Side::Dialer, &transcript, &signature) {
            return Err(ExchangeError::Forged);
        }
        if let Some(own) = self.own.take() {
            self.agreed = Some((own.agree(&share, transcript)?, cipher));
        }
        let agreed = self.agreed.take_if(|(secrets, _)| {
            *secrets.transcript() == transcript && secrets.proves(Side::Dialer, &signature, proof)
        });
        let (secrets, cipher) = agreed.ok_or(ExchangeError::Forged)?;
        let (secrets, reply) = match public_key {
            Some(public_key) => hybrid_confirm(&secrets, public_key, random(), key)?,
            None => {
                let reply = listener_confirm(&secrets, key);
                (secrets, reply)
            }
        };
        let transcript = *secrets.transcript();
        let key = Arc::new(SessionKey::new(&secrets, cipher, Side::Listener, now));
        Ok(Some(Confirmed { lane, key, reply, offer, transcript }))
    }

    fn on_known_key(
        &self,
        whole: &[u8],
        lane: Lane,
        find: impl FnOnce(Tag) -> Option<Arc<SessionKey>>,
    ) -> Result<Confirmed, ExchangeError> {
        let mut proof = &whole[CONFIRM_HEAD..];
        let tag = array(&mut proof)?;
        let offer = Offer::read(&mut proof)?;
        // Under a key that it shares, a channel would repeat nonces and accept replays.
        let key = find(tag).filter(|_| offer.channel.is_none()).ok_or(ExchangeError::Forged)?;
        let transcript = transcript(&[&self.said, &whole[..whole.len() - proof.len()]]);
        let secrets = Secrets::new(key.resumption(), transcript);
        if !secrets.proves(Side::Dialer, &[], proof) {
            return Err(ExchangeError::Forged);
        }
        let reply = [&[VERSION, CONFIRMED][..], &secrets.proof(Side::Listener, &[])].concat();
        Ok(Confirmed { lane, key, reply: reply.into(), offer, transcript })
    }
}

/// Returns the part of a dialer's confirmation that the transcript covers.
fn new_key_head(cipher: Cipher, lane: Lane, share: &Share, offer: &[u8]) -> Vec<u8> {
    let cipher = match cipher {
        Cipher::Aes128Gcm => AES_128_GCM,
        Cipher::ChaCha20Poly1305 => CHACHA20_POLY1305,
    };
    [&[VERSION, CONFIRM, cipher, lane.byte()][..], share, offer].concat()
}

/// Turns that into the head of a hybrid confirmation. The ML-KEM key travels apart, so the head has its hash.
fn hybrid_head(mut head: Vec<u8>, public_key: &[u8]) -> Vec<u8> {
    head[FORM] |= HYBRID;
    head.extend(digest(&SHA256, public_key).as_ref());
    head
}

fn dialer_confirm(head: &[u8], secrets: &Secrets, key: &SecretKey) -> Bytes {
    let signature = key.sign_session(Side::Dialer, secrets.transcript());
    [head, &signature, &secrets.proof(Side::Dialer, &signature)].concat().into()
}

fn listener_confirm(secrets: &Secrets, key: &SecretKey) -> Bytes {
    let signature = key.sign_session(Side::Listener, secrets.transcript());
    let proof = secrets.proof(Side::Listener, &signature);
    [&[VERSION, CONFIRMED][..], &signature, &proof].concat().into()
}

/// Returns the secrets of a hybrid exchange, and the listener's reply with its ciphertext.
fn hybrid_confirm(
    classical: &Secrets,
    public_key: &[u8; PUBLIC_KEY_LEN],
    random: [u8; 32],
    key: &SecretKey,
) -> Result<(Secrets, Bytes), ExchangeError> {
    let (ciphertext, shared) = encapsulate(public_key, random).ok_or(ExchangeError::Forged)?;
    let secrets = classical.with_ml_kem(&ciphertext, &shared);
    let mut reply = [&listener_confirm(&secrets, key)[..], &ciphertext].concat();
    reply[1] = HYBRID_CONFIRMED;
    Ok((secrets, reply.into()))
}

/// The end of a marked number.
const MARK: [u8; 4] = *b"rmk1";
const KEY_ANSWER: u8 = 7;
const CONFIRM: u8 = 8;
const CONFIRMED: u8 = 9;
const HYBRID_CONFIRMED: u8 = 11;
const ML_KEM_SHARE: u8 = 12;
/// The position of the byte in a confirmation that names its cipher, or a known key.
const FORM: usize = 2;
/// The flag in that byte for a confirmation that ends with an ML-KEM key.
const HYBRID: u8 = 0x80;
const KNOWN_KEY: u8 = 0;
const AES_128_GCM: u8 = 1;
const CHACHA20_POLY1305: u8 = 2;
/// The length of a confirmation before its key or tag.
const CONFIRM_HEAD: usize = 4;

#[cfg(test)]
mod hybrid_tests;
#[cfg(test)]
mod tests;
