//! The Unix socket of the admin API: its default path, its conns, and how clients connect to it.

use std::{
    env, fs, io,
    os::unix::fs::MetadataExt,
    path::{self, Path, PathBuf},
    time::Duration,
};

use rustix::process::{getegid, geteuid, getgroups};
use tokio::{
    net::{UnixListener, UnixStream},
    time::{Instant, sleep_until},
};

use super::conns::{AdminListener, Ingress};

impl AdminListener for UnixListener {
    type Stream = UnixStream;
    const INGRESS: Ingress = Ingress::Socket;

    async fn accept(&mut self) -> io::Result<UnixStream> {
        Ok(Self::accept(self).await?.0)
    }
}

/// Returns the default path of a socket with this name.
pub(super) fn default_path(name: &str) -> PathBuf {
    let directory =
        env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|path| path.is_absolute());
    let directory = match directory {
        Some(directory) => directory.join("rumormill"),
        None => PathBuf::from(format!("/tmp/rumormill-{}", geteuid().as_raw())),
    };
    directory.join(format!("{name}.sock"))
}

/// Connects to the socket at `path`. Returns the id of the user behind it, too, if that one could send any
/// response.
pub(super) async fn connect(path: &Path) -> io::Result<(UnixStream, Option<u32>)> {
    let stream = loop {
        match UnixStream::connect(path).await {
            // The socket's backlog is full. The caller's timeout bounds the attempts.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                sleep_until(Instant::now() + CONNECT_BACKOFF).await;
            }
            connected => break connected?,
        }
    };
    let uid = stream.peer_cred()?.uid();
    let own_uid = geteuid().as_raw();
    let is_trusted = uid == own_uid
        || uid == ROOT
        || ((own_uid == ROOT || is_for_own_group(path)) && !is_in_shared_directory(path));
    Ok((stream, (!is_trusted).then_some(uid)))
}

/// Whether the socket was made for a group of this process, as one for services is.
fn is_for_own_group(socket: &Path) -> bool {
    let directory = path::absolute(socket).ok().and_then(|path| path.parent()?.metadata().ok());
    let is_guarded = directory.is_some_and(|found| found.mode() & WRITABLE_BY_ALL == 0);
    let mut groups = getgroups().unwrap_or_default().into_iter().chain([getegid()]);
    is_guarded && socket.metadata().is_ok_and(|file| groups.any(|it| it.as_raw() == file.gid()))
}

/// Whether any user can create the directory of the socket, as below `/tmp`. An attacker could do
/// so, and wait there for clients.
fn is_in_shared_directory(socket: &Path) -> bool {
    let above = path::absolute(socket).ok();
    let above = above.as_deref().and_then(|path| path.parent()?.parent());
    let mode = above.and_then(|above| fs::metadata(above).ok()).map(|found| found.mode());
    mode.is_none_or(|mode| mode & WRITABLE_BY_ALL != 0)
}

/// How long to wait before the next attempt while the backlog of a socket is full.
const CONNECT_BACKOFF: Duration = Duration::from_millis(10);
const ROOT: u32 = 0;
const WRITABLE_BY_ALL: u32 = 0o002;
