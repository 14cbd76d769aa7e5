//! Splits the MessagePack of the default codec into tokens.

use rmp::Marker::{
    self, Array16, Array32, Bin8, Bin16, Bin32, Ext8, Ext16, Ext32, F32, F64, False, FixArray,
    FixExt1, FixExt2, FixExt4, FixExt8, FixExt16, FixMap, FixNeg, FixPos, FixStr, I8, I16, I32,
    I64, Map16, Map32, Null, Reserved, Str8, Str16, Str32, True, U8, U16, U32, U64,
};

use super::Extension;
use crate::CodecError;

/// A value without parts, or the head of one with parts.
#[derive(Clone, Copy)]
pub(super) enum Token<'de> {
    Nil,
    /// A nil inside one or more `Some`.
    SomeNil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    I128(&'de [u8; 16]),
    U128(&'de [u8; 16]),
    F32(f32),
    F64(f64),
    Str(&'de str),
    Bytes(&'de [u8]),
    ByteList(&'de [u8]),
    Array(usize),
    Map(usize),
    /// An extension type of a later version.
    Unknown(i8),
}

/// The bytes that remain.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'de>(pub(super) &'de [u8]);

impl<'de> Tokens<'de> {
    pub(super) fn next(&mut self) -> Result<Token<'de>, CodecError> {
        self.parse().ok_or_else(malformed)
    }

    /// Takes the next token if `parse` knows its marker. A type mostly gets the kind of token that it asks for, which is
    /// far faster without the detour through a [`Token`].
    #[inline]
    pub(super) fn next_if<T>(
        &mut self,
        parse: impl FnOnce(&mut Self, Marker) -> Option<T>,
    ) -> Option<T> {
        let mut rest = *self;
        let value = rest.marker().and_then(|marker| parse(&mut rest, marker))?;
        *self = rest;
        Some(value)
    }

    /// Takes the next token if it is this short text. That saves checking its UTF-8.
    #[inline]
    pub(super) fn skip_name(&mut self, name: &str) -> bool {
        let is_name = |rest: &mut Self, marker| match marker {
            FixStr(_) => rest.bytes(marker).filter(|bytes| *bytes == name.as_bytes()),
            _ => None,
        };
        self.next_if(is_name).is_some()
    }

    /// Takes the next token if it is a plain nil.
    #[inline]
    pub(super) fn skip_nil(&mut self) -> bool {
        self.next_if(|_, marker| (marker == Null).then_some(())).is_some()
    }

    #[inline]
    pub(super) fn bool(&mut self, marker: Marker) -> Option<bool> {
        matches!(marker, True | False).then_some(marker == True)
    }

    #[inline]
    pub(super) fn unsigned(&mut self, marker: Marker) -> Option<u64> {
        match marker {
            FixPos(number) => Some(number.into()),
            U8 => self.array().map(u8::from_be_bytes).map(u64::from),
            U16 => self.array().map(u16::from_be_bytes).map(u64::from),
            U32 => self.array().map(u32::from_be_bytes).map(u64::from),
            U64 => self.array().map(u64::from_be_bytes),
            _ => None,
        }
    }

    #[inline]
    pub(super) fn signed(&mut self, marker: Marker) -> Option<i64> {
        match marker {
            FixNeg(number) => Some(number.into()),
            I8 => self.array().map(i8::from_be_bytes).map(i64::from),
            I16 => self.array().map(i16::from_be_bytes).map(i64::from),
            I32 => self.array().map(i32::from_be_bytes).map(i64::from),
            I64 => self.array().map(i64::from_be_bytes),
            _ => self.unsigned(marker)?.try_into().ok(),
        }
    }

    #[inline]
    pub(super) fn f32(&mut self, marker: Marker) -> Option<f32> {
        self.array().filter(|_| marker == F32).map(f32::from_be_bytes)
    }

    #[inline]
    pub(super) fn f64(&mut self, marker: Marker) -> Option<f64> {
        self.array().filter(|_| marker == F64).map(f64::from_be_bytes)
    }

    #[inline]
    pub(super) fn str(&mut self, marker: Marker) -> Option<&'de str> {
        match marker {
            FixStr(_) | Str8 | Str16 | Str32 => str::from_utf8(self.bytes(marker)?).ok(),
            _ => None,
        }
    }

    /// If the next token is a [`Token::SomeNil`], returns its number of `Some`.
    #[inline]
    pub(super) fn somes(self) -> Option<u8> {
        if let [FIX_EXT_1, SOME_NIL, count, ..] = *self.0 { Some(count) } else { None }
    }

    #[inline]
    pub(super) fn end(self) -> Result<(), CodecError> {
        if self.0.is_empty() { Ok(()) } else { Err(malformed()) }
    }

    #[inline]
    fn parse(&mut self) -> Option<Token<'de>> {
        Some(match self.marker()? {
            Null => Token::Nil,
            True => Token::Bool(true),
            False => Token::Bool(false),
            marker @ (FixPos(_) | U8 | U16 | U32 | U64) => Token::Unsigned(self.unsigned(marker)?),
            marker @ (FixNeg(_) | I8 | I16 | I32 | I64) => Token::Signed(self.signed(marker)?),
            F32 => Token::F32(self.f32(F32)?),
            F64 => Token::F64(self.f64(F64)?),
            marker @ (FixStr(_) | Str8 | Str16 | Str32) => Token::Str(self.str(marker)?),
            marker @ (Bin8 | Bin16 | Bin32) => Token::Bytes(self.bytes(marker)?),
            marker @ (FixArray(_) | Array16 | Array32) => Token::Array(self.len(marker)?),
            marker @ (FixMap(_) | Map16 | Map32) => Token::Map(self.len(marker)?),
            marker @ (FixExt1 | FixExt2 | FixExt4 | FixExt8 | FixExt16 | Ext8 | Ext16 | Ext32) => {
                self.extension(marker)?
            }
            Reserved => return None,
        })
    }

    fn extension(&mut self, marker: Marker) -> Option<Token<'de>> {
        let len = self.len(marker)?;
        let [tag] = self.array()?;
        let data = self.0.split_off(..len)?;
        match Extension::of_tag(tag) {
            Some(Extension::ByteList) => Some(Token::ByteList(data)),
            Some(Extension::SomeNil) => (marker == FixExt1).then_some(Token::SomeNil),
            Some(Extension::I128) => data.try_into().ok().map(Token::I128),
            Some(Extension::U128) => data.try_into().ok().map(Token::U128),
            None => Some(Token::Unknown(tag.cast_signed())),
        }
    }

    /// Reads the length of the value that a marker begins. Each of its parts takes a byte, so no type reserves memory
    /// for a length that the input merely claims.
    #[inline]
    fn len(&mut self, marker: Marker) -> Option<usize> {
        let len = match marker {
            FixStr(len) | FixArray(len) | FixMap(len) => len.into(),
            FixExt1 => 1,
            FixExt2 => 2,
            FixExt4 => 4,
            FixExt8 => 8,
            FixExt16 => 16,
            Str8 | Bin8 | Ext8 => u8::from_be_bytes(self.array()?).into(),
            Str16 | Bin16 | Ext16 | Array16 | Map16 => u16::from_be_bytes(self.array()?).into(),
            _ => u32::from_be_bytes(self.array()?).try_into().ok()?,
        };
        (len <= self.0.len()).then_some(len)
    }

    #[inline]
    fn bytes(&mut self, marker: Marker) -> Option<&'de [u8]> {
        let len = self.len(marker)?;
        self.0.split_off(..len)
    }

    #[inline]
    fn marker(&mut self) -> Option<Marker> {
        self.array().map(|[byte]| Marker::from_u8(byte))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }
}

#[cold]
fn malformed() -> CodecError {
    CodecError::new("it has the mark of the default codec, but no valid MessagePack follows")
}

const FIX_EXT_1: u8 = FixExt1.to_u8();
const SOME_NIL: u8 = Extension::SomeNil as u8;
