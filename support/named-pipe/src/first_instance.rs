//! The first instance of a pipe. It has the permissions of all others, and holds the name.

use std::io;

use interprocess::os::windows::{
    named_pipe::{PipeListener, PipeListenerOptions, PipeMode, pipe_mode::Bytes},
    security_descriptor::SecurityDescriptor,
};
use tokio::net::windows::named_pipe::ClientOptions;
use widestring::{U16CStr, u16cstr};

use crate::{Error, PipeName, Result};

/// The first instance, which serves no client.
///
/// Windows takes the permissions of a pipe from its first instance. tokio can create instances only with those that the
/// pipe has or with the default, which lets every user read. So another crate creates this one.
#[derive(Debug)]
pub(crate) struct FirstInstance {
    _instance: PipeListener<Bytes, Bytes>,
}

impl FirstInstance {
    pub(crate) fn create(name: &PipeName) -> Result<Self> {
        let io_error = |source| Error::Io { doing: format!("listening at {name}").into(), source };
        let permissions = SecurityDescriptor::deserialize(OWNER_ONLY).map_err(io_error)?;
        let instance = PipeListenerOptions::new()
            .path(name.path())
            .mode(PipeMode::Messages)
            .nonblocking(true)
            .input_buffer_size_hint(BUFFER_SIZE)
            .output_buffer_size_hint(BUFFER_SIZE)
            .security_descriptor(Some(permissions))
            .create_duplex::<Bytes>()
            .map_err(|error| match error.kind() {
                // Windows has no other error for a first instance that is not the first.
                io::ErrorKind::PermissionDenied => Error::InUse,
                _ => io_error(error),
            })?;
        occupy(&instance, name).map_err(io_error)?;
        Ok(Self { _instance: instance })
    }
}

/// Connects to the instance and leaves again. It then accepts no other client, and these wait for the next instance.
fn occupy(instance: &PipeListener<Bytes, Bytes>, name: &PipeName) -> io::Result<()> {
    for _ in 0..ATTEMPTS {
        match ClientOptions::new().open(name.path()) {
            Ok(_) => return Ok(()),
            // A client was quicker. It is cut off, and there is another instance.
            Err(error) if error.raw_os_error() == Some(crate::connect::ERROR_PIPE_BUSY) => {
                drop(instance.accept());
            }
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::ResourceBusy.into())
}

/// All rights for the owner (S-1-3-4), none for others, and none that are inherited.
const OWNER_ONLY: &U16CStr = u16cstr!("D:P(A;;GA;;;S-1-3-4)");
/// The bytes that the system takes ahead of a reader, in each direction.
pub(crate) const BUFFER_SIZE: u32 = 64 << 10;
/// How many clients can connect before the listener is ready.
const ATTEMPTS: usize = 100;
