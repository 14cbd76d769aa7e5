//! The Unix socket of the admin API: one that the server creates, or one that a service manager has opened.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::{
        fs::{DirBuilderExt, PermissionsExt},
        net,
    },
    path::{self, Path, PathBuf},
};

use rumormill_primitives::sync::Mutex;
use rumormill_socket_file::Error as FileError;
pub(crate) use rumormill_socket_file::SocketFile as SocketPath;
pub(crate) use tokio::net::UnixListener as SocketListener;

use super::Error;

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

/// Listens at `path`, with a socket that only this user can open, or with the one that
/// [`inherit`] has handed over, which has no [`SocketPath`].
pub(crate) fn listen(path: &Path) -> Result<(Option<SocketPath>, SocketListener), Error> {
    match take_inherited(path)? {
        Some(inherited) => Ok((None, inherited)),
        None => create(path, OWNER).map(|(socket, listener)| (Some(socket), listener)),
    }
}

/// Listens at `path`, with a socket that the group of this process can open, too.
pub(crate) fn listen_for_group(path: &Path) -> Result<(SocketPath, SocketListener), Error> {
    create(path, OWNER_AND_GROUP)
}

/// Keeps a socket that was handed over for the next server.
pub(crate) fn keep_inherited(listener: SocketListener) {
    if let Ok(listener) = listener.into_std() {
        // It was accepted before. If its mode has changed since, it is closed.
        inherit(listener).map(drop).unwrap_or_default();
    }
}

/// Creates the socket, and its directory if that is missing, for the users of `mode`.
fn create(path: &Path, mode: u32) -> Result<(SocketPath, SocketListener), Error> {
    let failure = |source| Error::io(format!("listening at {}", path.display()), source);
    let absolute = path::absolute(path).map_err(failure)?;
    // Checked first, so that a path that is too long leaves no directory behind.
    net::SocketAddr::from_pathname(&absolute).map_err(failure)?;
    make_directory(&absolute, if mode == OWNER { 0o700 } else { 0o750 })?;
    let refused = |error| match error {
        FileError::InUse => Error::InUse { path: path.into() },
        FileError::Io { doing, source } => Error::Io { doing, source },
        FileError::Path { problem } => Error::Path { path: path.into(), problem },
    };
    let (file, listener) = SocketPath::create(&absolute, mode, super::BACKLOG).map_err(refused)?;
    Ok((file, SocketListener::from_std(listener).map_err(failure)?))
}

fn make_directory(socket: &Path, mode: u32) -> Result<(), Error> {
    let Some(directory) = socket.parent() else { return Ok(()) };
    match DirBuilder::new().mode(mode).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            Err(Error::io(format!("making the directory {}", directory.display()), error))
        }
        _ => Ok(()),
    }
}

const OWNER: u32 = 0o600;
const OWNER_AND_GROUP: u32 = 0o660;

/// Takes the socket that was handed over, if it has this path. Must be called inside a tokio
/// runtime.
fn take_inherited(path: &Path) -> Result<Option<SocketListener>, Error> {
    let mut inherited = INHERITED.lock();
    match inherited.take_if(|(socket, _)| socket == path) {
        Some((_, listener)) => {
            let failure = |source| Error::io("taking an inherited socket over", source);
            SocketListener::from_std(listener).map(Some).map_err(failure)
        }
        None => Ok(None),
    }
}

/// The socket that was handed over and not taken yet. There is one for the process, as there is one
/// environment that names it.
static INHERITED: Mutex<Option<(PathBuf, net::UnixListener)>> = Mutex::new(None);

#[cfg(test)]
mod tests {
    use std::{
        fs::{self, Permissions},
        os::unix::fs::{MetadataExt, PermissionsExt},
    };

    use super::*;

    fn directory() -> tempfile::TempDir {
        tempfile::tempdir().unwrap()
    }

    fn mode(path: &Path) -> u32 {
        fs::symlink_metadata(path).unwrap().mode() & 0o7777
    }

    #[tokio::test]
    async fn socket_file_is_private_and_removed_with_its_listener() {
        let directory = directory();
        let path = directory.path().join("new/admin.sock");
        let (file, listener) = create(&path, OWNER).unwrap();
        assert_eq!((mode(&path), mode(path.parent().unwrap())), (0o600, 0o700));
        assert!(matches!(create(&path, OWNER), Err(Error::InUse { .. })));
        drop((file, listener));
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_path_that_is_too_long_makes_no_directory() {
        let directory = directory();
        let refused = create(&directory.path().join("new").join("x".repeat(200)), OWNER);
        assert!(matches!(&refused, Err(Error::Io { .. })), "{refused:?}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_directory_that_others_can_write_is_refused() {
        let directory = directory();
        fs::set_permissions(directory.path(), Permissions::from_mode(0o777)).unwrap();
        let refused = create(&directory.path().join("admin.sock"), OWNER);
        assert!(refused.is_err_and(|error| error.to_string().contains("chmod go-w")));
        fs::set_permissions(directory.path(), Permissions::from_mode(0o1777)).unwrap();
        assert!(create(&directory.path().join("admin.sock"), OWNER).is_ok());
    }
}
