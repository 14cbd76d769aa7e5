//! Creates the named pipe of the admin API, which is its socket on Windows.

use std::path::{Path, PathBuf};

pub(crate) use rumormill_named_pipe::PipeListener as SocketListener;
use rumormill_named_pipe::{Error as PipeError, PipeName};

use super::Error;

/// The path of a pipe, which exists as long as its listener.
#[derive(Debug)]
pub(crate) struct SocketPath(PathBuf);

impl SocketPath {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

/// No pipe is handed over to a process.
pub(crate) fn keep_inherited(_: SocketListener) {}

/// Fails, since a pipe has no group.
pub(crate) fn listen_for_group(path: &Path) -> Result<(SocketPath, SocketListener), Error> {
    let problem = "is a socket for services, which Windows lacks; use admin.service_token".into();
    Err(Error::Path { path: path.into(), problem })
}

/// Listens at `path`, with a pipe that only this user can open.
pub(crate) fn listen(path: &Path) -> Result<(Option<SocketPath>, SocketListener), Error> {
    let refused = |error| match error {
        PipeError::InUse => Error::InUse { path: path.into() },
        PipeError::Io { doing, source } => Error::Io { doing, source },
        PipeError::Name { problem } => Error::Path { path: path.into(), problem },
    };
    let name: PipeName = path.to_string_lossy().parse().map_err(refused)?;
    let listener = SocketListener::bind(&name).map_err(refused)?;
    Ok((Some(SocketPath(name.path().into())), listener))
}
