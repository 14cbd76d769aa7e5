//! A command-line argument that is text, or `-` for standard input.

use std::{
    convert::Infallible,
    io::{self, Read},
    str::FromStr,
};

use super::error::Error;
use crate::Result;

/// The text of an argument; `-` stands for standard input.
#[derive(Clone, Debug)]
pub(super) struct TextOrStdin(String);

impl FromStr for TextOrStdin {
    type Err = Infallible;

    fn from_str(text: &str) -> std::result::Result<Self, Infallible> {
        Ok(Self(text.into()))
    }
}

impl TextOrStdin {
    /// Returns the text as bytes, and reads standard input for `-`.
    pub(super) fn bytes(self) -> Result<Vec<u8>> {
        if self.0 != "-" {
            return Ok(self.0.into_bytes());
        }
        let mut bytes = Vec::new();
        let read = io::stdin().lock().take(MAX_STDIN_BYTES as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|source| crate::Error::Input { source })?;
        if bytes.len() <= MAX_STDIN_BYTES {
            Ok(bytes)
        } else {
            Err(Error::LongInput { max: MAX_STDIN_BYTES }.into())
        }
    }
}

/// The limit of standard input, which is the highest value of `endpoint.max_message`.
const MAX_STDIN_BYTES: usize = 1 << 30;
