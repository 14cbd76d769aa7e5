//! Compares a value of an enum with the `Debug` text of another one, by the names of their variants.

use std::collections::BTreeMap;

use serde::{
    Deserializer, Serialize,
    de::{DeserializeOwned, Error as _, IgnoredAny, Visitor, value::Error},
    forward_to_deserialize_any,
};

use crate::Codec;

/// Returns whether `value` equals the value of its type that `Debug` has printed as `debug`.
///
/// Returns `None` if that cannot be told: the type is no enum, serde and `Debug` have different names for the
/// variant, or both are the same variant and contain more than a text.
pub fn matches_debug<T: Serialize + DeserializeOwned>(value: &T, debug: &str) -> Option<bool> {
    let mut variants: &[&str] = &[];
    drop(T::deserialize(VariantNames(&mut variants)));
    let variant = debug.split(['(', ' ']).next().filter(|name| variants.contains(name))?;

    // MessagePack has a variant as its name, or as a map from that to its content.
    let codec = Codec::MessagePack;
    let encoded = codec.encode(value, Vec::new()).ok()?;
    if let Ok(name) = codec.decode::<String>(&encoded) {
        return Some(name == variant);
    }
    if !codec.decode::<BTreeMap<String, IgnoredAny>>(&encoded).ok()?.contains_key(variant) {
        return Some(false);
    }
    let text = codec.decode::<BTreeMap<String, String>>(&encoded).ok()?.remove(variant)?;
    let content = debug.strip_prefix(variant).filter(|content| content.starts_with("(\""))?;
    Some(content == format!("({text:?})"))
}

/// Notes the variants that a type expects, and gives it no value.
struct VariantNames<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for VariantNames<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("there is no value"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = variants;
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
