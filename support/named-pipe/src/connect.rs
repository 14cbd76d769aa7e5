//! Connects to a pipe.

use std::{io, time::Duration};

use tokio::net::windows::named_pipe::{ClientOptions, PipeMode};

use crate::{PipeName, PipeStream};

/// Connects to the pipe `name`. As long as its listener is busy, this waits, so callers set a deadline.
///
/// The listener can learn who this user is, and cannot act as this user.
///
/// # Errors
/// [`NotFound`](io::ErrorKind::NotFound) if no process listens there,
/// [`PermissionDenied`](io::ErrorKind::PermissionDenied) if one of another user does, or another error of the system.
///
/// # Cancel safety
/// Dropping the future closes what it opened.
#[expect(clippy::disallowed_methods, reason = "Windows reports no event when an instance is free")]
pub async fn connect(name: &PipeName) -> io::Result<PipeStream> {
    let mut delay = MIN_DELAY;
    loop {
        match ClientOptions::new().pipe_mode(PipeMode::Message).open(name.path()) {
            Ok(client) => return Ok(PipeStream::new(client.into())),
            Err(error) if error.raw_os_error() == Some(ERROR_PIPE_BUSY) => {
                tokio::time::sleep(delay).await;
                delay = MAX_DELAY.min(delay * 2);
            }
            Err(error) => return Err(error),
        }
    }
}

/// All instances have clients.
pub(crate) const ERROR_PIPE_BUSY: i32 = 231;
const MIN_DELAY: Duration = Duration::from_millis(1);
const MAX_DELAY: Duration = Duration::from_millis(50);
