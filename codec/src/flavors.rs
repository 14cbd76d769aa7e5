//! The input and the output of postcard.

use postcard::{
    de_flavors::{self, Slice},
    ser_flavors::Flavor,
};
use serde::de::DeserializeOwned;

use crate::limits::Limits;

/// A slice that does not report its length. Otherwise postcard hides the length of a list that claims more.
pub(crate) struct Input<'de>(Slice<'de>);

impl<'de> Input<'de> {
    /// Decodes a value, and returns it with the rest of the bytes.
    #[inline]
    pub(crate) fn take<T: DeserializeOwned>(
        bytes: &'de [u8],
        limits: &Limits,
    ) -> postcard::Result<(T, &'de [u8])> {
        let mut deserializer = postcard::Deserializer::from_flavor(Self(Slice::new(bytes)));
        let value = T::deserialize(limits.apply(&mut deserializer))?;
        Ok((value, deserializer.finalize()?))
    }
}

impl<'de> de_flavors::Flavor<'de> for Input<'de> {
    type Remainder = &'de [u8];
    type Source = &'de [u8];

    #[inline]
    fn pop(&mut self) -> postcard::Result<u8> {
        self.0.pop()
    }

    #[inline]
    fn try_take_n(&mut self, len: usize) -> postcard::Result<&'de [u8]> {
        self.0.try_take_n(len)
    }

    #[inline]
    fn finalize(self) -> postcard::Result<&'de [u8]> {
        self.0.finalize()
    }
}

/// Appends postcard's output to a vector. `postcard::to_extend` would copy slices byte by byte.
pub(crate) struct Append(pub(crate) Vec<u8>);

impl Flavor for Append {
    type Output = Vec<u8>;

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Vec<u8>> {
        Ok(self.0)
    }
}
