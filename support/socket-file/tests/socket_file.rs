//! Tests of socket files: permissions, locks and replacement.
#![cfg(unix)]

use std::{
    fs::{self, File},
    io,
    os::unix::{
        fs::{MetadataExt, PermissionsExt, chown, symlink},
        net::{UnixDatagram, UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
    sync::{Barrier, mpsc},
    thread,
};

use rumormill_socket_file::{Error, Result, SocketFile, is_wrong_socket_type, socket};
use rustix::fs::{FlockOperation, flock};
use socket2::SockAddr;
use tempfile::TempDir;

fn socket_path() -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().expect("a directory, mode 0700");
    let path = directory.path().join("socket");
    (directory, path)
}

fn create(path: &Path) -> Result<(SocketFile, UnixListener)> {
    SocketFile::create(path, 0o600, 16)
}

/// Returns the error of listening at `path`, and checks that the directory is unchanged.
fn create_error(path: &Path) -> Error {
    let before = entries(path);
    let error = create(path).expect_err("a refusal");
    assert_eq!(entries(path), before, "{error:?}");
    error
}

/// The files in the directory of `path`: names, inodes, modes and sizes.
fn entries(path: &Path) -> Vec<(PathBuf, u64, u32, u64)> {
    let listing = fs::read_dir(path.parent().expect("a directory")).expect("its entries");
    let mut entries: Vec<_> = listing
        .map(|entry| entry.expect("an entry").path())
        .map(|path| (fs::symlink_metadata(&path).expect("what it is"), path))
        .map(|(found, path)| (path, found.ino(), found.mode(), found.size()))
        .collect();
    entries.sort();
    entries
}

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).expect("a file").permissions().mode() & 0o7777
}

#[test]
fn the_file_has_its_mode_and_goes_with_its_listener() {
    for wanted in [0o600, 0o660, 0o666, 0o200] {
        let (_directory, path) = socket_path();
        let (file, listener) = SocketFile::create(&path, wanted, 16).unwrap();
        assert_eq!((mode(&path), file.path()), (wanted, &*path));
        UnixStream::connect(&path).unwrap();
        drop((file, listener));
        assert_eq!(entries(&path), []);
    }
}

#[test]
fn a_live_socket_is_refused_with_a_lock_and_without() {
    let (_directory, path) = socket_path();
    let ours = create(&path).unwrap();
    assert!(matches!(create_error(&path), Error::InUse));
    // The lock alone shows it, so the path is in use even before the socket listens.
    fs::remove_file(&path).unwrap();
    assert!(matches!(create_error(&path), Error::InUse));
    drop(ours);
    let foreign = UnixListener::bind(&path).unwrap();
    assert!(matches!(create_error(&path), Error::InUse));
    drop(foreign);
    // Other systems do not tell this socket from that of a busy listener.
    assert_eq!(create(&path).is_ok(), cfg!(target_os = "linux"));
}

#[test]
fn a_live_socket_of_another_type_is_refused() {
    let (_directory, path) = socket_path();
    let foreign = UnixDatagram::bind(&path).unwrap();
    assert!(matches!(create_error(&path), Error::InUse));
    let error = socket().unwrap().connect(&SockAddr::unix(&path).unwrap()).unwrap_err();
    assert!(is_wrong_socket_type(&error), "{error:?}");
    drop(foreign);
    // Other systems do not tell this socket from that of a busy listener.
    assert_eq!(create(&path).is_ok(), cfg!(target_os = "linux"));
}

#[test]
fn a_stale_socket_and_a_stale_lock_are_replaced() {
    let (_directory, path) = socket_path();
    File::create(path.with_extension("lock")).unwrap();
    drop(UnixListener::bind(&path).unwrap());
    let (file, listener) = create(&path).unwrap();
    assert_eq!(mode(&path), 0o600);
    UnixStream::connect(&path).unwrap();
    drop((file, listener));
    assert_eq!(entries(&path), []);
}

#[test]
fn other_files_at_the_path_are_refused_and_stay() {
    for make in [
        |path: &Path| fs::write(path, "mine"),
        |path: &Path| fs::create_dir(path),
        |path: &Path| symlink("/nowhere", path),
    ] {
        for extension in ["", "lock"] {
            let (_directory, path) = socket_path();
            make(&path.with_extension(extension)).unwrap();
            let error = create_error(&path);
            assert!(matches!(error, Error::Path { .. }), "{error:?}");
        }
    }
}

#[test]
fn a_successors_files_stay() {
    let (_directory, path) = socket_path();
    let predecessor = create(&path).unwrap();
    // The files are removed, as no program should do, and another listener takes the path.
    fs::remove_file(&path).unwrap();
    fs::remove_file(path.with_extension("lock")).unwrap();
    let successor = create(&path).unwrap();
    let before = entries(&path);
    drop(predecessor);
    assert_eq!(entries(&path), before);
    UnixStream::connect(&path).unwrap();
    drop(successor);
    assert_eq!(entries(&path), []);
}

#[test]
fn the_lock_is_held_while_the_file_lives() {
    let (_directory, path) = socket_path();
    let held = create(&path).unwrap();
    let lock = File::open(path.with_extension("lock")).unwrap();
    assert_eq!(mode(&path.with_extension("lock")), 0o600);
    let exclusive = FlockOperation::NonBlockingLockExclusive;
    assert_eq!(flock(&lock, exclusive).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    drop(held);
    flock(&lock, exclusive).unwrap();
    // It locks a file that has been removed, which has no effect.
    create(&path).unwrap();
}

#[test]
fn the_lock_of_another_user_is_respected() {
    let (_directory, path) = socket_path();
    let lock = path.with_extension("lock");
    File::create(&lock).unwrap();
    if chown(&lock, Some(1), None).is_err() {
        return rumormill_testkit::skip("only root can give a file away");
    }
    let error = create_error(&path).to_string();
    assert!(error.contains("of user 1, who may listen there"), "{error}");
}

#[test]
fn of_many_concurrent_listeners_one_wins() {
    const RIVALS: usize = 8;
    let (_directory, path) = socket_path();
    for _ in 0..50 {
        let (start, (done, outcomes)) = (Barrier::new(RIVALS), mpsc::sync_channel(RIVALS));
        thread::scope(|scope| {
            for _ in 0..RIVALS {
                let (start, path, done) = (&start, &path, done.clone());
                scope.spawn(move || {
                    start.wait();
                    done.send(create(path)).unwrap();
                });
            }
            // All listeners are kept until all threads have tried.
            let (won, lost): (Vec<_>, Vec<_>) =
                outcomes.iter().take(RIVALS).partition(std::result::Result::is_ok);
            assert_eq!(won.len(), 1);
            assert!(lost.iter().all(|lost| matches!(lost, Err(Error::InUse))), "{lost:?}");
        });
        assert_eq!(entries(&path), []);
    }
}

#[test]
fn a_failed_create_leaves_no_file() {
    let (_directory, path) = socket_path();
    let long = path.with_file_name("x".repeat(200));
    assert!(matches!(create_error(&long), Error::Io { .. }));
    let missing = path.join("socket");
    assert!(matches!(create(&missing), Err(Error::Path { .. })));
    assert_eq!(entries(&path), []);
}

#[test]
fn a_socket_below_a_shared_volume_gets_its_own_directory() {
    let (volume, path) = socket_path();
    fs::set_permissions(&volume, fs::Permissions::from_mode(0o777)).unwrap();
    let error = SocketFile::create_with_directory(&path, 0o660, 16).unwrap_err().to_string();
    assert!(error.contains("a new directory below it"), "{error}");
    let directory = volume.path().join("own");
    for _start in 0..2 {
        let (file, _listener) =
            SocketFile::create_with_directory(&directory.join("socket"), 0o660, 16).unwrap();
        UnixStream::connect(file.path()).unwrap();
        assert_eq!(fs::metadata(&directory).unwrap().mode() & 0o777, 0o755);
    }
}
