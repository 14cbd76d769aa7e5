//! Socket activation: an admin socket that a service manager has opened.

use std::{
    fs, io,
    os::unix::{fs::PermissionsExt, net},
    path::{Path, PathBuf},
};

use rumormill_transport_api::sync::Mutex;
use tokio::net::UnixListener;

use super::error::Error;

/// Hands over a listening socket that a service manager has opened (socket activation), and returns
/// its path. The next node in this process whose `admin.socket` is that path serves its admin API
/// there. It creates no socket of its own, and does not remove the file.
///
/// # Errors
/// [`Error`] if the socket has no file, or other users can open it. The socket is closed then.
pub fn inherit(listener: net::UnixListener) -> Result<PathBuf, Error> {
    let failure = |source| Error::io("looking at an inherited socket", source);
    let addr = listener.local_addr().map_err(failure)?;
    let no_file =
        || failure(io::Error::other("it has no file, by which its user alone could open it"));
    let path = addr.as_pathname().ok_or_else(no_file)?.to_owned();
    let mode = fs::metadata(&path).map_err(failure)?.permissions().mode() & 0o7777;
    if mode & 0o077 != 0 {
        let problem = format!("is open to others (mode {mode:04o}); write SocketMode=0600");
        return Err(Error::Path { path: path.into(), problem: problem.into() });
    }
    listener.set_nonblocking(true).map_err(failure)?;
    *INHERITED.lock() = Some((path.clone(), listener));
    Ok(path)
}

/// Takes the socket that was handed over, if it has this path. Must be called inside a tokio
/// runtime.
pub(super) fn take(path: &Path) -> Result<Option<UnixListener>, Error> {
    let mut inherited = INHERITED.lock();
    match inherited.take_if(|(socket, _)| socket == path) {
        Some((_, listener)) => {
            let failure = |source| Error::io("taking an inherited socket over", source);
            UnixListener::from_std(listener).map(Some).map_err(failure)
        }
        None => Ok(None),
    }
}

/// The socket that was handed over and not taken yet. There is one for the process, as there is one
/// environment that names it.
static INHERITED: Mutex<Option<(PathBuf, net::UnixListener)>> = Mutex::new(None);
