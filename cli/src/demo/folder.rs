//! The temporary folder of the demo, for keys and sockets.

use std::{
    env, fs, io,
    path::{self, Path, PathBuf},
};

/// A folder that only its owner can enter. It is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Folder(PathBuf);

impl Folder {
    /// Creates the folder. `tag` is the end of its name, and must be unique.
    ///
    /// # Errors
    /// The path, with the system's error; it is an error, too, if the folder exists.
    pub(super) fn create(tag: &str) -> Result<Self, (PathBuf, io::Error)> {
        let path = base_dir(env::temp_dir()).join(format!("{PREFIX}{tag}"));
        match create_private(&path) {
            Ok(()) => Ok(Self(path)),
            Err(error) => Err((path, error)),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Removes the folder, and returns whether it is gone.
    pub(super) fn remove(&self) -> bool {
        remove(&self.0);
        !self.0.exists()
    }
}

#[cfg(unix)]
fn create_private(path: &Path) -> io::Result<()> {
    let mut builder = fs::DirBuilder::new();
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700).create(path)
}

/// The folder for temporary files belongs to the user, as do the folders in it.
#[cfg(not(unix))]
fn create_private(path: &Path) -> io::Result<()> {
    fs::create_dir(path)
}

/// Returns where to create the folder: in `temp_dir`, or in `/tmp` on Unix if a socket's path would
/// be too long there, or could not be part of an address.
fn base_dir(temp_dir: PathBuf) -> PathBuf {
    let temp_dir = path::absolute(&temp_dir).unwrap_or(temp_dir);
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-+".contains(letter);
    let is_fit = temp_dir
        .to_str()
        .is_some_and(|it| it.len() <= MAX_BASE_DIR_LEN && it.chars().all(is_plain));
    if cfg!(unix) && !is_fit { "/tmp".into() } else { temp_dir }
}

impl Drop for Folder {
    fn drop(&mut self) {
        remove(&self.0);
    }
}

/// Returns the path of a node's admin socket: in the folder of the demo, or named after it.
pub(super) fn admin_socket(folder: &Path, name: &str) -> PathBuf {
    if cfg!(windows) {
        let folder = folder.file_name().unwrap_or_default().to_string_lossy();
        format!("{folder}-{name}").into()
    } else {
        folder.join(format!("{name}.admin"))
    }
}

/// Removes a folder of the demo, also if other processes do so at the same time. It removes no
/// other folders.
pub(super) fn remove(folder: &Path) {
    let name = folder.file_name().map(|name| name.to_string_lossy());
    if name.is_none_or(|name| !name.starts_with(PREFIX)) {
        return;
    }
    // A process that finds the folder half removed tries again, until it is gone.
    for _ in 0..ATTEMPTS {
        match fs::remove_dir_all(folder) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => (),
            _ => return,
        }
    }
}

const PREFIX: &str = "rumormill-demo-";
const ATTEMPTS: usize = 5;
/// Bytes of a path that leave room for the names of the folder and a socket: some systems allow 103
/// in all.
const MAX_BASE_DIR_LEN: usize = 60;

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn an_unfit_temp_dir_is_replaced_by_tmp() {
        let base_dir = |temp_dir: &str| base_dir(temp_dir.into());
        assert_eq!(base_dir("/var/tmp"), Path::new("/var/tmp"));
        let here = env::current_dir().unwrap();
        assert_eq!(base_dir("here"), base_dir(here.join("here").to_str().unwrap()));
        for unfit in ["/var/tmp/with a blank", "/a?b", "/a%41", "/ä", &"/a".repeat(31)] {
            assert_eq!(base_dir(unfit), Path::new("/tmp"), "{unfit}");
        }
    }
}
