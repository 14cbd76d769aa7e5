//! Reads the files of a configuration, and a configuration from a pipe.

use std::{
    fs::{self, File, Metadata},
    io::{self, Read},
    path::{Path, PathBuf},
    sync::mpsc,
    thread,
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::Options;

/// A pipe that was read.
struct Pipe {
    path: PathBuf,
    /// A later pipe may have the same path, but not the same number.
    inode: Option<u64>,
    read: Result<Vec<u8>, String>,
}

/// What was read from the last pipes: each can be read only once, but a configuration is read again
/// to find out its kind, and when a file that it names has changed.
static READ: Mutex<Vec<Pipe>> = Mutex::new(Vec::new());

/// Reads a configuration of at most `max` bytes from a file or a pipe.
pub(super) fn read(path: &Path, max: usize) -> Result<Vec<u8>, String> {
    if !is_pipe(path) {
        return read_bounded(path, max);
    }
    let mut all = READ.lock();
    let inode = inode(path);
    if let Some(pipe) = all.iter().find(|pipe| pipe.path == path && pipe.inode == inode) {
        return pipe.read.clone();
    }
    let read = if is_stdin(path) {
        read_from(io::stdin().lock(), max)
    } else {
        open_pipe(path).and_then(|file| read_from(file, max))
    };
    if all.len() >= MAX_PIPES {
        drop(all.remove(0));
    }
    all.push(Pipe { path: path.into(), inode, read: read.clone() });
    read
}

/// Whether this is the standard input or another pipe: one with a name, or one that the process was
/// started with, as shells write `<(…)`.
pub(super) fn is_pipe(path: &Path) -> bool {
    let is_file = || fs::metadata(path).is_ok_and(|metadata| metadata.is_file());
    path == Path::new("-") || path == Path::new("/dev/stdin") && !is_file() || is_fifo(path)
}

/// Opens a pipe. A thread does so, since it waits until another process opens the pipe for writing.
fn open_pipe(path: &Path) -> Result<File, String> {
    let (sender, receiver) = mpsc::sync_channel(1);
    let path = path.to_owned();
    // If it ends too late, the file is closed at once.
    thread::spawn(move || sender.send(File::open(path)));
    match receiver.recv_timeout(PIPE_TIMEOUT) {
        Ok(opened) => opened.map_err(|error| format!("cannot be read: {error}")),
        Err(_) => Err(format!("is a pipe that no process has written to for {PIPE_TIMEOUT:?}")),
    }
}

fn is_stdin(path: &Path) -> bool {
    [Path::new("-"), Path::new("/dev/stdin")].contains(&path)
}

#[cfg(unix)]
fn is_fifo(path: &Path) -> bool {
    use std::os::unix::fs::FileTypeExt;

    fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_fifo())
}

#[cfg(unix)]
fn inode(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().map(|metadata| std::os::unix::fs::MetadataExt::ino(&metadata))
}

#[cfg(not(unix))]
fn inode(_: &Path) -> Option<u64> {
    None
}

/// Whether this is `/dev/null`, perhaps by another name. Tools name it for an empty file.
#[cfg(unix)]
fn is_null_device(metadata: &Metadata) -> bool {
    use std::os::unix::fs::{FileTypeExt, MetadataExt};

    let is_null = |null: Metadata| null.rdev() == metadata.rdev();
    metadata.file_type().is_char_device() && fs::metadata("/dev/null").is_ok_and(is_null)
}

#[cfg(not(unix))]
fn is_null_device(_: &Metadata) -> bool {
    false
}

#[cfg(not(unix))]
fn is_fifo(_: &Path) -> bool {
    false
}

/// Reads a file of at most `max` bytes.
pub(super) fn read_bounded(path: &Path, max: usize) -> Result<Vec<u8>, String> {
    let failed = |error| format!("cannot be read: {error}");
    // Checked first, since opening a pipe would wait for a writer.
    let metadata = fs::metadata(path).map_err(failed)?;
    if metadata.is_dir() {
        return Err("is a directory; name a file in it".into());
    }
    if is_null_device(&metadata) {
        return Ok(Vec::new());
    }
    if !metadata.is_file() {
        return Err("is no file; copy what it holds into one".into());
    }
    read_from(File::open(path).map_err(failed)?, max)
}

pub(super) fn read_from(from: impl Read, max: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = from.take(max as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| format!("cannot be read: {error}"))?;
    if bytes.len() > max {
        Err(format!("is longer than {}; name the right file", Options::format_size(max)))
    } else {
        Ok(bytes)
    }
}

/// How long another process may take to open a pipe. It is shorter than the time in which a node
/// reads its files.
const PIPE_TIMEOUT: Duration = Duration::from_secs(3);
/// The pipes whose text is kept: a process reads one, or two that it compares.
const MAX_PIPES: usize = 4;
