//! Applies the limits between a value and a serializer.

use std::fmt::Display;

use serde::{
    Serialize, Serializer,
    ser::{self, Error},
};

use super::Nested;
use crate::Codec;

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
        serialize_i128(value: i128) serialize_u128(value: u128)
        serialize_str(value: &str)
        serialize_none() serialize_unit()
        serialize_unit_variant(of: Name, index: u32, name: Name)
    }

    wrappers! {
        serialize_some(), containers: 0;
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
        // It is an empty array there.
        if self.level.limits.codec == Codec::MessagePack {
            self.level.enter(1).map_err(S::Error::custom)?;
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
    /// JSON would write `null` for a float that is not finite, which an `Option` would take for `None`.
    #[inline]
    fn check_float(&self, is_finite: bool) -> Result<(), S::Error> {
        if is_finite || self.level.limits.codec != Codec::Json {
            return Ok(());
        }
        Err(S::Error::custom(
            "JSON cannot carry NaN or an infinite float; choose Codec::MessagePack",
        ))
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
