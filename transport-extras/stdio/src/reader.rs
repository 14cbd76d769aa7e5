//! The reader, which also says why a program has ended.

use std::{io, process::ExitStatus, str, time::Duration};

use rumormill_transport_api::{
    Error, FrameReader, Reader, ReceivedBatch, Result, bytes::Bytes, excerpt,
};
use tokio::time::timeout;

use crate::{process::ExitReceiver, streams::Input};

/// The half of a conn that receives.
#[derive(Debug)]
pub struct StdioReader {
    frames: FrameReader<Input>,
    /// The status of the program, if this process has started it.
    exit: Option<ExitReceiver>,
    /// The error that is to be returned once its reason is known.
    error: Option<Error>,
    is_finished: bool,
}

impl StdioReader {
    pub(crate) fn new(frames: FrameReader<Input>, exit: Option<ExitReceiver>) -> Self {
        Self { frames, exit, error: None, is_finished: false }
    }

    /// Returns `error`, or a better one if its reason is known.
    async fn end(&mut self, error: Error) -> Error {
        // Cancel-safe: a dropped future leaves the error here for the next call.
        let error = self.error.insert(error);
        if let Error::TooLarge { .. } = error
            && let Some(text) = text(self.frames.refused())
        {
            let what = format!(
                "it wrote text instead of messages: '{}'; what is for people belongs to standard error",
                excerpt(text)
            );
            *error = Error::Protocol { what: what.into() };
        }
        if matches!(error, Error::Closed | Error::Cut { .. })
            && let Some(exit) = &mut self.exit
            && let Some(status) = failure(exit).await
        {
            let source = io::Error::other(format!("the program has failed ({status})"));
            *error = Error::Cut { source: Some(source) };
        }
        self.is_finished = true;
        self.error.take().unwrap_or(Error::Closed)
    }
}

impl Reader for StdioReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        if self.is_finished {
            return Err(Error::Closed);
        }
        let received = match self.error.take() {
            Some(error) => Err(error),
            None => self.frames.recv(into).await,
        };
        match received {
            Ok(()) => Ok(()),
            Err(error) => Err(self.end(error).await),
        }
    }

    async fn recv_batch(&mut self, into: &mut ReceivedBatch) -> Result<()> {
        if self.is_finished {
            return Err(Error::Closed);
        }
        let received = match self.error.take() {
            Some(error) => Err(error),
            None => self.frames.recv_batch(into).await,
        };
        match received {
            Ok(()) => Ok(()),
            Err(error) => Err(self.end(error).await),
        }
    }
}

/// Returns the status with which the program has failed, if it has.
async fn failure(exit: &mut ExitReceiver) -> Option<ExitStatus> {
    let status = timeout(EXIT_TIMEOUT, exit.recv()).await;
    status.ok()?.filter(|status| !status.success())
}

/// Returns the text with which `bytes` begin, if they are no header of a message but text.
fn text(bytes: &[u8]) -> Option<&str> {
    let text = match str::from_utf8(bytes) {
        Ok(text) => text,
        // The last character may be incomplete.
        Err(error) if error.error_len().is_none() => {
            str::from_utf8(&bytes[..error.valid_up_to()]).ok()?
        }
        Err(_) => return None,
    };
    let is_text = |c: char| !c.is_control() || "\t\r\n\x1b".contains(c);
    (!text.is_empty() && text.chars().all(is_text)).then_some(text)
}

/// How long the end of a program may take after the end of its output. One that only closes its output
/// delays the error for this time.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_told_from_headers() {
        for bytes in ["Hello\n".as_bytes(), "größe".as_bytes(), b"\x1b[1mbold", b"gr\xc3"] {
            assert!(text(bytes).is_some(), "{bytes:?}");
        }
        for bytes in [&b""[..], &[0xff; 4], &[0x7f, 0, 0, 0], b"Hell\0"] {
            assert_eq!(text(bytes), None, "{bytes:?}");
        }
    }
}
