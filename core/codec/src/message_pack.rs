//! MessagePack with names.
//!
//! Types get their readable forms, as in JSON. serde decodes whatever is inside `flatten` or a tagged enum as
//! readable, so the compact form of an `IpAddr` would fail there.

use std::{fmt, io::Write};

use rmp_serde::{Deserializer, Serializer};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, Error, IgnoredAny, Unexpected, Visitor},
};

use crate::{CodecError, limits::Limits};

pub(crate) fn encode(value: &impl Serialize, into: impl Write) -> Result<(), CodecError> {
    let mut serializer = Serializer::new(into).with_struct_map().with_human_readable();
    value.serialize(&mut serializer).map_err(CodecError::new)
}

pub(crate) fn decode<T: DeserializeOwned>(
    bytes: &[u8],
    max_depth: u16,
    limits: &Limits,
) -> Result<T, CodecError> {
    check_shape(bytes, max_depth)?;
    let mut deserializer = Deserializer::from_read_ref(bytes).with_human_readable();
    // Its own limit of 1024 levels would override a raised one.
    deserializer.set_max_depth(u16::MAX.into());
    T::deserialize(limits.apply(&mut deserializer)).map_err(CodecError::new)
}

/// Reads a `u128` from a number, or from the 16 bytes that rmp-serde writes. rmp-serde would cast a negative number.
pub(crate) struct U128Visitor;

impl Visitor<'_> for U128Visitor {
    type Value = u128;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("u128")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<u128, E> {
        Ok(number.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<u128, E> {
        number.try_into().map_err(|_| E::invalid_value(Unexpected::Signed(number), &self))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<u128, E> {
        bytes.try_into().map(u128::from_be_bytes).map_err(|_| E::invalid_length(bytes.len(), &self))
    }
}

/// Checks that the bytes are one whole value within the limit of depth. The decoder of a type does not count
/// the levels of enums, and reserves memory for the lengths that the input claims.
fn check_shape(mut bytes: &[u8], max_depth: u16) -> Result<(), CodecError> {
    let mut deserializer = Deserializer::new(&mut bytes);
    deserializer.set_max_depth(max_depth.saturating_add(1).into());
    match IgnoredAny::deserialize(&mut deserializer) {
        Ok(_) if bytes.is_empty() => Ok(()),
        Err(rmp_serde::decode::Error::DepthLimitExceeded) => Err(CodecError::too_deep(max_depth)),
        _ => Err(CodecError::new("it is not MessagePack; a changed codec needs a new name")),
    }
}
