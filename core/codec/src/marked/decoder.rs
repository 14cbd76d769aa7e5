//! Presents the tokens of the default codec to a type, in one pass.

use std::{iter::once, str::FromStr};

use serde::{
    Deserialize, Deserializer,
    de::{
        DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, Unexpected, VariantAccess,
        Visitor,
        value::{BorrowedStrDeserializer, MapDeserializer, SeqDeserializer},
    },
    forward_to_deserialize_any,
};

use super::token::{Token, Tokens};
use crate::{CodecError, limits::Limits};

pub(super) struct Decoder<'de> {
    tokens: Tokens<'de>,
    /// The arrays and maps that are open.
    depth: u16,
    /// How many `Some` of the next token, a [`Token::SomeNil`], the type has taken.
    somes: u8,
    /// How many bytes remained at the start of the last key of a map.
    key_start: usize,
    limits: &'de Limits,
    pub(super) binary: Binary,
}

/// What becomes of bytes and of integers beyond 64 bits if a type does not ask for them, as when serde buffers them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Binary {
    Unused,
    /// One was presented as it is.
    Used,
    /// Bytes are presented as a list, and such an integer only to a field that is ignored.
    GivenUp,
}

/// The elements of an array or the entries of a map that remain.
struct Parts<'a, 'de> {
    decoder: &'a mut Decoder<'de>,
    left: usize,
    /// The keys that are likely to come next.
    fields: &'static [Name],
}

type Decoded<T> = Result<T, CodecError>;
type Name = &'static str;

impl<'de> Decoder<'de> {
    #[inline]
    pub(super) fn new(input: &'de [u8], limits: &'de Limits, binary: Binary) -> Self {
        Self { tokens: Tokens(input), depth: 0, somes: 0, key_start: usize::MAX, limits, binary }
    }

    #[inline]
    pub(super) fn end(&self) -> Decoded<()> {
        self.tokens.end()
    }

    /// Takes the next token. A [`Token::SomeNil`] is returned once for each `Some`, and then as a nil.
    #[inline]
    fn next(&mut self) -> Decoded<Token<'de>> {
        let Some(count) = self.tokens.somes() else { return self.tokens.next() };
        if self.somes < count {
            self.somes += 1;
            return Ok(Token::SomeNil);
        }
        self.somes = 0;
        self.tokens.next().map(|_| Token::Nil)
    }

    /// Visits the next token as it is.
    #[inline(never)]
    fn visit_next<V: Visitor<'de>>(&mut self, visitor: V) -> Decoded<V::Value> {
        let token = self.next()?;
        self.visit(token, visitor)
    }

    fn visit<V: Visitor<'de>>(&mut self, token: Token<'de>, visitor: V) -> Decoded<V::Value> {
        match token {
            Token::Nil => visitor.visit_unit(),
            Token::SomeNil => visitor.visit_some(self),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Signed(number) => visitor.visit_i64(number),
            Token::I128(bytes) => visitor.visit_i128(i128::from_be_bytes(*bytes)),
            Token::U128(bytes) => visitor.visit_u128(u128::from_be_bytes(*bytes)),
            Token::F32(number) => visitor.visit_f32(number),
            Token::F64(number) => visitor.visit_f64(number),
            Token::Str(text) => visitor.visit_borrowed_str(text),
            Token::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::ByteList(bytes) => self.parts(0, |_| visit_byte_list(bytes, visitor)),
            Token::Array(len) => self.parts(len, |parts| visitor.visit_seq(parts)),
            Token::Map(len) => self.parts(len, |parts| visitor.visit_map(parts)),
            Token::Unknown(tag) => {
                visit_placeholder(visitor).map_err(|_| CodecError::unknown_extension(tag))
            }
        }
    }

    /// Visits the `len` parts of an array or a map, one level deeper.
    #[inline]
    fn parts<T>(
        &mut self,
        len: usize,
        visit: impl FnOnce(&mut Parts<'_, 'de>) -> Decoded<T>,
    ) -> Decoded<T> {
        if self.depth == self.limits.max_depth() {
            return Err(CodecError::too_deep(self.depth));
        }
        self.depth += 1;
        let mut parts = Parts { decoder: self, left: len, fields: &[] };
        let value = visit(&mut parts)?;
        if parts.left > 0 {
            return Err(CodecError::invalid_length(len, &"fewer elements"));
        }
        self.depth -= 1;
        Ok(value)
    }

    /// Returns whether this pass presents bytes and wide integers as they are, and notes that it has met one.
    fn use_binary(&mut self) -> bool {
        if self.binary == Binary::Unused {
            self.binary = Binary::Used;
        }
        self.binary == Binary::Used
    }

    /// Takes a key that is a string, and parses it. JSON has only such keys, so a type may write a key as a string and
    /// read it as a number, or the reverse, as when it passes through `serde_json::Value`.
    #[cold]
    fn parse_key<T: FromStr>(&mut self) -> Option<T> {
        let is_key = self.key_start == self.tokens.0.len();
        self.tokens.next_if(|rest, marker| rest.str(marker).filter(|_| is_key)?.parse().ok())
    }

    /// Takes a key that is a number or a `bool`, and returns it as a string.
    #[cold]
    fn format_key(&mut self) -> Option<String> {
        if self.key_start != self.tokens.0.len() {
            return None;
        }
        let mut rest = self.tokens;
        let key = match rest.next().ok()? {
            Token::Bool(value) => value.to_string(),
            Token::Unsigned(number) => number.to_string(),
            Token::Signed(number) => number.to_string(),
            Token::I128(bytes) => i128::from_be_bytes(*bytes).to_string(),
            Token::U128(bytes) => u128::from_be_bytes(*bytes).to_string(),
            Token::F32(number) => format!("{number:?}"),
            Token::F64(number) => format!("{number:?}"),
            _ => return None,
        };
        self.tokens = rest;
        Some(key)
    }
}

/// Defines the methods for values without parts. Each visits just the type that it is asked for if the value fits,
/// since a visitor that was written for postcard may take no other.
macro_rules! leaves {
    ($($method:ident: $parse:ident -> $visit:ident $(, key: $key:ident -> $visit_key:ident)?;)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
            if let Some(value) = self.tokens.next_if(|rest, marker| rest.$parse(marker)?.try_into().ok()) {
                return visitor.$visit(value);
            }
            $(if let Some(key) = self.$key() {
                return visitor.$visit_key(key);
            })?
            self.visit_next(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = CodecError;

    #[inline(never)]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match self.next()? {
            Token::Bytes(bytes) if !self.use_binary() => {
                self.visit(Token::ByteList(bytes), visitor)
            }
            // serde cannot buffer these, even for a field that it then ignores.
            Token::I128(_) | Token::U128(_) if !self.use_binary() => visit_placeholder(visitor)
                .map_err(|_| {
                    CodecError::new("its type does not take an integer beyond 64 bits there")
                }),
            token => self.visit(token, visitor),
        }
    }

    leaves! {
        deserialize_bool: bool -> visit_bool, key: parse_key -> visit_bool;
        deserialize_i8: signed -> visit_i8, key: parse_key -> visit_i8;
        deserialize_i16: signed -> visit_i16, key: parse_key -> visit_i16;
        deserialize_i32: signed -> visit_i32, key: parse_key -> visit_i32;
        deserialize_i64: signed -> visit_i64, key: parse_key -> visit_i64;
        deserialize_i128: signed -> visit_i128, key: parse_key -> visit_i128;
        deserialize_u8: unsigned -> visit_u8, key: parse_key -> visit_u8;
        deserialize_u16: unsigned -> visit_u16, key: parse_key -> visit_u16;
        deserialize_u32: unsigned -> visit_u32, key: parse_key -> visit_u32;
        deserialize_u64: unsigned -> visit_u64, key: parse_key -> visit_u64;
        deserialize_u128: unsigned -> visit_u128, key: parse_key -> visit_u128;
        deserialize_f32: f32 -> visit_f32, key: parse_key -> visit_f32;
        deserialize_f64: f64 -> visit_f64, key: parse_key -> visit_f64;
        deserialize_str: str -> visit_borrowed_str, key: format_key -> visit_string;
        deserialize_string: str -> visit_borrowed_str, key: format_key -> visit_string;
        deserialize_identifier: str -> visit_borrowed_str;
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        self.visit_next(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        self.visit_next(visitor)
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        let is_none = match self.tokens.somes() {
            Some(_) => matches!(self.next()?, Token::Nil),
            None => self.tokens.skip_nil(),
        };
        if is_none { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Decoded<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: Name, visitor: V) -> Decoded<V::Value> {
        match self.next()? {
            Token::Nil | Token::Array(0) => self.parts(0, |_| visitor.visit_unit()),
            token => self.visit(token, visitor),
        }
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match self.next()? {
            // A field may change from `Bytes` to `Vec<u8>`.
            Token::Bytes(bytes) => self.visit(Token::ByteList(bytes), visitor),
            token => self.visit(token, visitor),
        }
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: Name,
        fields: &'static [Name],
        visitor: V,
    ) -> Decoded<V::Value> {
        // A unit struct may gain fields that have defaults.
        if self.tokens.skip_nil() {
            return self.visit(Token::Array(0), visitor);
        }
        match self.next()? {
            Token::Map(len) => self.parts(len, |parts| {
                parts.fields = fields;
                visitor.visit_map(parts)
            }),
            token => self.visit(token, visitor),
        }
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: Name,
        _: &'static [Name],
        visitor: V,
    ) -> Decoded<V::Value> {
        match self.next()? {
            Token::Map(1) => self.parts(0, |parts| visitor.visit_enum(&mut *parts.decoder)),
            Token::Str(name) => visitor.visit_enum(BorrowedStrDeserializer::new(name)),
            // serde would take a number for the position of a variant.
            _ => Err(CodecError::invalid_type(
                Unexpected::Other("a value without a variant"),
                &visitor,
            )),
        }
    }

    forward_to_deserialize_any! {
        char unit tuple tuple_struct map ignored_any
    }
}

impl<'de> SeqAccess<'de> for Parts<'_, 'de> {
    type Error = CodecError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Decoded<Option<T::Value>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.decoder).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Parts<'_, 'de> {
    type Error = CodecError;

    #[inline]
    fn next_key_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Decoded<Option<T::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        if let Some(field) = self.fields.split_off_first()
            && self.decoder.tokens.skip_name(field)
        {
            self.left -= 1;
            return seed.deserialize(BorrowedStrDeserializer::new(field)).map(Some);
        }
        self.decoder.key_start = self.decoder.tokens.0.len();
        self.next_element_seed(seed)
    }

    #[inline]
    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Decoded<T::Value> {
        seed.deserialize(&mut *self.decoder)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> EnumAccess<'de> for &mut Decoder<'de> {
    type Error = CodecError;
    type Variant = Self;

    #[inline]
    fn variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Decoded<(T::Value, Self)> {
        let name = <&str>::deserialize(&mut *self)?;
        Ok((seed.deserialize(BorrowedStrDeserializer::<CodecError>::new(name))?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Decoder<'de> {
    type Error = CodecError;

    fn unit_variant(self) -> Decoded<()> {
        <()>::deserialize(self)
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Decoded<T::Value> {
        seed.deserialize(self)
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Decoded<V::Value> {
        self.deserialize_any(visitor)
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [Name],
        visitor: V,
    ) -> Decoded<V::Value> {
        self.deserialize_struct("", fields, visitor)
    }
}

#[inline]
fn visit_byte_list<'de, V: Visitor<'de>>(bytes: &[u8], visitor: V) -> Decoded<V::Value> {
    SeqDeserializer::new(bytes.iter().copied()).deserialize_any(visitor)
}

/// Visits a stand-in for a value that only an ignored field may have. Inside `tag`, `untagged` and `flatten`, serde
/// buffers a field before it knows that, so the stand-in is a form that it can buffer and that no real type reads.
#[cold]
fn visit_placeholder<'de, V: Visitor<'de>>(visitor: V) -> Decoded<V::Value> {
    visitor.visit_newtype_struct(MapDeserializer::new(once(((), ()))))
}
