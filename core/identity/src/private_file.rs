//! Files that only their owner can read.

pub(crate) use system::{check_owner, create};

/// What a file contains. It decides whether the group may read a file of root, which is how Debian's
/// group `ssl-cert` and the secrets of Kubernetes pass a key to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// Several servers share it, so the group may read it.
    #[cfg(feature = "tls")]
    CertificateKey,
    /// It is for this process alone, so the group may read it only if the process is not root.
    OwnSecret,
}

#[cfg(unix)]
mod system {
    use std::{
        fs::{File, OpenOptions},
        io,
        os::unix::fs::{MetadataExt, OpenOptionsExt},
        path::Path,
    };

    use super::Content;
    use crate::{Error, Result, key_file::io_error};

    /// Creates a file, which has its permissions from the start.
    pub(crate) fn create(path: &Path) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
    }

    /// Refuses a file that other users can read, or that belongs to another user.
    pub(crate) fn check_owner(path: &Path, file: &File, content: Content) -> Result<()> {
        let metadata = file.metadata().map_err(|source| io_error("reading", path, source))?;
        let user = rustix::process::geteuid().as_raw();
        check(path, metadata.uid(), metadata.mode() & 0o7777, user, content)
    }

    fn check(path: &Path, uid: u32, mode: u32, user: u32, content: Content) -> Result<()> {
        let group_may_read = uid == ROOT && (user != ROOT || content != Content::OwnSecret);
        if mode & if group_may_read { 0o037 } else { 0o077 } != 0 {
            return Err(Error::Exposed { path: path.into(), mode });
        }
        if uid == ROOT || uid == user {
            Ok(())
        } else {
            Err(Error::Foreign { path: path.into(), uid })
        }
    }

    const ROOT: u32 = 0;

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_group_may_read_a_file_of_root() {
            let passes = |(uid, mode), user, content| {
                check(Path::new("key"), uid, mode, user, content).is_ok()
            };
            for mode in [0o640, 0o440] {
                assert!(passes((ROOT, mode), 1000, Content::OwnSecret));
                assert!(!passes((ROOT, mode), ROOT, Content::OwnSecret));
                assert!(!passes((1000, mode), 1000, Content::OwnSecret));
                #[cfg(feature = "tls")]
                assert!(passes((ROOT, mode), ROOT, Content::CertificateKey));
            }
            for mode in [0o660, 0o644, 0o650] {
                assert!(!passes((ROOT, mode), 1000, Content::OwnSecret), "{mode:o}");
            }
        }
    }
}

#[cfg(windows)]
mod system {
    use std::{
        fs::{self, File, OpenOptions},
        io,
        os::windows::fs::OpenOptionsExt,
        path::Path,
    };

    use super::Content;
    use crate::{Error, Result, key_file::io_error, windows_access};

    /// Creates an empty file, which no other process can open before it is restricted to its owner.
    pub(crate) fn create(path: &Path) -> io::Result<File> {
        let file = OpenOptions::new().write(true).create_new(true).share_mode(0).open(path)?;
        if let Err(error) = windows_access::restrict_to_owner(&file) {
            drop(file);
            // The caller gets the first error.
            fs::remove_file(path).unwrap_or_default();
            return Err(error);
        }
        Ok(file)
    }

    /// Refuses a file that other users can access, or that belongs to another user.
    pub(crate) fn check_owner(path: &Path, file: &File, _: Content) -> Result<()> {
        match windows_access::other_account(file) {
            Ok(None) => Ok(()),
            Ok(Some(account)) => Err(Error::OpenTo { path: path.into(), account: account.into() }),
            Err(source) => Err(io_error("reading the permissions of", path, source)),
        }
    }
}
