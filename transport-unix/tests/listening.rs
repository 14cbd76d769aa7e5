//! Tests of the socket file, and of other files at its path.

use std::{
    fs::{self, Permissions},
    io,
    os::unix::{
        fs::{MetadataExt, PermissionsExt, chown, symlink},
        net::{self, UnixDatagram, UnixStream},
    },
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use rumormill_transport_api::{Addr, Error, Listener, Target, Transport};
use rumormill_transport_unix::{Unix, UnixListener};
use socket2::{Domain, SockAddr, Socket, Type};
use tempfile::TempDir;
use tokio::task::JoinSet;

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory, mode 0700")
}

fn addr(path: &Path) -> Addr {
    Addr::new("unix", path.to_str().expect("UTF-8")).expect("an address")
}

async fn listen(path: &Path) -> Result<UnixListener, Error> {
    Unix::default().listen(&addr(path)).await
}

/// Returns the error of listening at `path`, and checks that the directory is unchanged.
async fn listen_error(path: &Path) -> String {
    let directory = path.parent().expect("a directory");
    let before = entries(directory);
    let error = listen(path).await.expect_err("a refusal");
    assert!(matches!(error, Error::Address { .. }) && !error.is_retryable(), "{error:?}");
    assert_eq!(entries(directory), before);
    error.to_string()
}

/// Returns the entries of a directory: paths, inodes, modes and sizes.
fn entries(directory: &Path) -> Vec<(PathBuf, u64, u32, u64)> {
    let Ok(listing) = fs::read_dir(directory) else { return Vec::new() };
    let mut entries: Vec<_> = listing
        .map(|entry| entry.expect("an entry").path())
        .map(|path| (fs::symlink_metadata(&path).expect("what it is"), path))
        .map(|(found, path)| (path, found.ino(), found.mode(), found.size()))
        .collect();
    entries.sort();
    entries
}

fn names(directory: &Path) -> Vec<String> {
    let name = |path: &Path| path.file_name().map(|name| name.display().to_string());
    entries(directory).iter().filter_map(|(path, ..)| name(path)).collect()
}

#[tokio::test]
async fn a_dropped_listener_leaves_nothing() {
    let directory = directory();
    let path = directory.path().join("socket");
    for _ in 0..3 {
        let listener = listen(&path).await.unwrap();
        assert_eq!(listener.addr(), &addr(&path));
        assert_eq!(names(directory.path()), ["socket", "socket.lock"]);
        assert_eq!(fs::metadata(path.with_extension("lock")).unwrap().mode() & 0o7777, 0o600);
        drop(listener);
        assert_eq!(names(directory.path()), [""; 0]);
    }
}

#[tokio::test]
async fn files_that_are_not_sockets_are_left_unchanged() {
    let directory = directory();
    let at = |name: &str| directory.path().join(name);
    fs::write(at("file"), "precious").unwrap();
    fs::create_dir(at("directory")).unwrap();
    assert!(Command::new("mkfifo").arg(at("pipe")).status().unwrap().success());
    symlink("file", at("to-a-file")).unwrap();
    symlink("nothing", at("to-nothing")).unwrap();
    let _live = net::UnixListener::bind(at("live")).unwrap();
    symlink("live", at("to-a-socket")).unwrap();
    for (name, kind) in [
        ("file", "a file"),
        ("directory", "a directory"),
        ("pipe", "a device or pipe"),
        ("to-a-file", "a symlink"),
        ("to-nothing", "a symlink"),
        ("to-a-socket", "a symlink"),
    ] {
        let message = listen_error(&at(name)).await;
        let hint = format!("is the path of {kind}, which was left as it is; remove that, or");
        assert!(message.contains(&hint), "{message}");
    }
    assert_eq!(fs::read_to_string(at("file")).unwrap(), "precious");
}

#[tokio::test]
async fn files_that_are_not_locks_are_left_unchanged() {
    let directory = directory();
    let (path, lock) = (directory.path().join("socket"), directory.path().join("socket.lock"));
    let check = async || {
        let message = listen_error(&path).await;
        assert!(message.contains("is not an empty file of this user; remove it, or"), "{message}");
    };
    fs::write(&lock, "precious").unwrap();
    check().await;
    fs::remove_file(&lock).unwrap();
    symlink("socket", &lock).unwrap();
    check().await;
    fs::remove_file(&lock).unwrap();
    fs::create_dir(&lock).unwrap();
    check().await;
    fs::remove_dir(&lock).unwrap();
    let _socket = net::UnixListener::bind(&lock).unwrap();
    check().await;
}

#[tokio::test]
async fn stale_sockets_and_locks_are_replaced() {
    if !cfg!(target_os = "linux") {
        return rumormill_testkit::skip("only Linux distinguishes a stale socket from a busy one");
    }
    let directory = directory();
    let path = directory.path().join("socket");
    for leftover_lock in [false, true] {
        drop(net::UnixListener::bind(&path).unwrap());
        if leftover_lock {
            fs::write(path.with_extension("lock"), "").unwrap();
        }
        let listener = listen(&path).await.unwrap();
        UnixStream::connect(&path).unwrap();
        drop(listener);
        assert_eq!(names(directory.path()), [""; 0]);
    }
    // A socket of another type can be just as stale.
    drop(UnixDatagram::bind(&path).unwrap());
    listen(&path).await.unwrap();
}

#[tokio::test]
async fn sockets_of_other_programs_are_in_use() {
    if !cfg!(target_os = "linux") {
        return rumormill_testkit::skip("only Linux distinguishes a stale socket from a busy one");
    }
    let directory = directory();
    let at = |name: &str| directory.path().join(name);
    let _stream = net::UnixListener::bind(at("stream")).unwrap();
    let _datagram = UnixDatagram::bind(at("datagram")).unwrap();
    let full_backlog = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
    full_backlog.bind(&SockAddr::unix(at("full")).unwrap()).unwrap();
    full_backlog.listen(0).unwrap();
    let _waiting = UnixStream::connect(at("full")).unwrap();
    let before = entries(directory.path());
    for name in ["stream", "datagram", "full"] {
        let error = listen(&at(name)).await.unwrap_err();
        assert!(matches!(error, Error::InUse { .. }), "{name}: {error:?}");
        assert!(error.to_string().contains("is in use; choose another address"), "{error}");
    }
    assert_eq!(entries(directory.path()), before);
    UnixStream::connect(at("stream")).unwrap();
}

/// The second listener fails without even connecting to the first.
#[tokio::test]
async fn the_first_listener_does_not_notice_the_second() {
    let directory = directory();
    let path = directory.path().join("socket");
    let mut first = listen(&path).await.unwrap();
    let before = entries(directory.path());
    let error = listen(&path).await.unwrap_err();
    assert!(matches!(error, Error::InUse { .. }), "{error:?}");
    assert_eq!(entries(directory.path()), before);
    let dialer = Unix::default();
    let _conn = dialer.dial(&Target::new(first.addr().clone())).await.unwrap();
    let _accepted = first.accept().await.unwrap();
    let next = tokio::time::timeout(std::time::Duration::from_millis(10), first.accept()).await;
    assert!(next.is_err(), "somebody else had connected: {next:?}");
}

#[tokio::test]
async fn a_successors_socket_is_not_removed() {
    let directory = directory();
    let path = directory.path().join("socket");
    let listener = listen(&path).await.unwrap();
    // Another program removes the files, although none should, and a second listener takes the
    // path.
    fs::remove_file(&path).unwrap();
    fs::remove_file(path.with_extension("lock")).unwrap();
    let successor = listen(&path).await.unwrap();
    let before = entries(directory.path());
    drop(listener);
    assert_eq!(entries(directory.path()), before);
    UnixStream::connect(&path).unwrap();
    drop(successor);
    assert_eq!(names(directory.path()), [""; 0]);
}

#[tokio::test]
async fn directories_that_others_can_write_are_refused() {
    let directory = directory();
    let path = directory.path().join("socket");
    for mode in [0o777, 0o770, 0o707, 0o2775] {
        fs::set_permissions(directory.path(), Permissions::from_mode(mode)).unwrap();
        let message = listen_error(&path).await;
        let hint = format!("(mode {mode:04o}) and could replace the socket; take that from them");
        assert!(message.contains(&hint), "{message}");
    }
    for mode in [0o1777, 0o1770, 0o755, 0o750, 0o700] {
        fs::set_permissions(directory.path(), Permissions::from_mode(mode)).unwrap();
        listen(&path).await.unwrap_or_else(|error| panic!("mode {mode:o}: {error:?}"));
    }
    // Only root can give a directory away.
    if chown(directory.path(), Some(4_000_000), None).is_ok() {
        let message = listen_error(&path).await;
        assert!(message.contains("choose a directory that this user or root owns"), "{message}");
    }
}

#[tokio::test]
async fn a_missing_directory_is_an_error_with_a_hint() {
    let directory = directory();
    fs::write(directory.path().join("file"), "").unwrap();
    let missing = listen_error(&directory.path().join("a/b/socket")).await;
    let parent = directory.path().join("a/b").display().to_string();
    assert!(missing.contains(&format!("create it (mkdir -p -m 700 {parent})")), "{missing}");
    for path in ["file/socket", "file/more/socket"] {
        let message = listen_error(&directory.path().join(path)).await;
        assert!(message.contains("which is no directory"), "{message}");
    }
}

#[tokio::test]
async fn the_longest_path_works_and_a_longer_one_is_refused() {
    let directory = directory();
    let prefix = directory.path().to_str().unwrap().len() + 1;
    let max = if cfg!(target_os = "linux") { 107 } else { 103 };
    let path = directory.path().join("x".repeat(max - prefix));
    let _listener = listen(&path).await.unwrap();
    Unix::default().dial(&Target::new(addr(&path))).await.unwrap();
    let path = directory.path().join("x".repeat(max + 1 - prefix));
    let message = listen_error(&path).await;
    let limit = format!("has a path of {} bytes; a socket's may have {max}", max + 1);
    assert!(message.contains(&limit) && message.contains("use a shorter directory"), "{message}");
    let dialled = Unix::default().dial(&Target::new(addr(&path))).await.unwrap_err();
    assert_eq!(dialled.to_string(), message);
}

/// Eight tasks open and drop listeners at one path as fast as they can. There are never two
/// listeners.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn at_most_one_listener_holds_a_path() {
    let directory = directory();
    let (path, holders) = (directory.path().join("socket"), Arc::new(AtomicUsize::new(0)));
    let mut tasks = JoinSet::new();
    for _ in 0..8 {
        tasks.spawn(race(path.clone(), holders.clone()));
    }
    let won: usize = tasks.join_all().await.into_iter().sum();
    assert!(8 <= won, "only {won} of 8,000 attempts succeeded");
    assert_eq!(names(directory.path()), [""; 0]);
}

async fn race(path: PathBuf, holders: Arc<AtomicUsize>) -> usize {
    let mut won = 0;
    for _ in 0..1000 {
        match listen(&path).await {
            Ok(listener) => {
                assert_eq!(holders.fetch_add(1, SeqCst), 0, "two listen at once");
                UnixStream::connect(&path).expect("the winner's socket");
                won += 1;
                holders.fetch_sub(1, SeqCst);
                drop(listener);
            }
            Err(Error::InUse { .. }) => tokio::task::yield_now().await,
            Err(error) => panic!("{error:?}"),
        }
    }
    won
}

#[tokio::test]
async fn waiting_dialers_are_cut_off_with_the_listener() {
    let directory = directory();
    let path = directory.path().join("socket");
    let listener = listen(&path).await.unwrap();
    let mut waiting = UnixStream::connect(&path).unwrap();
    drop(listener);
    let end = io::Read::read(&mut waiting, &mut [0]);
    assert!(end.is_err() || end.is_ok_and(|bytes| bytes == 0));
}
