//! Opens the browser of a desktop.

use std::{
    fs::{self, File},
    io::{self, Write},
    path::PathBuf,
    process::{self, Command, Stdio},
};

/// A file that leads a browser to an address. It is removed when this is dropped.
#[derive(Debug)]
pub(super) struct RedirectFile(PathBuf);

impl Drop for RedirectFile {
    fn drop(&mut self) {
        fs::remove_file(&self.0).unwrap_or_default();
    }
}

/// Opens an address in the browser, if there is a desktop. All users can see the arguments of a
/// process, so the browser gets the address, which is secret, from a file that only this user can
/// read.
pub(super) fn open(url: &str) -> Option<RedirectFile> {
    let file = desktop::is_there().then(|| write_redirect(url).ok()).flatten()?;
    let mut opener = Command::new(desktop::OPENER);
    rumormill_child_process::withhold_credentials(&mut opener);
    opener.arg(&file.0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // Without a browser, the operator uses the address that was printed.
    opener.spawn().ok().map(|_| file)
}

fn write_redirect(url: &str) -> io::Result<RedirectFile> {
    let (mut file, path): (File, _) =
        desktop::create_private(&format!("dashboard-{}.html", process::id()))?;
    let redirect = RedirectFile(path);
    write!(file, "<!doctype html><meta http-equiv=refresh content=\"0;url={url}\">")?;
    Ok(redirect)
}

#[cfg(unix)]
mod desktop {
    use std::{
        env,
        fs::{DirBuilder, File, OpenOptions},
        io,
        os::unix::fs::{DirBuilderExt, OpenOptionsExt},
        path::PathBuf,
    };

    use rumormill_host::admin::default_socket;

    pub(super) const OPENER: &str = "xdg-open";

    pub(super) fn is_there() -> bool {
        let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
        is_set("DISPLAY") || is_set("WAYLAND_DISPLAY")
    }

    /// Creates a file that only this user can read.
    pub(super) fn create_private(name: &str) -> io::Result<(File, PathBuf)> {
        let path = default_socket().with_file_name(name);
        // It may be there, and otherwise the file cannot be made.
        let folder = path.parent().map(|folder| DirBuilder::new().mode(0o700).create(folder));
        folder.transpose().unwrap_or_default();
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok((file, path))
    }
}

#[cfg(windows)]
mod desktop {
    use std::{env, fs::File, io, path::PathBuf};

    /// It opens a file with the program for its kind.
    pub(super) const OPENER: &str = "explorer";

    pub(super) fn is_there() -> bool {
        true
    }

    /// Creates a file in the folder for temporary files, which belongs to the user.
    pub(super) fn create_private(name: &str) -> io::Result<(File, PathBuf)> {
        let path = env::temp_dir().join(format!("rumormill-{name}"));
        Ok((File::create_new(&path)?, path))
    }
}
