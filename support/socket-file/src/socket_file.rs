//! Creates and removes the file of a listening socket.
//!
//! The permissions are set on the socket before it is bound, and again on the file before it
//! listens, so they are never wider than configured. A stale file is unlinked and its path bound
//! again, instead of binding elsewhere and renaming: so `ss` shows the right path.

use std::{
    fs::{self, FileType, Permissions},
    io,
    os::unix::{
        fs::{FileTypeExt, MetadataExt, PermissionsExt},
        net::UnixListener,
    },
    path::{self, Path, PathBuf},
};

use rustix::{
    fs::{Mode, OFlags, fchmod, fstat, mkdir, open},
    io::Errno,
    process::geteuid,
};
use socket2::{Domain, SockAddr, Socket, Type};

use crate::{
    error::{Error, Result},
    file_id::FileId,
    lock::Lock,
};

/// The file of a listening socket. Dropping it removes the file, unless another one has replaced
/// it.
///
/// Drop it before the socket: until that is closed, no other file can have the same id.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    id: FileId,
    /// Released last, after the file was removed.
    _lock: Lock,
}

impl SocketFile {
    /// Creates a non-blocking socket that listens at `path`.
    ///
    /// `mode` has the nine permission bits. Users who can write to the file may connect. The owner
    /// must be among them, otherwise no later listener could find out whether the socket is stale.
    /// The kernel queues up to `backlog` connections; beyond it, clients get an error and can try
    /// again.
    ///
    /// # Errors
    /// [`Error`].
    pub fn create(path: &Path, mode: u32, backlog: i32) -> Result<(Self, UnixListener)> {
        let path = path::absolute(path).map_err(|source| listen_error(path, source))?;
        let listen_error = |source| listen_error(&path, source);
        // First, so that nothing is created if the path is too long.
        let addr = SockAddr::unix(&path).map_err(listen_error)?;
        check_directory(&path)?;
        let lock = Lock::take(&path)?;
        ensure_path_is_free(&path, &addr, &lock, IS_REFUSAL_PROOF)?;
        let socket = bind(&addr, mode).map_err(listen_error)?;
        let id = FileId::at(&path).map_err(listen_error)?;
        let file = Self { path: path.clone(), id, _lock: lock };
        file.start_listening(&socket, mode, backlog).map_err(listen_error)?;
        Ok((file, socket.into()))
    }

    /// Like [`create`](Self::create), but first creates the directory of the socket if only that is
    /// missing. It gets the mode 0755, so that `mode` alone decides who may connect, and is never
    /// removed.
    ///
    /// # Errors
    /// [`Error`].
    pub fn create_with_directory(
        path: &Path,
        mode: u32,
        backlog: i32,
    ) -> Result<(Self, UnixListener)> {
        if let Some(directory) = path.parent()
            && SockAddr::unix(path).is_ok()
            // If this fails, `create` says what is wrong with the directory.
            && mkdir(directory, DIRECTORY_MODE).is_ok()
        {
            undo_umask(directory).map_err(|source| listen_error(path, source))?;
        }
        Self::create(path, mode, backlog)
    }

    /// The absolute path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Sets the final permissions, and starts to accept connections.
    fn start_listening(&self, socket: &Socket, mode: u32, backlog: i32) -> io::Result<()> {
        fs::set_permissions(&self.path, Permissions::from_mode(mode))?;
        socket.listen(backlog)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        self.id.remove(&self.path);
    }
}

/// Gives a new directory the permissions that the umask has taken from it.
fn undo_umask(directory: &Path) -> io::Result<()> {
    // In a shared volume, another user may have replaced it with a symlink.
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let directory = open(directory, flags, Mode::empty())?;
    let mode = Mode::from_raw_mode(fstat(&directory)?.st_mode);
    // A needless change could clear the inherited setgid bit, which gives the socket its group.
    if !mode.contains(DIRECTORY_MODE) {
        fchmod(&directory, mode | DIRECTORY_MODE)?;
    }
    Ok(())
}

/// Creates a socket that is bound and does not listen yet, so that all connections are refused.
fn bind(addr: &SockAddr, mode: u32) -> io::Result<Socket> {
    let socket = socket()?;
    // The file gets the permissions of the socket, less the umask. Without this, it would have them
    // all.
    let restricted = fchmod(&socket, Mode::from_raw_mode(mode as _));
    // Other systems may refuse this. There, only the refusal of connections protects the socket.
    if cfg!(target_os = "linux") {
        restricted?;
    }
    socket.bind(addr)?;
    Ok(socket)
}

/// Creates a non-blocking stream socket that is neither bound nor connected.
///
/// # Errors
/// The error of the system.
pub fn socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Removes a stale socket from `path`, and returns an error for anything else there.
///
/// `is_refusal_proof` says whether the system refuses connections only where no process listens.
fn ensure_path_is_free(
    path: &Path,
    addr: &SockAddr,
    lock: &Lock,
    is_refusal_proof: bool,
) -> Result<()> {
    let found = match fs::symlink_metadata(path) {
        Ok(found) => found,
        Err(source) if source.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(listen_error(path, source)),
    };
    if !found.file_type().is_socket() {
        return Err(Error::path(format!(
            "is the path of {}, which was left as it is; remove that, or choose another path",
            describe(found.file_type())
        )));
    }
    match is_live(addr) {
        Ok(true) => Err(Error::InUse),
        Ok(false) if is_refusal_proof || lock.is_older_than(&found) => remove_stale(path),
        Ok(false) => Err(Error::path(
            "is the path of a socket of another program, which refuses connections because no \
             process listens there, or because it is busy; if none does, remove the file",
        )),
        Err(source) => Err(Error::io(format!("asking who listens at {}", path.display()), source)),
    }
}

fn describe(kind: FileType) -> &'static str {
    match kind {
        _ if kind.is_dir() => "a directory",
        _ if kind.is_symlink() => "a symlink",
        _ if kind.is_file() => "a file",
        _ => "a device or pipe",
    }
}

/// Whether a process certainly listens at `addr`. The kernel refuses connections if there is none.
/// On Linux a full backlog shows that there is one, and on all systems a socket of another type.
fn is_live(addr: &SockAddr) -> io::Result<bool> {
    match socket()?.connect(addr) {
        Ok(()) => Ok(true),
        Err(error) => match error.kind() {
            io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => Ok(false),
            io::ErrorKind::WouldBlock => Ok(true),
            _ if is_wrong_socket_type(&error) => Ok(true),
            _ => Err(error),
        },
    }
}

/// Whether a connection failed because the socket there is not a stream.
pub fn is_wrong_socket_type(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::PROTOTYPE)
}

fn remove_stale(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(Error::io(format!("removing the stale socket {}", path.display()), source))
        }
        _ => Ok(()),
    }
}

fn listen_error(path: &Path, source: io::Error) -> Error {
    match source.kind() {
        io::ErrorKind::AddrInUse => Error::InUse,
        _ => Error::io(format!("listening at {}", path.display()), source),
    }
}

/// Returns an error if another user could replace a socket in the directory of `path`, and so be
/// taken for the listener.
fn check_directory(path: &Path) -> Result<()> {
    let directory = path.parent().unwrap_or_else(|| Path::new("/"));
    let shown = directory.display();
    let metadata = fs::metadata(directory).map_err(|source| directory_error(directory, source))?;
    if !metadata.is_dir() {
        return Err(Error::path(format!("lies in {shown}, which is no directory")));
    }
    match replaceable_by(metadata.uid(), metadata.mode(), geteuid().as_raw()) {
        None => Ok(()),
        Some(ReplaceableBy::Owner) => Err(Error::path(format!(
            "lies in {shown}, whose owner (user {}) could replace the socket; choose a directory \
             that this user or root owns",
            metadata.uid()
        ))),
        Some(ReplaceableBy::Writers) => Err(Error::path(format!(
            "lies in {shown}, where others can write (mode {:04o}) and could replace the socket; \
             take that from them (chmod go-w {shown}), or let them replace only what is theirs \
             (chmod +t {shown}), or choose a path in a new directory below it",
            metadata.mode() & 0o7777
        ))),
    }
}

fn directory_error(directory: &Path, source: io::Error) -> Error {
    let shown = directory.display();
    match source.kind() {
        io::ErrorKind::NotFound => Error::path(format!(
            "lies in {shown}, which does not exist; create it (mkdir -p -m 700 {shown})"
        )),
        io::ErrorKind::NotADirectory => {
            Error::path(format!("lies in {shown}, which is no directory"))
        }
        _ => Error::io(format!("looking at {shown}"), source),
    }
}

/// The other users who could replace a socket.
#[derive(Debug, PartialEq, Eq)]
enum ReplaceableBy {
    /// The owner of the directory, who can replace any file in it, even if the sticky bit is set.
    Owner,
    /// Users who can write to the directory, unless the sticky bit is set.
    Writers,
}

fn replaceable_by(owner: u32, mode: u32, own_uid: u32) -> Option<ReplaceableBy> {
    if owner != ROOT && owner != own_uid {
        return Some(ReplaceableBy::Owner);
    }
    (mode & WRITABLE_BY_OTHERS != 0 && mode & STICKY == 0).then_some(ReplaceableBy::Writers)
}

/// Whether the system refuses connections only where no process listens. macOS and BSD also refuse
/// them if the backlog of a listener is full.
const IS_REFUSAL_PROOF: bool = cfg!(any(target_os = "android", target_os = "linux"));
const DIRECTORY_MODE: Mode = Mode::from_raw_mode(0o755);
const ROOT: u32 = 0;
const STICKY: u32 = 0o1000;
const WRITABLE_BY_OTHERS: u32 = 0o022;

#[cfg(test)]
mod tests {
    use std::{fs::File, os::unix::fs::MetadataExt, time::Duration};

    use super::*;

    #[test]
    fn a_bound_socket_has_its_mode_and_refuses_connections_until_it_listens() {
        let directory = tempfile::tempdir().unwrap();
        for wanted in [0o200, 0o600, 0o640] {
            let path = directory.path().join(format!("{wanted:o}"));
            let addr = SockAddr::unix(&path).unwrap();
            let bound = bind(&addr, wanted).unwrap();
            if cfg!(target_os = "linux") {
                let mode = fs::symlink_metadata(&path).unwrap().mode() & 0o777;
                assert_eq!(mode & !wanted, 0, "mode {mode:o} where {wanted:o} was asked for");
            }
            let refused = socket().unwrap().connect(&addr).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
            drop(bound);
        }
    }
    /// As on macOS, where a busy listener refuses connections, too. The lock file of a killed
    /// listener is older than its socket.
    #[test]
    fn a_refusal_alone_removes_no_socket_of_another_program() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.sock");
        let addr = SockAddr::unix(&path).unwrap();
        drop(UnixListener::bind(&path).unwrap());
        let lock = Lock::take(&path).unwrap();
        let bound = fs::symlink_metadata(&path).unwrap().modified().unwrap();
        let set_age = |created| {
            let lock_file = File::open(directory.path().join("app.sock.lock")).unwrap();
            lock_file.set_modified(created).unwrap();
        };
        set_age(bound + Duration::from_secs(1));
        let error = ensure_path_is_free(&path, &addr, &lock, false).unwrap_err().to_string();
        assert!(error.contains("a socket of another program") && path.exists(), "{error}");
        set_age(bound - Duration::from_secs(1));
        ensure_path_is_free(&path, &addr, &lock, false).unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn only_root_and_this_user_may_replace_a_socket() {
        for (owner, mode, expected) in [
            (1000, 0o40700, None),
            (1000, 0o40755, None),
            (0, 0o40755, None),
            (0, 0o41777, None),
            (1000, 0o41770, None),
            (1000, 0o40777, Some(ReplaceableBy::Writers)),
            (1000, 0o40775, Some(ReplaceableBy::Writers)),
            (1000, 0o40702, Some(ReplaceableBy::Writers)),
            (0, 0o42775, Some(ReplaceableBy::Writers)),
            (1001, 0o40755, Some(ReplaceableBy::Owner)),
            (1001, 0o41777, Some(ReplaceableBy::Owner)),
        ] {
            assert_eq!(replaceable_by(owner, mode, 1000), expected, "user {owner}, mode {mode:o}");
        }
    }
}
