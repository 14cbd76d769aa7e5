//! The input and the output of postcard.

use std::convert::Infallible;

use postcard::{
    DeserializerError, SerializerError, UnexpectedEnd,
    de_flavors::{self, Slice},
    ser_flavors::Flavor,
};
use serde::de::DeserializeOwned;

use crate::limits::Limits;

pub(crate) type InputError = DeserializerError<UnexpectedEnd, Infallible>;
pub(crate) type OutputError = SerializerError<Infallible, Infallible>;

/// A slice that does not report its length. Otherwise postcard hides the length of a list that claims more.
pub(crate) struct Input<'de>(Slice<'de>);

impl<'de> Input<'de> {
    /// Decodes a value, and returns it with the rest of the bytes.
    #[inline]
    pub(crate) fn take<T: DeserializeOwned>(
        bytes: &'de [u8],
        limits: &Limits,
    ) -> Result<(T, &'de [u8]), InputError> {
        let mut deserializer = postcard::Deserializer::from_flavor(Self(Slice::new(bytes)));
        let value = T::deserialize(limits.apply(&mut deserializer))?;
        Ok((value, deserializer.finalize()?))
    }
}

impl<'de> de_flavors::Flavor<'de> for Input<'de> {
    type Remainder = &'de [u8];
    type PopError = UnexpectedEnd;
    type FinalizeError = Infallible;

    #[inline]
    fn pop(&mut self) -> Result<u8, UnexpectedEnd> {
        self.0.pop()
    }

    #[inline]
    fn try_take_n(&mut self, len: usize) -> Result<&'de [u8], UnexpectedEnd> {
        self.0.try_take_n(len)
    }

    #[inline]
    fn finalize(self) -> Result<&'de [u8], Infallible> {
        self.0.finalize()
    }
}

/// Whether a type has asked for something that only a format with names or types can tell.
pub(crate) fn is_unsupported(error: &InputError) -> bool {
    matches!(
        error,
        InputError::UnsupportedDeserAny
            | InputError::UnsupportedDeserIdent
            | InputError::UnsupportedDeserIgnoredAny
    )
}

/// Appends postcard's output to a vector. `postcard::to_extend` would copy slices byte by byte.
pub(crate) struct Append(pub(crate) Vec<u8>);

impl Flavor for Append {
    type Output = Vec<u8>;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> Result<Vec<u8>, Infallible> {
        Ok(self.0)
    }
}
