//! The pairs that travel beside a request, and the hook that fills them.

use std::{collections::BTreeSet, fmt, iter::from_fn, sync::Arc};

use bytes::BufMut;
use rumormill_transport_api::excerpt;
use tracing::Span;

use crate::{service::task::without_panic, wire::RESERVED};

/// The bytes of the metadata of one request: its keys, its values, and three for each pair.
pub const MAX_METADATA: usize = 8 << 10;

/// Keys and values that travel beside a request, such as `traceparent` or a token.
///
/// `Debug` shows only the keys.
///
/// ```
/// # mod rumormill { pub use rumormill_protocol as protocol; }
/// let mut metadata = rumormill::protocol::Metadata::new();
/// metadata.insert("tenant", "acme")?;
/// assert_eq!(metadata.get("tenant"), Some("acme"));
/// # Ok::<(), rumormill_protocol::MetadataError>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The pairs as they are on the wire.
    encoded: Vec<u8>,
}

/// Why a pair was not added to [`Metadata`]. Nothing has changed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetadataError {
    /// The key is not allowed.
    #[error("'{key}' is no key of metadata; write 1 to {MAX_KEY} ASCII characters without spaces")]
    InvalidKey {
        /// The key, shortened and escaped.
        key: Box<str>,
    },
    /// The metadata would exceed [`MAX_METADATA`].
    #[error(
        "the metadata would take {len} bytes, and {MAX_METADATA} are the limit; put long values into the \
         request"
    )]
    TooLarge {
        /// The length that they would have.
        len: usize,
    },
}

rumormill_primitives::readable_debug!(MetadataError);

/// Carries context, such as a trace or a token, from the code that makes a call to its handler.
///
/// A node has at most one. It sees the calls, queries and streams of the program, and none of rumormill's
/// own. Its methods must not block. A closure that takes `&mut Metadata` is one that only injects.
pub trait Propagator: Send + Sync + 'static {
    /// Fills the metadata of a request. It runs where the program calls `call`, `query` or `open`, so it sees
    /// the span and the task-local values of that code.
    fn inject(&self, metadata: &mut Metadata);

    /// Gets the metadata of a request that has arrived with some, and the span of its handler. That span has
    /// not been entered yet, so it can still be given a parent.
    fn extract(&self, metadata: &Metadata, span: &Span) {
        _ = (metadata, span);
    }
}

/// The propagator of a node, if it has one.
#[derive(Clone, Default)]
pub(crate) struct Propagation(pub(crate) Option<Arc<dyn Propagator>>);

impl Metadata {
    /// Returns metadata without pairs.
    pub const fn new() -> Self {
        Self { encoded: Vec::new() }
    }

    /// Sets the value of a key, which has 1 to 64 ASCII characters without spaces. Case matters.
    ///
    /// # Errors
    /// [`MetadataError`]; nothing has changed.
    pub fn insert(&mut self, key: &str, value: &str) -> Result<(), MetadataError> {
        if !is_key(key) {
            return Err(MetadataError::InvalidKey { key: excerpt(key).into() });
        }
        let others = self.iter().filter(|(other, _)| *other != key);
        self.encoded = encode(others.chain([(key, value)]))?;
        Ok(())
    }

    /// Returns the value of a key.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.iter().find_map(|(other, value)| (other == key).then_some(value))
    }

    /// Returns the keys and their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut rest = &self.encoded[..];
        from_fn(move || take_pair(&mut rest))
    }

    /// Whether there is no pair.
    pub fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    /// Removes the pair that was inserted last if it has this key and no value. Returns whether it has.
    pub(crate) fn pop_flag(&mut self, key: &str) -> bool {
        let is_last = self.iter().last() == Some((key, ""));
        if is_last {
            self.encoded.truncate(self.encoded.len() - 3 - key.len());
        }
        is_last
    }

    /// Adds the pairs of `other` whose keys are missing here.
    pub(crate) fn inherit(&mut self, other: &Self) -> Result<(), MetadataError> {
        let own: BTreeSet<_> = self.iter().map(|(key, _)| key).collect();
        let missing = other.iter().filter(|(key, _)| !own.contains(key));
        self.encoded = encode(self.iter().chain(missing))?;
        Ok(())
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    pub(crate) fn decode(encoded: &[u8]) -> Option<Self> {
        let mut rest = Some(encoded).filter(|encoded| encoded.len() <= MAX_METADATA)?;
        while !rest.is_empty() {
            take_pair(&mut rest).filter(|(key, _)| is_key(key))?;
        }
        Some(Self { encoded: encoded.to_vec() })
    }
}

impl Propagation {
    /// Returns the metadata for a request to the protocol `name`.
    pub(crate) fn inject(&self, name: &str) -> Metadata {
        let mut metadata = Metadata::new();
        if let Some(propagator) = self.of(name) {
            propagator.inject(&mut metadata);
        }
        metadata
    }

    /// Passes on the metadata of a request that has arrived. A panic does not fail the request.
    pub(crate) fn extract(&self, name: &str, metadata: &Metadata, span: &Span) {
        if let Some(propagator) = self.of(name).filter(|_| !metadata.is_empty()) {
            without_panic(name, || propagator.extract(metadata, span));
        }
    }

    fn of(&self, name: &str) -> Option<&dyn Propagator> {
        self.0.as_deref().filter(|_| !name.starts_with(RESERVED))
    }
}

impl<F: Fn(&mut Metadata) + Send + Sync + 'static> Propagator for F {
    fn inject(&self, metadata: &mut Metadata) {
        self(metadata);
    }
}

impl fmt::Debug for Metadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter().map(|(key, _)| key)).finish()
    }
}

fn encode<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Vec<u8>, MetadataError> {
    let mut encoded = Vec::new();
    let mut len = 0;
    for (key, value) in pairs {
        len += 3 + key.len() + value.len();
        if len <= MAX_METADATA {
            encoded.put_u8(key.len() as u8);
            encoded.put_slice(key.as_bytes());
            encoded.put_u16(value.len() as u16);
            encoded.put_slice(value.as_bytes());
        }
    }
    if len > MAX_METADATA { Err(MetadataError::TooLarge { len }) } else { Ok(encoded) }
}

fn is_key(key: &str) -> bool {
    (1..=MAX_KEY).contains(&key.len()) && key.bytes().all(|byte| byte.is_ascii_graphic())
}

fn take_pair<'a>(bytes: &mut &'a [u8]) -> Option<(&'a str, &'a str)> {
    let (len, rest) = bytes.split_first()?;
    let (key, rest) = rest.split_at_checked(usize::from(*len))?;
    let (len, rest) = rest.split_first_chunk()?;
    let (value, rest) = rest.split_at_checked(u16::from_be_bytes(*len).into())?;
    *bytes = rest;
    Some((str::from_utf8(key).ok()?, str::from_utf8(value).ok()?))
}

const MAX_KEY: usize = 64;
