//! Settings of pipe conns and listeners.

use rumormill_transport_api::{Caps, Framing, OptionSpec, Options, Result};

/// Settings of a [`Pipe`](crate::Pipe) transport, or of one listener or dial.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// The maximum length of a message, and how many bytes are read or gathered at a time.
    pub framing: Framing,
}

impl Settings {
    pub(crate) const OPTIONS: &[OptionSpec] = &[Framing::BUFFER, Framing::MAX_MESSAGE];

    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for an unknown key, or a value that is malformed or out
    /// of range.
    pub fn with(self, options: &Options) -> Result<Self> {
        options.check(Self::OPTIONS)?;
        Ok(Self { framing: self.framing.with(options)? })
    }

    pub(crate) fn caps(&self) -> Caps {
        CAPS.with_max_message(self.framing.max_message)
    }
}

/// A stream that cannot leave the machine.
pub(crate) const CAPS: Caps = Caps { local_only: true, ..Caps::STREAM };
