//! The named pipe of the admin API: its default path, its conns, and how clients connect to it.

use std::{
    env, io,
    path::{Path, PathBuf},
};

use rumormill_identity::windows_access::other_owner;
use rumormill_named_pipe::{PipeListener, PipeName, PipeStream};

use super::conns::{AdminListener, Ingress};

impl AdminListener for PipeListener {
    type Stream = PipeStream;
    const INGRESS: Ingress = Ingress::Socket;
    const HAS_HALF_CLOSE: bool = false;

    async fn accept(&mut self) -> io::Result<PipeStream> {
        Self::accept(self).await
    }
}

/// Returns the default path of a pipe with this name. All users share the names of pipes.
pub(super) fn default_path(name: &str) -> PathBuf {
    let user = env::var("USERNAME").unwrap_or_default();
    PathBuf::from(format!(r"\\.\pipe\rumormill-{user}-{name}"))
}

/// Connects to the pipe at `path`. Returns its owner, too, if that is another user, who could send any response.
pub(super) async fn connect(path: &Path) -> io::Result<(PipeStream, Option<String>)> {
    let name: PipeName = path.to_string_lossy().parse().map_err(io::Error::other)?;
    let stream = rumormill_named_pipe::connect(&name).await?;
    let stranger = other_owner(&stream)?;
    Ok((stream, stranger))
}
