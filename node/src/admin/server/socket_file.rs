//! Creates the Unix socket of the admin API.

use std::{
    fs::DirBuilder,
    io,
    os::unix::{fs::DirBuilderExt, net},
    path::{self, Path},
};

use rumormill_socket_file::Error as FileError;
pub(crate) use rumormill_socket_file::SocketFile as SocketPath;
pub(crate) use tokio::net::UnixListener as SocketListener;

use super::{error::Error, socket_activation};

/// Listens at `path`, with a socket that only this user can open, or with the one that
/// [`inherit`](super::inherit) has handed over, which has no [`SocketPath`].
pub(crate) fn listen(path: &Path) -> Result<(Option<SocketPath>, SocketListener), Error> {
    match socket_activation::take(path)? {
        Some(inherited) => Ok((None, inherited)),
        None => create(path).map(|(socket, listener)| (Some(socket), listener)),
    }
}

/// Keeps a socket that was handed over for the next server.
pub(crate) fn keep_inherited(listener: SocketListener) {
    if let Ok(listener) = listener.into_std() {
        // It was accepted before. If its mode has changed since, it is closed.
        socket_activation::inherit(listener).map(drop).unwrap_or_default();
    }
}

/// Creates the socket, and its directory if that is missing, for this user alone.
fn create(path: &Path) -> Result<(SocketPath, SocketListener), Error> {
    let failure = |source| Error::io(format!("listening at {}", path.display()), source);
    let absolute = path::absolute(path).map_err(failure)?;
    // Checked first, so that a path that is too long leaves no directory behind.
    net::SocketAddr::from_pathname(&absolute).map_err(failure)?;
    make_directory(&absolute)?;
    let refused = |error| match error {
        FileError::InUse => Error::InUse { path: path.into() },
        FileError::Io { doing, source } => Error::Io { doing, source },
        FileError::Path { problem } => Error::Path { path: path.into(), problem },
    };
    let (file, listener) = SocketPath::create(&absolute, OWNER, BACKLOG).map_err(refused)?;
    Ok((file, SocketListener::from_std(listener).map_err(failure)?))
}

fn make_directory(socket: &Path) -> Result<(), Error> {
    let Some(directory) = socket.parent() else { return Ok(()) };
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            Err(Error::io(format!("making the directory {}", directory.display()), error))
        }
        _ => Ok(()),
    }
}

const OWNER: u32 = 0o600;
/// Conns that the kernel queues. Beyond them, clients have to try again.
const BACKLOG: i32 = 1024;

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
        let (file, listener) = create(&path).unwrap();
        assert_eq!((mode(&path), mode(path.parent().unwrap())), (0o600, 0o700));
        assert!(matches!(create(&path), Err(Error::InUse { .. })));
        drop((file, listener));
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_path_that_is_too_long_makes_no_directory() {
        let directory = directory();
        let refused = create(&directory.path().join("new").join("x".repeat(200)));
        assert!(matches!(&refused, Err(Error::Io { .. })), "{refused:?}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_directory_that_others_can_write_is_refused() {
        let directory = directory();
        fs::set_permissions(directory.path(), Permissions::from_mode(0o777)).unwrap();
        let refused = create(&directory.path().join("admin.sock"));
        assert!(refused.is_err_and(|error| error.to_string().contains("chmod go-w")));
        fs::set_permissions(directory.path(), Permissions::from_mode(0o1777)).unwrap();
        assert!(create(&directory.path().join("admin.sock")).is_ok());
    }
}
