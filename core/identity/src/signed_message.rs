//! Messages that a program signs under a context of its own, and that other nodes can pass on.
//!
//! The key signs a digest behind a tag that no [`Purpose`](crate::Purpose) has, and never the
//! program's bytes themselves. So a program may sign what a stranger has chosen.

use ed25519_dalek::Signer;
use ring::digest::{Context, SHA256};
use rumormill_transport_api::NodeId;

use crate::{PublicKey, SIGNATURE_LEN, SecretKey, signature::signed_bytes};

/// A message whose signature was verified.
///
/// ```
/// # mod rumormill { pub use rumormill_identity as identity; }
/// use rumormill::identity::{SecretKey, SignedMessage};
///
/// let key = SecretKey::generate();
/// let signed = key.sign_message("my-gossip/1", b"a rumor");
///
/// let message = SignedMessage::verify("my-gossip/1", &signed)?;
/// assert_eq!((message.signer, message.bytes), (key.node(), &b"a rumor"[..]));
/// assert!(SignedMessage::verify("other/1", &signed).is_err());
/// # Ok::<(), rumormill_identity::VerifyError>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SignedMessage<'a> {
    /// The node that has signed the message. Any key can sign, so it need not be a member.
    pub signer: NodeId,
    /// The contents.
    pub bytes: &'a [u8],
}

/// Why bytes are no valid signed message. Nothing in them can be trusted.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VerifyError {
    /// The signature does not verify.
    #[error("the signature is invalid: the message was altered, or signed under another context")]
    Forged,
    /// The bytes end before the contents begin.
    #[error("{len} bytes are too short for a signed message, which has at least {min}", min = SignedMessage::OVERHEAD)]
    Short {
        /// Their length.
        len: usize,
    },
    /// The first byte is no known version of the format.
    #[error("the bytes are no signed message, or one of the newer format {version}")]
    Version {
        /// The first byte.
        version: u8,
    },
}

rumormill_primitives::readable_debug!(VerifyError);

impl SecretKey {
    /// Returns `bytes` together with this node's id and its signature, for [`SignedMessage::verify`].
    ///
    /// The `context` names the program's protocol, such as `"my-gossip/1"`, and is not sent. The
    /// signature is valid under no other context, and for nothing that rumormill itself signs.
    ///
    /// The bytes are not encrypted, and stay valid for ever. To refuse a replay, put a version or an
    /// expiry into them.
    pub fn sign_message(&self, context: &str, bytes: &[u8]) -> Vec<u8> {
        let signer = self.node();
        let signature = self.signing_key().sign(&bytes_to_sign(context, signer, bytes));
        [&[VERSION][..], &signer.0, &signature.to_bytes(), bytes].concat()
    }
}

impl<'a> SignedMessage<'a> {
    /// The number of bytes that signing adds.
    pub const OVERHEAD: usize = 1 + size_of::<NodeId>() + SIGNATURE_LEN;

    /// Verifies what [`SecretKey::sign_message`] has returned for this `context`, on any node. Each
    /// message has one valid form, so only its signer can make other bytes with the same contents.
    ///
    /// # Errors
    /// [`VerifyError`].
    pub fn verify(context: &str, signed: &'a [u8]) -> Result<Self, VerifyError> {
        let short = VerifyError::Short { len: signed.len() };
        let (&version, rest) = signed.split_first().ok_or(short)?;
        if version != VERSION {
            return Err(VerifyError::Version { version });
        }
        let (signer, rest) = rest.split_first_chunk().ok_or(short)?;
        let (signature, bytes) = rest.split_first_chunk().ok_or(short)?;
        let signer = NodeId(*signer);
        let key = PublicKey::of(signer).ok_or(VerifyError::Forged)?;
        if key.verify_message(&bytes_to_sign(context, signer, bytes), signature) {
            Ok(Self { signer, bytes })
        } else {
            Err(VerifyError::Forged)
        }
    }
}

fn bytes_to_sign(context: &str, signer: NodeId, bytes: &[u8]) -> [u8; 47] {
    let mut hash = Context::new(&SHA256);
    hash.update(&[VERSION]);
    hash.update(&signer.0);
    // Without its length, the end of the context could pass for the beginning of the bytes.
    hash.update(&(context.len() as u64).to_be_bytes());
    hash.update(context.as_bytes());
    hash.update(bytes);
    let digest = hash.finish();
    signed_bytes(TAG, digest.as_ref().try_into().expect("invariant: SHA-256 has 32 bytes"))
}

const VERSION: u8 = 1;
const TAG: &[u8; 15] = b"rumormill.progr";
