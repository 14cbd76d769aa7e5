//! Compares a value with the `Debug` text of another one, by reading that text back.
//!
//! Only the forms of `#[derive(Debug)]` are read. Any other text is an error, and decides nothing.

use std::collections::BTreeMap;

use serde::{
    Deserializer, Serialize,
    de::{
        DeserializeOwned, DeserializeSeed, EnumAccess, Error as _, IgnoredAny, IntoDeserializer,
        SeqAccess, VariantAccess, Visitor, value::Error,
    },
    forward_to_deserialize_any,
};

use crate::Codec;

/// Returns whether `value` equals the value of its type that `Debug` has printed as `debug`.
///
/// Returns `None` if that cannot be told: the text has more than structs, enums, lists, options, texts, integers
/// and booleans, or serde knows other fields and variants than `Debug`.
pub fn matches_debug<T: Serialize + DeserializeOwned>(value: &T, debug: &str) -> Option<bool> {
    let codec = Codec::MessagePack;
    let encoded = codec.encode(value, Vec::new()).ok()?;
    let mut reader = Reader { rest: debug, depth: 0, variant: None };
    if let Ok(printed) = T::deserialize(&mut reader) {
        return Some(codec.encode(&printed, Vec::new()).ok()? == encoded);
    }
    // Two variants differ whatever they contain. MessagePack has one as its name, or as a map from that.
    let variant = reader.variant?;
    let name = codec.decode::<String>(&encoded).ok().or_else(|| {
        codec.decode::<BTreeMap<String, IgnoredAny>>(&encoded).ok()?.into_keys().next()
    })?;
    (name != variant).then_some(false)
}

struct Reader<'a> {
    rest: &'a str,
    depth: usize,
    /// The variant of the whole value, if that is an enum.
    variant: Option<&'static str>,
}

/// The values between two brackets. Only those of a struct have names.
struct Fields<'a, 'b> {
    reader: &'a mut Reader<'b>,
    names: Names,
}

struct Variant<'a, 'b>(&'a mut Reader<'b>, &'static str);

type Names = &'static [&'static str];

impl<'a> Reader<'a> {
    fn skip(&mut self, prefix: &str) -> Result<(), Error> {
        self.rest = self.rest.strip_prefix(prefix).ok_or_else(unreadable)?;
        Ok(())
    }

    fn word(&mut self) -> &'a str {
        let end = self.rest.find([' ', ',', ':', '(', ')', ']', '}']).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    /// Reads one of the names, which `rename_all` may have changed.
    fn name(&mut self, names: Names) -> Result<&'static str, Error> {
        let plain = |name: &str| name.replace(['_', '-'], "").to_lowercase();
        let word = self.word();
        let renamed = || names.iter().find(|name| plain(name) == plain(word));
        names.iter().find(|name| **name == word).or_else(renamed).copied().ok_or_else(unreadable)
    }

    /// Reads a text after its opening quote.
    fn text(&mut self) -> Option<String> {
        let mut chars = self.rest.chars();
        let mut text = String::new();
        loop {
            text.push(match chars.next()? {
                '"' => break,
                '\\' => match chars.next()? {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    '0' => '\0',
                    'u' => {
                        let hex: String =
                            chars.by_ref().skip(1).take_while(|c| *c != '}').collect();
                        char::from_u32(u32::from_str_radix(&hex, 16).ok()?)?
                    }
                    escaped => escaped,
                },
                plain => plain,
            });
        }
        self.rest = chars.as_str();
        Some(text)
    }

    fn between<T>(
        &mut self,
        open: &str,
        close: &str,
        read: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.skip(open)?;
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(unreadable());
        }
        let value = read(self)?;
        self.depth -= 1;
        self.skip(close).map(|()| value)
    }
}

impl<'de> Deserializer<'de> for &mut Reader<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.skip("\"").is_ok() {
            return visitor.visit_string(self.text().ok_or_else(unreadable)?);
        }
        if self.rest.starts_with('[') {
            return self
                .between("[", "]", |reader| visitor.visit_seq(Fields { reader, names: &[] }));
        }
        match self.word() {
            "None" => visitor.visit_none(),
            "Some" => self.between("(", ")", |reader| visitor.visit_some(reader)),
            word @ ("false" | "true") => visitor.visit_bool(word == "true"),
            word if word.starts_with('-') => {
                visitor.visit_i64(word.parse().map_err(Error::custom)?)
            }
            word => visitor.visit_u64(word.parse().map_err(Error::custom)?),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.word();
        self.between("(", ")", |reader| visitor.visit_newtype_struct(reader))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.word();
        self.tuple_variant(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.word();
        self.struct_variant(names, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let name = self.name(names)?;
        if self.depth == 0 {
            self.variant = Some(name);
        }
        visitor.visit_enum(Variant(self, name))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct seq tuple map identifier ignored_any
    }
}

impl<'de> SeqAccess<'de> for Fields<'_, '_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.reader.rest.starts_with(']') {
            return Ok(None);
        }
        self.reader.skip(", ").unwrap_or_default();
        if let Some((name, later)) = self.names.split_at_checked(1) {
            self.reader.name(name)?;
            self.reader.skip(": ")?;
            self.names = later;
        }
        seed.deserialize(&mut *self.reader).map(Some)
    }
}

impl<'de, 'a, 'b> EnumAccess<'de> for Variant<'a, 'b> {
    type Error = Error;
    type Variant = &'a mut Reader<'b>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), Error> {
        seed.deserialize(self.1.into_deserializer()).map(|variant| (variant, self.0))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.between("(", ")", |reader| seed.deserialize(reader))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.between("(", ")", |reader| visitor.visit_seq(Fields { reader, names: &[] }))
    }

    fn struct_variant<V: Visitor<'de>>(self, names: Names, visitor: V) -> Result<V::Value, Error> {
        self.between(" { ", " }", |reader| visitor.visit_seq(Fields { reader, names }))
    }
}

fn unreadable() -> Error {
    Error::custom("the text is not that of a derived Debug")
}

/// The brackets that may be open. A deeper value is not compared.
const MAX_DEPTH: usize = 16;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Problem {
        root_cause: Kind,
        text: Text,
    }

    #[derive(Debug, Serialize, Deserialize)]
    struct Text(String);

    #[derive(Debug, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Kind {
        Codes(Vec<i32>, bool),
        NoDatabase,
        Slow(Duration),
        Upstream { cause: Option<Box<Self>> },
    }

    #[test]
    fn a_struct_matches_only_its_own_text() {
        let mut problems = Vec::new();
        for text in ["", "paid", "\"it's\" }, \\ café\n\r\t\0\u{7f}"] {
            let kinds = [
                Kind::Codes(vec![], true),
                Kind::Codes(vec![-1, 2], true),
                Kind::Codes(vec![-1, 2], false),
                Kind::NoDatabase,
                Kind::Upstream { cause: None },
                Kind::Upstream { cause: Some(Kind::NoDatabase.into()) },
            ];
            problems
                .extend(kinds.map(|root_cause| Problem { root_cause, text: Text(text.into()) }));
        }
        for debug in problems.iter().map(|problem| format!("{problem:?}")) {
            for value in &problems {
                let is_equal = format!("{value:?}") == debug;
                assert_eq!(matches_debug(value, &debug), Some(is_equal), "{debug}");
            }
        }
    }

    #[test]
    fn unreadable_content_leaves_only_the_variant_to_compare() {
        let deep = (0..MAX_DEPTH)
            .fold(Kind::NoDatabase, |cause, _| Kind::Upstream { cause: Some(cause.into()) });
        for kind in [Kind::Slow(Duration::ZERO), deep] {
            let debug = format!("{kind:?}");
            assert_eq!(matches_debug(&kind, &debug), None);
            assert_eq!(matches_debug(&Kind::NoDatabase, &debug), Some(false));
            assert_eq!(matches_debug(&Kind::Codes(vec![], true), &debug), Some(false));
        }
    }
}
