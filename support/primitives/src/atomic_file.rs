//! Replaces files in one step. A reader finds the old content or the new one, even after a crash.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Write},
    path::Path,
    process,
};

/// Replaces the file at `path`, or creates it. Other processes may do the same at the same time.
///
/// A crash may leave a hidden file beside it whose name ends in `.tmp`.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut hidden = OsString::from(".");
    hidden.push(path.file_name().ok_or(io::ErrorKind::IsADirectory)?);
    hidden.push(format!(".{}.tmp", process::id()));
    replace_through(&path.with_file_name(hidden), path, bytes)
}

/// Writes the new file `temporary`, and [`rename`]s it to `path`. It is removed if that fails.
pub fn replace_through(temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    write(temporary, bytes).inspect_err(|_| discard(temporary))?;
    rename(temporary, path)
}

/// Puts the complete file `temporary` in the place of `path`. It is removed if that fails.
///
/// Both are in the same directory, because a rename does not cross file systems.
pub fn rename(temporary: &Path, path: &Path) -> io::Result<()> {
    fs::rename(temporary, path).inspect_err(|_| discard(temporary))?;
    sync_directory(path)
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Removes a file after an error, which an error of the removal would only hide.
fn discard(temporary: &Path) {
    fs::remove_file(temporary).unwrap_or_default();
}

/// Syncs the directory of a file, so that its name survives a crash of the machine.
fn sync_directory(file: &Path) -> io::Result<()> {
    if cfg!(not(unix)) {
        return Ok(());
    }
    let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_and_nothing_stays_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("list");
        for text in ["one", "two"] {
            replace(&path, text.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
        assert!(replace(folder.path(), b"x").is_err());
        assert!(replace(&folder.path().join("no/list"), b"x").is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
