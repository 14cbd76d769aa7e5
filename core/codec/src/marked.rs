//! The default codec: a mark, and then MessagePack with names and with extension types of our own.
//!
//! rmp-serde encodes it. Its decoder cannot look at a value before it consumes it, which `Some(None)` needs.

mod decoder;
#[cfg(test)]
mod tests;
mod token;

use std::io::Write;

use serde::{
    Serialize, Serializer,
    de::DeserializeOwned,
    ser::{Error, Impossible},
};

use self::decoder::{Binary, Decoder};
use crate::{CodecError, limits::Limits, message_pack};

/// Whether a payload is of the default codec.
#[inline]
pub(crate) fn is_marked(payload: &[u8]) -> bool {
    payload.starts_with(MARK)
}

/// The extension types.
#[derive(Clone, Copy)]
pub(crate) enum Extension {
    /// A list of `u8`. As `bin`, serde would buffer it as bytes inside `tag` and `flatten`, which is no list.
    ByteList = 1,
    /// A nil inside `Some`. Its one byte is their number.
    SomeNil = 2,
    /// Numbers beyond 64 bits. rmp-serde writes both as `bin`, so that -1 would arrive as `u128::MAX`.
    I128 = 3,
    U128 = 4,
}

impl Extension {
    pub(crate) fn serialize<S: Serializer>(self, data: &[u8], into: S) -> Result<S::Ok, S::Error> {
        into.serialize_newtype_struct(rmp_serde::MSGPACK_EXT_STRUCT_NAME, &(self as i8, Bin(data)))
    }

    fn of_tag(tag: u8) -> Option<Self> {
        [Self::ByteList, Self::SomeNil, Self::I128, Self::U128]
            .into_iter()
            .find(|extension| *extension as u8 == tag)
    }
}

pub(crate) fn encode(value: &impl Serialize, mut into: impl Write) -> Result<(), CodecError> {
    into.write_all(MARK).map_err(CodecError::new)?;
    message_pack::encode(value, into)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8], limits: &Limits) -> Result<T, CodecError> {
    let bytes = bytes.strip_prefix(MARK).ok_or_else(CodecError::lacks_mark)?;
    let mut decoder = Decoder::new(bytes, limits, Binary::Unused);
    loop {
        match T::deserialize(limits.apply(&mut decoder)) {
            Ok(value) => return decoder.end().map(|()| value),
            // A type may write bytes and read a list, as JSON lets it. Its visitor cannot be asked which it takes.
            Err(error) if decoder.binary == Binary::Used && !error.is_of_name() => {
                limits.restart()?;
                decoder = Decoder::new(bytes, limits, Binary::GivenUp);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Whether a collection with these items is a list of bytes. A `TypeId` exists only for types that borrow nothing.
#[inline]
pub(crate) fn is_byte<Item>() -> bool {
    matches!(std::any::type_name::<Item>(), "u8" | "&u8")
}

/// Returns an item for whose type [`is_byte`] holds.
#[inline]
pub(crate) fn to_byte(item: impl Serialize) -> u8 {
    item.serialize(ByteProbe).expect("invariant: the item is a u8")
}

struct Bin<'a>(&'a [u8]);

impl Serialize for Bin<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// A serializer that takes nothing but a `u8`, and returns it.
struct ByteProbe;

/// Defines methods that refuse their value.
macro_rules! refuse {
    ($($method:ident$(<$value:ident>)?($($arg:ty),*) -> $ok:ty;)*) => {$(
        fn $method$(<$value: Serialize + ?Sized>)?(self $(, _: $arg)*) -> Result<$ok, Self::Error> {
            Err(Self::Error::custom("it is no u8"))
        }
    )*};
}

type Name = &'static str;
type NoParts = Impossible<u8, std::fmt::Error>;

impl Serializer for ByteProbe {
    type Ok = u8;
    type Error = std::fmt::Error;
    type SerializeSeq = NoParts;
    type SerializeTuple = NoParts;
    type SerializeTupleStruct = NoParts;
    type SerializeTupleVariant = NoParts;
    type SerializeMap = NoParts;
    type SerializeStruct = NoParts;
    type SerializeStructVariant = NoParts;

    #[inline]
    fn serialize_u8(self, byte: u8) -> Result<u8, Self::Error> {
        Ok(byte)
    }

    refuse! {
        serialize_bool(bool) -> u8;
        serialize_char(char) -> u8;
        serialize_f32(f32) -> u8;
        serialize_f64(f64) -> u8;
        serialize_i8(i8) -> u8;
        serialize_i16(i16) -> u8;
        serialize_i32(i32) -> u8;
        serialize_i64(i64) -> u8;
        serialize_u16(u16) -> u8;
        serialize_u32(u32) -> u8;
        serialize_u64(u64) -> u8;
        serialize_str(&str) -> u8;
        serialize_bytes(&[u8]) -> u8;
        serialize_none() -> u8;
        serialize_some<T>(&T) -> u8;
        serialize_unit() -> u8;
        serialize_unit_struct(Name) -> u8;
        serialize_unit_variant(Name, u32, Name) -> u8;
        serialize_newtype_struct<T>(Name, &T) -> u8;
        serialize_newtype_variant<T>(Name, u32, Name, &T) -> u8;
        serialize_seq(Option<usize>) -> NoParts;
        serialize_tuple(usize) -> NoParts;
        serialize_tuple_struct(Name, usize) -> NoParts;
        serialize_tuple_variant(Name, u32, Name, usize) -> NoParts;
        serialize_map(Option<usize>) -> NoParts;
        serialize_struct(Name, usize) -> NoParts;
        serialize_struct_variant(Name, u32, Name, usize) -> NoParts;
    }
}

/// It begins with the one byte that MessagePack does not use. Each byte has its high bit set, so postcard takes none
/// for a `bool`, an `Option` or the end of a number. Even a `u128` ends within 19 bytes there.
const MARK: &[u8; 19] =
    b"\xc1\xf2\xf5\xed\xef\xf2\xed\xe9\xec\xec\xad\xe3\xef\xe4\xe5\xe3\xad\xf6\xb1";
