//! MessagePack with names.
//!
//! Types get their readable forms, as in JSON. serde decodes whatever is inside `flatten` or a tagged enum as
//! readable, so the compact form of an `IpAddr` would fail there.

use std::io::Write;

use rmp_serde::{Deserializer, Serializer};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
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
