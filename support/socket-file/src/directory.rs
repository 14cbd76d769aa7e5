//! Checks the directory of a socket file: a user who can write to it could replace the socket, and
//! be taken for the listener.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use rustix::process::geteuid;

use crate::error::{Error, Result};

/// Returns an error if another user could replace a socket in the directory of `path`.
pub(crate) fn check(path: &Path) -> Result<()> {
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
             (chmod +t {shown})",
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

const ROOT: u32 = 0;
const STICKY: u32 = 0o1000;
const WRITABLE_BY_OTHERS: u32 = 0o022;

#[cfg(test)]
mod tests {
    use super::*;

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
