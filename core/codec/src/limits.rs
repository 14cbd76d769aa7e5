//! Bounds the stack and the memory that one value can make serde use.
//!
//! postcard has no limits, and rmp-serde counts neither enums, options nor newtypes. So adapters between a type and
//! its codec count the levels. The stack that a level takes depends on the type and the build, so it is measured, too.

mod decoder;
mod encoder;
#[cfg(test)]
mod tests;

use std::{cell::Cell, hint::black_box};

use crate::{Codec, CodecError, LimitedCodec};

/// The limits of one pass over one value.
pub(crate) struct Limits {
    codec: Codec,
    max_depth: u16,
    stack_start: usize,
    /// The sum of the lengths of the lists and maps so far.
    elements: Cell<usize>,
    max_elements: usize,
    /// It is kept here, since serde passes on only the text of an error, and a type may ignore an error.
    excess: Cell<Option<Excess>>,
    /// How many `Some` the default codec has met directly around a nil.
    pub(crate) somes: Cell<u32>,
    /// Whether it leaves those out, as JSON does.
    pub(crate) has_plain_nils: bool,
}

/// The limit that a value has exceeded.
#[derive(Clone, Copy)]
enum Excess {
    Depth,
    Elements,
    /// postcard cannot mark that this field is left out.
    OmittedField(&'static str),
    Stack,
}

/// A value or an object of serde, with the level at which it is.
pub(crate) struct Nested<'a, T> {
    inner: T,
    level: Level<'a>,
}

#[derive(Clone, Copy)]
struct Level<'a> {
    limits: &'a Limits,
    depth: u32,
    /// How many `Some` are directly around a value that is encoded.
    somes: u32,
}

impl Limits {
    #[inline]
    pub(crate) fn for_encoding(LimitedCodec { codec, max_depth }: LimitedCodec) -> Self {
        Self {
            codec,
            max_depth,
            stack_start: stack_position(),
            elements: Cell::new(0),
            max_elements: usize::MAX,
            excess: Cell::new(None),
            somes: Cell::new(0),
            has_plain_nils: false,
        }
    }

    #[inline]
    pub(crate) fn for_decoding(codec: LimitedCodec, len: usize) -> Self {
        Self { max_elements: len + MAX_SURPLUS_ELEMENTS, ..Self::for_encoding(codec) }
    }

    #[inline]
    pub(crate) fn max_depth(&self) -> u16 {
        self.max_depth
    }

    /// Begins another pass over the same value. Fails if the last one has exceeded a limit.
    pub(crate) fn restart(&self) -> Result<(), CodecError> {
        self.elements.set(0);
        self.check()
    }

    /// Wraps a value that is to be encoded, or a deserializer.
    #[inline]
    pub(crate) fn apply<T>(&self, inner: T) -> Nested<'_, T> {
        Level { limits: self, depth: 0, somes: 0 }.wrap(inner)
    }

    /// Fails if the pass has exceeded a limit. That is then the cause of any other error.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), CodecError> {
        self.excess.get().map_or(Ok(()), |excess| Err(self.error(excess)))
    }

    /// Fails if a receiver would refuse the elements of a value whose encoding has `len` bytes.
    #[inline]
    pub(crate) fn check_elements(&self, len: usize) -> Result<(), CodecError> {
        if self.elements.get().saturating_sub(len) > MAX_SURPLUS_ELEMENTS {
            return Err(self.error(Excess::Elements));
        }
        Ok(())
    }

    #[inline]
    fn add_elements(&self, len: Option<usize>) -> Result<(), &'static str> {
        self.elements.set(self.elements.get().saturating_add(len.unwrap_or(0)));
        if self.elements.get() > self.max_elements { self.refuse(Excess::Elements) } else { Ok(()) }
    }

    /// Whether the input has a byte for each element so far. Only then may a type reserve memory for them.
    #[inline]
    fn has_bytes_for_elements(&self) -> bool {
        self.elements.get() <= self.max_elements - MAX_SURPLUS_ELEMENTS
    }

    fn check_stack(&self) -> Result<(), &'static str> {
        let used = self.stack_start.abs_diff(stack_position());
        if used > self.max_stack() { self.refuse(Excess::Stack) } else { Ok(()) }
    }

    fn max_stack(&self) -> usize {
        usize::from(self.max_depth.max(Codec::DEFAULT_MAX_DEPTH)) * MAX_STACK_PER_LEVEL
    }

    #[cold]
    fn refuse(&self, excess: Excess) -> Result<(), &'static str> {
        self.excess.set(Some(excess));
        Err("the value exceeds a limit of its codec")
    }

    #[cold]
    fn error(&self, excess: Excess) -> CodecError {
        match excess {
            Excess::Depth => CodecError::too_deep(self.max_depth),
            Excess::Elements => CodecError::new(format_args!(
                "it is of another type, or has more than {MAX_SURPLUS_ELEMENTS} elements that take no \
                 bytes, which postcard cannot carry"
            )),
            Excess::OmittedField(field) => CodecError::omitted_field(field),
            Excess::Stack => CodecError::too_much_stack(self.max_stack()),
        }
    }
}

impl<'a> Level<'a> {
    #[inline]
    fn wrap<T>(self, inner: T) -> Nested<'a, T> {
        Nested { inner, level: self }
    }

    /// Returns the level of the parts of a value. With postcard that is the next one. With the others, the arrays
    /// and maps of the encoding count, of which the value adds `containers`.
    #[inline]
    fn enter(self, containers: u32) -> Result<Self, &'static str> {
        let Self { limits, depth, somes } = self;
        let step = if matches!(limits.codec, Codec::Postcard) { 1 } else { containers };
        let depth = depth + step;
        if depth > u32::from(limits.max_depth) {
            limits.refuse(Excess::Depth)?;
        }
        if step == 0 || depth > MAX_UNMEASURED_DEPTH {
            limits.check_stack()?;
        }
        Ok(Self { limits, depth, somes: if containers == 0 { somes } else { 0 } })
    }
}

/// Returns an address at the top of the stack. It is never inlined, so it is beyond the frame of its caller.
#[inline(never)]
fn stack_position() -> usize {
    let marker = 0_u8;
    black_box(&raw const marker).addr()
}

/// With the default depth, a value may take half of the 2 MiB that a thread of tokio has.
const MAX_STACK_PER_LEVEL: usize = 8 << 10;
/// Most values end within these levels, and so do not pay for measuring the stack.
const MAX_UNMEASURED_DEPTH: u32 = 4;
/// How many more elements than bytes a value may have. With postcard, `()` or a struct of skipped fields takes no
/// bytes, so that ten bytes could claim a list that never ends.
const MAX_SURPLUS_ELEMENTS: usize = 1 << 16;
