//! Applies the limits between a value and a serializer, and writes the default codec's extensions.

use std::fmt::Display;

use serde::{
    Serialize, Serializer,
    ser::{self, Error},
};

use super::{Excess, Level, Nested};
use crate::{
    Codec,
    marked::{Extension, is_byte, to_byte},
};

impl<T: Serialize + ?Sized> Serialize for Nested<'_, &T> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        T::serialize(self.inner, Nested { inner: serializer, level: self.level })
    }
}

/// Defines the methods for values that have no parts.
macro_rules! leaves {
    ($($method:ident($($arg:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method(self $(, $arg: $type)*) -> Result<S::Ok, S::Error> {
            self.inner.$method($($arg),*)
        }
    )*};
}

/// Defines the methods for values that have one part.
macro_rules! wrappers {
    ($($method:ident($($arg:ident: $type:ty),*), containers: $containers:literal;)*) => {$(
        #[inline]
        fn $method<T: Serialize + ?Sized>(self, $($arg: $type,)* value: &T) -> Result<S::Ok, S::Error> {
            let level = self.level.enter($containers).map_err(S::Error::custom)?;
            self.inner.$method($($arg,)* &level.wrap(value))
        }
    )*};
}

/// Defines the methods for values whose type fixes the number of their parts.
macro_rules! records {
    ($($method:ident($($arg:ident: $type:ty),*) -> $parts:ident, containers: $containers:literal;)*) => {$(
        #[inline]
        fn $method(self, $($arg: $type,)* len: usize) -> Result<Self::$parts, S::Error> {
            let level = self.level.enter($containers).map_err(S::Error::custom)?;
            Ok(level.wrap(self.inner.$method($($arg,)* len)?))
        }
    )*};
}

/// Defines the methods for lists and maps.
macro_rules! collections {
    ($($method:ident -> $parts:ident;)*) => {$(
        #[inline]
        fn $method(self, len: Option<usize>) -> Result<Self::$parts, S::Error> {
            let level = self.level.enter(1).map_err(S::Error::custom)?;
            level.limits.add_elements(len).map_err(S::Error::custom)?;
            Ok(level.wrap(self.inner.$method(len)?))
        }
    )*};
}

type Name = &'static str;

impl<'a, S: Serializer> Serializer for Nested<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Nested<'a, S::SerializeSeq>;
    type SerializeTuple = Nested<'a, S::SerializeTuple>;
    type SerializeTupleStruct = Nested<'a, S::SerializeTupleStruct>;
    type SerializeTupleVariant = Nested<'a, S::SerializeTupleVariant>;
    type SerializeMap = Nested<'a, S::SerializeMap>;
    type SerializeStruct = Nested<'a, S::SerializeStruct>;
    type SerializeStructVariant = Nested<'a, S::SerializeStructVariant>;

    leaves! {
        serialize_bool(value: bool) serialize_char(value: char)
        serialize_i8(value: i8) serialize_u8(value: u8)
        serialize_i16(value: i16) serialize_u16(value: u16)
        serialize_i32(value: i32) serialize_u32(value: u32)
        serialize_i64(value: i64) serialize_u64(value: u64)
        serialize_str(value: &str)
        serialize_unit_variant(of: Name, index: u32, name: Name)
    }

    wrappers! {
        serialize_newtype_struct(name: Name), containers: 0;
        serialize_newtype_variant(of: Name, index: u32, name: Name), containers: 1;
    }

    records! {
        serialize_tuple() -> SerializeTuple, containers: 1;
        serialize_tuple_struct(name: Name) -> SerializeTupleStruct, containers: 1;
        serialize_struct(name: Name) -> SerializeStruct, containers: 1;
        serialize_tuple_variant(of: Name, index: u32, name: Name) -> SerializeTupleVariant, containers: 2;
        serialize_struct_variant(of: Name, index: u32, name: Name) -> SerializeStructVariant, containers: 2;
    }

    collections! {
        serialize_seq -> SerializeSeq;
        serialize_map -> SerializeMap;
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        let level = self.level.enter(0).map_err(S::Error::custom)?;
        self.inner.serialize_some(&Level { somes: level.somes + 1, ..level }.wrap(value))
    }

    #[inline]
    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.nil(S::serialize_none)
    }

    #[inline]
    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.nil(S::serialize_unit)
    }

    fn serialize_i128(self, value: i128) -> Result<S::Ok, S::Error> {
        match (self.is_marked(), i64::try_from(value), u128::try_from(value)) {
            (false, ..) => self.inner.serialize_i128(value),
            (true, _, Ok(unsigned)) => self.serialize_u128(unsigned),
            (true, Ok(short), _) => self.inner.serialize_i64(short),
            (true, ..) => Extension::I128.serialize(&value.to_be_bytes(), self.inner),
        }
    }

    fn serialize_u128(self, value: u128) -> Result<S::Ok, S::Error> {
        match (self.is_marked(), u64::try_from(value)) {
            (false, _) => self.inner.serialize_u128(value),
            (true, Ok(short)) => self.inner.serialize_u64(short),
            (true, Err(_)) => Extension::U128.serialize(&value.to_be_bytes(), self.inner),
        }
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
        let mut items = items.into_iter();
        if is_byte::<I::Item>() && self.is_marked() {
            self.level.enter(1).map_err(S::Error::custom)?;
            let bytes: Vec<u8> = items.map(to_byte).collect();
            return Extension::ByteList.serialize(&bytes, self.inner);
        }
        let (min_len, max_len) = items.size_hint();
        let mut list = self.serialize_seq(max_len.filter(|max_len| *max_len == min_len))?;
        items.try_for_each(|item| ser::SerializeSeq::serialize_element(&mut list, &item))?;
        ser::SerializeSeq::end(list)
    }

    #[inline]
    fn serialize_f32(self, value: f32) -> Result<S::Ok, S::Error> {
        self.check_float(value.is_finite())?;
        self.inner.serialize_f32(value)
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Result<S::Ok, S::Error> {
        self.check_float(value.is_finite())?;
        self.inner.serialize_f64(value)
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<S::Ok, S::Error> {
        // They are an array there.
        if self.level.limits.codec == Codec::Json {
            self.level.enter(1).map_err(S::Error::custom)?;
        }
        self.inner.serialize_bytes(value)
    }

    fn serialize_unit_struct(self, name: Name) -> Result<S::Ok, S::Error> {
        if matches!(self.level.limits.codec, Codec::MarkedMessagePack | Codec::MessagePack) {
            self.level.enter(1).map_err(S::Error::custom)?;
        }
        // rmp-serde writes an empty array, but inside `untagged` serde reads a unit struct only from a nil. Directly
        // inside `Some` it stays an array, which no type takes for `None`.
        if self.is_marked() && self.level.somes == 0 {
            return self.inner.serialize_unit();
        }
        self.inner.serialize_unit_struct(name)
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.inner.collect_str(value)
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

impl<S: Serializer> Nested<'_, S> {
    #[inline]
    fn is_marked(&self) -> bool {
        self.level.limits.codec == Codec::MarkedMessagePack
    }

    /// Writes `None` or `()`. MessagePack and JSON have one nil for both, and write nothing for a `Some` around it.
    #[inline]
    fn nil(self, plain: impl FnOnce(S) -> Result<S::Ok, S::Error>) -> Result<S::Ok, S::Error> {
        let Level { limits, somes, .. } = self.level;
        if somes == 0 || !self.is_marked() || limits.has_plain_nils {
            return plain(self.inner);
        }
        limits.somes.update(|sum| sum.saturating_add(somes));
        let somes = u8::try_from(somes).map_err(|_| S::Error::custom(TOO_MANY_SOMES))?;
        Extension::SomeNil.serialize(&[somes], self.inner)
    }

    /// JSON would write `null` for a float that is not finite, which an `Option` would take for `None`.
    #[inline]
    fn check_float(&self, is_finite: bool) -> Result<(), S::Error> {
        if is_finite || self.level.limits.codec != Codec::Json {
            return Ok(());
        }
        Err(S::Error::custom("JSON cannot carry NaN or an infinite float; use the default codec"))
    }
}

/// Implements the traits for the parts of values.
macro_rules! parts {
    ($($trait:ident: $($method:ident($($name:ident)?))+ $(, $skip:ident)?;)*) => {$(
        impl<S: ser::$trait> ser::$trait for Nested<'_, S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Result<(), S::Error> {
                self.inner.$method($($name,)? &Nested { inner: value, level: self.level })
            })+

            $(fn $skip(&mut self, name: Name) -> Result<(), S::Error> {
                let limits = self.level.limits;
                if limits.codec == Codec::Postcard {
                    limits.refuse(Excess::OmittedField(name)).map_err(S::Error::custom)?;
                }
                self.inner.$skip(name)
            })?

            #[inline]
            fn end(self) -> Result<S::Ok, S::Error> {
                self.inner.end()
            }
        }
    )*};
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(name), skip_field;
    SerializeStructVariant: serialize_field(name), skip_field;
}

const TOO_MANY_SOMES: &str = "it has more than 255 times Some in a row; make it flatter";
