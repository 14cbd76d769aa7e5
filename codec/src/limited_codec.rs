//! A codec with its limit of depth, through which all values are encoded and decoded.

use std::io::{self, Write};

use postcard::ser_flavors::Size;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Codec, CodecError, check,
    flavors::{Append, Input},
    json,
    limits::Limits,
    message_pack,
};

/// A [`Codec`] with a chosen [limit of depth](Codec#limits). [`Codec::with_max_depth`] returns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LimitedCodec {
    pub(crate) codec: Codec,
    pub(crate) max_depth: u16,
}

impl LimitedCodec {
    /// Appends the encoding of a value to `into`, and returns that.
    ///
    /// # Errors
    /// As for [`Codec::encode`].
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
    /// As for [`Codec::decode`].
    #[inline]
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, CodecError> {
        let limits = Limits::for_decoding(self, bytes.len());
        let decoded = match self.codec {
            Codec::Json => json::decode(bytes, self.max_depth, &limits),
            Codec::MessagePack => message_pack::decode(bytes, self.max_depth, &limits),
            Codec::Postcard => match Input::take(bytes, &limits) {
                Ok((value, [])) => Ok(value),
                Ok(_) => Err(CodecError::other_type()),
                Err(error) => Err(CodecError::of_postcard_decoder(&error)),
            },
        };
        limits.check()?;
        decoded
    }
}

/// The steps of `encode`, for shared values: their changes are checked, and their merges only encoded.
#[doc(hidden)]
impl LimitedCodec {
    /// Checks that the encoding of a value would arrive as that value.
    #[inline]
    pub fn check<T: Serialize + DeserializeOwned>(self, value: &T) -> Result<(), CodecError> {
        match self.codec {
            Codec::Json | Codec::MessagePack => Ok(()),
            Codec::Postcard => check::check(self, value),
        }
    }

    /// Appends the encoding of a value to `into`, and returns that.
    #[inline]
    pub fn encode_unchecked(
        self,
        value: &impl Serialize,
        mut into: Vec<u8>,
    ) -> Result<Vec<u8>, CodecError> {
        let limits = Limits::for_encoding(self);
        let value = &limits.apply(value);
        let start = into.len();
        let encoded = match self.codec {
            Codec::Json => json::encode(value, &mut into).map(|()| into),
            Codec::MessagePack => message_pack::encode(value, &mut into).map(|()| into),
            Codec::Postcard => postcard::serialize_with_flavor(value, Append(into))
                .map_err(CodecError::of_postcard_encoder),
        };
        let bytes = limits.check().and(encoded)?;
        limits.check_elements(bytes.len() - start)?;
        Ok(bytes)
    }

    /// Returns the length of the encoding of a value.
    #[inline]
    pub fn encoded_len(self, value: &impl Serialize) -> Result<usize, CodecError> {
        let limits = Limits::for_encoding(self);
        let value = &limits.apply(value);
        let counted = match self.codec {
            Codec::Json => Counter::count(|into| json::encode(value, into)),
            Codec::MessagePack => Counter::count(|into| message_pack::encode(value, into)),
            Codec::Postcard => postcard::serialize_with_flavor(value, Size::default())
                .map_err(CodecError::of_postcard_encoder),
        };
        let len = limits.check().and(counted)?;
        limits.check_elements(len)?;
        Ok(len)
    }
}

/// Counts the bytes that are written to it.
struct Counter(usize);

impl Counter {
    fn count(
        encode: impl FnOnce(&mut Self) -> Result<(), CodecError>,
    ) -> Result<usize, CodecError> {
        let mut counter = Self(0);
        encode(&mut counter).map(|()| counter.0)
    }
}

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
