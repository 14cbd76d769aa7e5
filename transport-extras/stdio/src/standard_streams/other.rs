//! Systems where other code of the process cannot be kept from printing to standard output.

use std::io;

use crate::streams::{Input, Output};

/// The standard streams, which no other listener can have. Dropping it gives them back.
#[derive(Debug)]
pub(crate) struct StandardStreams {
    is_kept: bool,
}

impl StandardStreams {
    /// Takes the streams. Returns `None` if they are taken.
    pub(crate) fn take() -> io::Result<Option<Self>> {
        Ok(super::take().then_some(Self { is_kept: false }))
    }

    pub(crate) fn open(&self) -> io::Result<(Input, Output)> {
        Ok((Input::new(tokio::io::stdin()), Output::new(tokio::io::stdout(), None)))
    }

    /// Leaves the streams to the conn, for good.
    pub(crate) fn keep(mut self) {
        self.is_kept = true;
    }
}

impl Drop for StandardStreams {
    fn drop(&mut self) {
        if !self.is_kept {
            super::give_back();
        }
    }
}
