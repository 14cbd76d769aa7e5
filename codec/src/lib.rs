//! The encodings of typed calls, topics and shared values. See [`Codec`].

mod error;

mod check;
mod message_pack;
mod probe;
#[cfg(test)]
mod tests;

use postcard::ser_flavors::{Flavor, Size};
use serde::{Serialize, de::DeserializeOwned};

pub use error::CodecError;

/// How the values of a serde type are encoded. All members have to use the same codec under one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Codec {
    /// MessagePack with the names of fields and variants, for types that change.
    ///
    /// A receiver ignores unknown fields, and fills a missing one that is an `Option` or has
    /// `#[serde(default)]`. It carries what JSON carries, and like JSON it delivers `Some(None)` and `Some(())`
    /// as `None`, and shifts the fields of a tuple struct behind one that is left out. Values nest at most 128
    /// levels deep. `Vec<u8>` is a list of numbers; `Bytes` is shorter.
    MessagePack,
    /// postcard, which is shorter and faster, but has no names.
    ///
    /// A changed type needs a new name, except for variants that are appended to an enum. A receiver cannot
    /// detect every change: fields or variants that have swapped places arrive as each other.
    ///
    /// It cannot carry `flatten`, `skip_serializing_if`, a variant behind a skipped one, enums with `tag` or
    /// `untagged`, or `serde_json::Value`. Encoding such a value is an error that names the cause. To find
    /// that out, the sender visits each value before it encodes it, and decodes the first one of each shape.
    #[default]
    Postcard,
}

impl Codec {
    /// Appends the encoding of a value to `into`, and returns that.
    ///
    /// # Errors
    /// The value has no encoding, or would not arrive as it is.
    #[inline]
    pub fn encode<T>(self, value: &T, into: Vec<u8>) -> Result<Vec<u8>, CodecError>
    where
        T: Serialize + DeserializeOwned,
    {
        self.check(value)?;
        self.encode_unchecked(value, into)
    }

    /// Decodes a value that takes all of `bytes`.
    ///
    /// # Errors
    /// The bytes are no value of this type.
    #[inline]
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, CodecError> {
        match self {
            Self::MessagePack => message_pack::decode(bytes),
            Self::Postcard => match postcard::take_from_bytes(bytes) {
                Ok((value, [])) => Ok(value),
                Ok(_) => Err(CodecError::other_type()),
                Err(error) => Err(CodecError::of_postcard_decoder(&error)),
            },
        }
    }
}

/// The steps of `encode`, for shared values: their changes are checked, and their merges only encoded.
#[doc(hidden)]
impl Codec {
    /// Checks that the encoding of a value would arrive as that value.
    #[inline]
    pub fn check<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<(), CodecError> {
        match self {
            Self::MessagePack => Ok(()),
            Self::Postcard => check::check(value),
        }
    }

    /// Appends the encoding of a value to `into`, and returns that.
    #[inline]
    pub fn encode_unchecked(
        self,
        value: &impl Serialize,
        mut into: Vec<u8>,
    ) -> Result<Vec<u8>, CodecError> {
        match self {
            Self::MessagePack => message_pack::encode(value, &mut into).map(|()| into),
            Self::Postcard => postcard::serialize_with_flavor(value, Append(into))
                .map_err(CodecError::of_postcard_encoder),
        }
    }

    /// Returns the length of the encoding of a value.
    pub fn encoded_len(self, value: &impl Serialize) -> Result<usize, CodecError> {
        match self {
            Self::MessagePack => message_pack::encoded_len(value),
            Self::Postcard => postcard::serialize_with_flavor(value, Size::default())
                .map_err(CodecError::of_postcard_encoder),
        }
    }
}

/// Appends postcard's output to a vector. `postcard::to_extend` would copy slices byte by byte.
struct Append(Vec<u8>);

impl Flavor for Append {
    type Output = Vec<u8>;

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Vec<u8>> {
        Ok(self.0)
    }
}
