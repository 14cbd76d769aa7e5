//! A serializer that writes nothing, and reports which branches of its type a value takes.

use std::fmt::Display;

use serde::{Serialize, Serializer, ser};

use crate::{CodecError, LimitedCodec, flavors::OutputError, limits::Limits};

/// A part of a type that only some of its values have. `field` is the field that was named last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Branch {
    /// A collection is not empty.
    Elements {
        field: &'static str,
    },
    /// This field is left out, which postcard cannot mark.
    Omitted {
        field: &'static str,
    },
    Some {
        field: &'static str,
    },
    Variant {
        of: &'static str,
        name: &'static str,
    },
}

/// Calls `visit` for each branch of a value. Fails for a collection of unknown length, and beyond the limits.
#[inline]
pub(crate) fn visit_branches(
    codec: LimitedCodec,
    value: &impl Serialize,
    visit: impl FnMut(Branch),
) -> Probed {
    let limits = Limits::for_encoding(codec);
    let probed = limits.apply(value).serialize(&mut Probe { field: "", visit });
    limits.check().and(probed)
}

struct Probe<F> {
    field: &'static str,
    visit: F,
}

type Probed<T = ()> = Result<T, CodecError>;

impl<F: FnMut(Branch)> Probe<F> {
    fn variant(&mut self, of: &'static str, name: &'static str) -> &mut Self {
        self.field = name;
        (self.visit)(Branch::Variant { of, name });
        self
    }

    fn collection(&mut self, len: Option<usize>) -> Probed<&mut Self> {
        match len {
            Some(0) => (),
            Some(_) => (self.visit)(Branch::Elements { field: self.field }),
            None => {
                return Err(CodecError::of_postcard_encoder(OutputError::SeqLengthUnknown));
            }
        }
        Ok(self)
    }
}

/// Defines the methods for values that have no parts.
macro_rules! leaves {
    ($($method:ident($($value:ty)?))*) => {$(
        fn $method(self $(, _: $value)?) -> Probed {
            Ok(())
        }
    )*};
}

impl<F: FnMut(Branch)> Serializer for &mut Probe<F> {
    type Ok = ();
    type Error = CodecError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    leaves! {
        serialize_bool(bool) serialize_char(char) serialize_f32(f32) serialize_f64(f64)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_str(&str) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(&'static str)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn collect_str<T: Display + ?Sized>(self, _: &T) -> Probed {
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Probed {
        (self.visit)(Branch::Some { field: self.field });
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Probed {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, of: &'static str, _: u32, name: &'static str) -> Probed {
        self.variant(of, name);
        Ok(())
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        of: &'static str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Probed {
        value.serialize(self.variant(of, name))
    }

    fn serialize_tuple_variant(
        self,
        of: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Probed<Self> {
        Ok(self.variant(of, name))
    }

    fn serialize_struct_variant(
        self,
        of: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Probed<Self> {
        Ok(self.variant(of, name))
    }

    fn serialize_seq(self, len: Option<usize>) -> Probed<Self> {
        self.collection(len)
    }

    fn serialize_map(self, len: Option<usize>) -> Probed<Self> {
        self.collection(len)
    }

    fn serialize_tuple(self, _: usize) -> Probed<Self> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Probed<Self> {
        Ok(self)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Probed<Self> {
        Ok(self)
    }
}

/// Implements the traits for values whose parts have no names.
macro_rules! unnamed_parts {
    ($($trait:ident($($method:ident)*))*) => {$(
        impl<F: FnMut(Branch)> ser::$trait for &mut Probe<F> {
            type Ok = ();
            type Error = CodecError;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Probed {
                value.serialize(&mut **self)
            })*

            fn end(self) -> Probed {
                Ok(())
            }
        }
    )*};
}

unnamed_parts! {
    SerializeSeq(serialize_element)
    SerializeTuple(serialize_element)
    SerializeTupleStruct(serialize_field)
    SerializeTupleVariant(serialize_field)
    SerializeMap(serialize_key serialize_value)
}

/// Implements the traits for values with named fields.
macro_rules! named_fields {
    ($($trait:ident)*) => {$(
        impl<F: FnMut(Branch)> ser::$trait for &mut Probe<F> {
            type Ok = ();
            type Error = CodecError;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Probed {
                self.field = name;
                value.serialize(&mut **self)
            }

            fn skip_field(&mut self, name: &'static str) -> Probed {
                (self.visit)(Branch::Omitted { field: name });
                Ok(())
            }

            fn end(self) -> Probed {
                Ok(())
            }
        }
    )*};
}

named_fields!(SerializeStruct SerializeStructVariant);
