//! A codec with its limit of depth, through which all values are encoded and decoded.

use std::io::{self, Write};

use postcard::ser_flavors::Size;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Codec, CodecError,
    flavors::{Append, Input},
    json,
    limits::Limits,
    marked, message_pack,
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
        let (start, limits) = (into.len(), Limits::for_encoding(self));
        let mut bytes = self.write(value, into, &limits)?;
        if limits.somes.get() > 0
            && let Some(patch) = self.encode_patch(value, limits.somes.get())
        {
            bytes.splice(start.., patch);
        }
        Ok(bytes)
    }

    /// Encodes a value with plain nils, if its type reads all of its `Some` around a nil from those.
    ///
    /// The field of a merge patch writes `Some(None)` like any other, and only its `Deserialize` shows that it needs a
    /// plain nil. The receiver cannot mend that, since serde hides the failure inside `flatten` and `untagged`.
    #[cold]
    fn encode_patch<T>(self, value: &T, somes: u32) -> Option<Vec<u8>>
    where
        T: Serialize + DeserializeOwned,
    {
        let mut limits = Limits::for_encoding(self);
        limits.has_plain_nils = true;
        let plain = self.write(value, Vec::new(), &limits).ok()?;
        let limits = Limits::for_encoding(self);
        self.write(&self.decode::<T>(&plain).ok()?, Vec::new(), &limits).ok()?;
        (limits.somes.get() == somes).then_some(plain)
    }

    #[inline]
    fn write(
        self,
        value: &impl Serialize,
        mut into: Vec<u8>,
        limits: &Limits,
    ) -> Result<Vec<u8>, CodecError> {
        let start = into.len();
        let encoded = if self.codec == Codec::Postcard {
            postcard::serialize_with_flavor(&limits.apply(value), Append(into))
                .map_err(CodecError::of_postcard_encoder)
        } else {
            self.write_named(value, &mut into, limits).map(|()| into)
        };
        let bytes = limits.check().and(encoded)?;
        limits.check_elements(bytes.len() - start)?;
        Ok(bytes)
    }

    /// Decodes a value that takes all of `bytes`.
    ///
    /// # Errors
    /// As for [`Codec::decode`].
    #[inline]
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, CodecError> {
        let limits = &Limits::for_decoding(self, bytes.len());
        let decoded = match self.codec {
            Codec::MarkedMessagePack => marked::decode(bytes, limits),
            // postcard would take the mark for the first bytes of an array.
            named if marked::is_marked(bytes) => Err(CodecError::has_mark(named)),
            Codec::Json => json::decode(bytes, self.max_depth, limits),
            Codec::MessagePack => message_pack::decode(bytes, self.max_depth, limits),
            Codec::Postcard => match Input::take(bytes, limits) {
                Ok((value, [])) => Ok(value),
                Ok(_) => Err(CodecError::other_type()),
                Err(error) => Err(CodecError::of_postcard_decoder(&error)),
            },
        };
        limits.check()?;
        decoded
    }

    /// Returns the length of the encoding of a value. That of a merge patch may be shorter.
    #[doc(hidden)]
    #[inline]
    pub fn encoded_len(self, value: &impl Serialize) -> Result<usize, CodecError> {
        let limits = Limits::for_encoding(self);
        let counted = if self.codec == Codec::Postcard {
            postcard::serialize_with_flavor(&limits.apply(value), Size::default())
                .map_err(CodecError::of_postcard_encoder)
        } else {
            Counter::count(|into| self.write_named(value, into, &limits))
        };
        let len = limits.check().and(counted)?;
        limits.check_elements(len)?;
        Ok(len)
    }

    /// Encodes a value with a codec other than postcard.
    #[inline]
    fn write_named(
        self,
        value: &impl Serialize,
        into: impl Write,
        limits: &Limits,
    ) -> Result<(), CodecError> {
        let value = &limits.apply(value);
        match self.codec {
            Codec::Json => json::encode(value, into),
            Codec::MarkedMessagePack => marked::encode(value, into),
            Codec::MessagePack => message_pack::encode(value, into),
            Codec::Postcard => unreachable!("invariant: postcard has no names"),
        }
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
