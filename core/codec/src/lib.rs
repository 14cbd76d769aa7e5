//! The encodings of typed calls, topics and shared values. See [`Codec`].

mod error;
mod limited_codec;

mod flavors;
mod json;
mod limits;
mod marked;
mod message_pack;
#[cfg(test)]
mod tests;

use serde::{Serialize, de::DeserializeOwned};

pub use error::CodecError;
pub use limited_codec::LimitedCodec;

/// How the values of a serde type are encoded. All members have to use the same codec under one name.
///
/// A value arrives as its `Deserialize` reads what its `Serialize` has written. The sender does not check that the
/// two agree.
///
/// # Limits
///
/// The sender and the receiver refuse a value that nests more than 128 levels deep, since it could overflow the
/// stack. Each struct, tuple, list, map and variant with content is a level. With postcard, so is each `Some` and
/// each newtype. With the other codecs, a variant with several fields or with named ones is two levels.
///
/// The constant `MAX_CODEC_DEPTH` of a call or a shared value raises the limit, and so does `max_depth` of a topic. A value
/// may take 8 KiB of stack for each allowed level, and at least 1 MiB; beyond that it is refused, too. So give
/// threads that much, and 1 MiB more. The 2 MiB of tokio's threads suffice for the default. The stack is not
/// measured inside `flatten`, `tag` and `untagged`, so lower the limit for a wide type that recurses through those.
///
/// The lists and maps of a value may have 65,536 more elements than it has bytes. That concerns only elements for
/// which postcard writes nothing, such as `()`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Codec {
    /// MessagePack with the names of fields and variants, for peers in other languages. Types change as with the
    /// default.
    ///
    /// `Vec<u8>` is a list of numbers; `Bytes` is shorter. `Some(None)` and `Some(())` arrive as `None`.
    MessagePack,
    /// postcard, which is shorter and faster, but has no names.
    ///
    /// A changed type needs a new name, except for variants that are appended to an enum. A receiver cannot
    /// detect every change: fields or variants that have swapped places arrive as each other.
    ///
    /// The sender refuses `flatten`, and a named field that `skip_serializing_if` leaves out. The receiver refuses
    /// enums with `tag` or `untagged`, and `serde_json::Value`. Do not skip a field in only one direction, and put
    /// skipped variants last: later fields or variants may arrive as other ones, without an error.
    Postcard,
    /// JSON, for peers in other languages, such as a script behind `rumormill handle`. Types change as with
    /// the default.
    ///
    /// Bytes are a list of numbers. The keys of a map have to be strings, numbers or variants without content, and
    /// floats have to be finite. Encoding another value is an error that names the cause. `Some(None)` and
    /// `Some(())` arrive as `None`.
    Json,
    /// The default: MessagePack with the names of fields and variants, behind a mark of 19 bytes.
    ///
    /// Fields and variants may change their order, and integers their width. A receiver ignores unknown fields, and
    /// fills a missing one that is an `Option` or has `#[serde(default)]`. It carries `Some(None)`, and writes a
    /// `Vec<u8>` in one piece.
    ///
    /// The mark makes this codec and the others refuse each other's bytes.
    #[default]
    MarkedMessagePack,
}

impl Codec {
    /// The [levels](Self#limits) that a value may have unless its protocol, topic or shared value allows more.
    pub const DEFAULT_MAX_DEPTH: u16 = 128;

    /// Appends the encoding of a value to `into`, and returns that.
    ///
    /// # Errors
    /// The value has no encoding, or exceeds a [limit](Self#limits).
    #[inline]
    pub fn encode<T>(self, value: &T, into: Vec<u8>) -> Result<Vec<u8>, CodecError>
    where
        T: Serialize + DeserializeOwned,
    {
        self.with_max_depth(Self::DEFAULT_MAX_DEPTH).encode(value, into)
    }

    /// Decodes a value that takes all of `bytes`.
    ///
    /// # Errors
    /// The bytes are no value of this type, or exceed a [limit](Self#limits).
    #[inline]
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, CodecError> {
        self.with_max_depth(Self::DEFAULT_MAX_DEPTH).decode(bytes)
    }

    /// Returns this codec with another [limit of depth](Self#limits).
    #[inline]
    pub const fn with_max_depth(self, max_depth: u16) -> LimitedCodec {
        LimitedCodec { codec: self, max_depth }
    }
}
