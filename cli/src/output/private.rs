//! Keeps a credential on standard output from other users.

use crate::Result;

/// Lets only its owner read standard output, if that is a regular file. Call it before the credential is made.
///
/// # Errors
/// [`Error::PublicOutput`](crate::Error::PublicOutput).
#[cfg(unix)]
pub(crate) fn restrict_to_owner() -> Result<()> {
    use std::{
        fs::{File, Permissions},
        io,
        os::{fd::AsFd, unix::fs::PermissionsExt},
    };

    let restrict = || -> io::Result<()> {
        let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let metadata = file.metadata()?;
        let mode = metadata.permissions().mode();
        if metadata.is_file() && mode & 0o077 != 0 {
            file.set_permissions(Permissions::from_mode(mode & 0o700))?;
        }
        Ok(())
    };
    restrict().map_err(|source| crate::Error::PublicOutput { source })
}

/// Does the same on Windows, where a new file has the permissions of its folder.
#[cfg(windows)]
pub(crate) fn restrict_to_owner() -> Result<()> {
    use std::{fs::File, io, os::windows::io::AsHandle};

    use rumormill_identity::windows_access;

    let restrict = || -> io::Result<()> {
        let file = File::from(io::stdout().as_handle().try_clone_to_owned()?);
        if windows_access::other_account(&file)?.is_some() {
            windows_access::restrict_to_owner(&file)?;
        }
        Ok(())
    };
    restrict().map_err(|source| crate::Error::PublicOutput { source })
}
