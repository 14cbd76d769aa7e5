//! Length-prefixed messages over any byte stream: the length in four bytes, big-endian, then the
//! payload.
//!
//! All transports over byte streams use these halves, so that the wire format, the limits and the
//! behaviour under cancellation are the same. The format is what Erlang calls `{packet, 4}` and
//! Netty `LengthFieldPrepender(4)`. Empty messages are valid. docs/reference/wire.md has test vectors.

mod reader;
mod writer;

mod output;

use std::num::NonZeroUsize;

pub use reader::FrameReader;
pub use writer::FrameWriter;

use crate::{Buffers, Caps, OptionSpec, Options, Result};

/// The limits of a framed stream.
///
/// Later versions may add fields, so build it from another value: `Framing { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Framing {
    /// The maximum length of a message in both directions, in bytes. The format allows at most 4
    /// GiB − 1, which holds for higher values too.
    pub max_message: usize,
    /// How many bytes are read, or gathered for writing, at a time. A busy half holds about this
    /// much, and more only for a single longer message.
    pub buffer: NonZeroUsize,
}

impl Framing {
    /// The option that sets [`buffer`](Self::buffer), for a transport's list of options.
    pub const BUFFER: OptionSpec =
        OptionSpec::new("buffer", "128KiB", "bytes read or gathered at a time, at least 1KiB");
    /// The option that sets [`max_message`](Self::max_message), for a transport's list of options.
    pub const MAX_MESSAGE: OptionSpec =
        OptionSpec::new("max_message", "10MiB", "the longest message, both ways");

    /// Returns these limits, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`](crate::Error::Option) for a value that is malformed or out of range.
    pub fn with(self, options: &Options) -> Result<Self> {
        let max_message = options.size(Self::MAX_MESSAGE.name, 1..=u32::MAX as usize)?;
        let buffer = options.size(Self::BUFFER.name, 1 << 10..=1 << 30)?;
        Ok(Self {
            max_message: max_message.unwrap_or(self.max_message),
            buffer: buffer.and_then(NonZeroUsize::new).unwrap_or(self.buffer),
        })
    }
}

/// [`Framing`] in half the space, since with many conns their halves are in no cache when a message arrives.
#[derive(Clone, Copy, Debug)]
struct FrameLimits {
    max_message: u32,
    buffer: u32,
}

impl FrameLimits {
    /// Returns the maximum length of a message that may be sent or received.
    fn max_message(self) -> usize {
        self.max_message as usize
    }

    /// Returns how many bytes are read or gathered at a time.
    fn buffer(self) -> usize {
        self.buffer as usize
    }
}

impl From<Framing> for FrameLimits {
    fn from(Framing { max_message, buffer }: Framing) -> Self {
        let clamped = |len| u32::try_from(len).unwrap_or(u32::MAX);
        Self { max_message: clamped(max_message), buffer: clamped(buffer.get()) }
    }
}

impl Default for Framing {
    fn default() -> Self {
        let buffer = const { NonZeroUsize::new(Buffers::SMALL * 4).unwrap() };
        Self { max_message: Caps::MAX_MESSAGE, buffer }
    }
}

/// The length of the header, which holds the length of the payload.
pub(crate) const HEADER_LEN: usize = 4;
