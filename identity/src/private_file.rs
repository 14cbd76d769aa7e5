//! Files that only their owner can read.
//!
//! On Windows, `icacls` restricts a new file to its owner. The functions of the system are
//! `unsafe`, and the crates around them are not maintained.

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
        fs::{File, Metadata, OpenOptions},
        io,
        os::unix::fs::{MetadataExt, OpenOptionsExt},
        path::Path,
    };

    use super::Content;
    use crate::{Error, Result};

    /// Creates a file, which has its permissions from the start.
    pub(crate) fn create(path: &Path) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
    }

    /// Refuses a file that other users can read, or that belongs to another user.
    pub(crate) fn check_owner(path: &Path, metadata: &Metadata, content: Content) -> Result<()> {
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
        env,
        fs::{self, File, Metadata, OpenOptions},
        io,
        os::windows::fs::OpenOptionsExt,
        path::{self, Path, PathBuf},
        process::{Command, Stdio},
    };

    use super::Content;
    use crate::Result;

    /// Creates an empty file, restricts it to its owner, and only then opens it for the secret.
    pub(crate) fn create(path: &Path) -> io::Result<File> {
        drop(File::create_new(path)?);
        // Opening it for this process alone fails if another one has opened it before it was restricted.
        let open = |()| OpenOptions::new().write(true).share_mode(0).open(path);
        restrict_to_owner(path).and_then(open).inspect_err(|_| {
            // The caller gets the first error.
            fs::remove_file(path).unwrap_or_default();
        })
    }

    /// The permissions of a key that exists are not checked.
    #[expect(clippy::unnecessary_wraps, reason = "other systems can refuse a file")]
    pub(crate) fn check_owner(_: &Path, _: &Metadata, _: Content) -> Result<()> {
        Ok(())
    }

    /// Removes all permissions that the file has from its folder. The owner and the user keep all.
    ///
    /// The functions of the system for this are `unsafe`, so its program does it.
    fn restrict_to_owner(path: &Path) -> io::Result<()> {
        let mut icacls = system_program("icacls.exe");
        icacls.arg(path::absolute(path)?).args(["/inheritance:r", "/grant:r", OWNER_ALL]);
        // A file from an elevated prompt belongs to the group of administrators, whose rights the user
        // lacks in an ordinary prompt.
        icacls.args(user_sid().map(|sid| format!("*{sid}:F")));
        let status = icacls.stdout(Stdio::null()).status()?;
        if status.success() {
            Ok(())
        } else {
            Err(io::Error::other(
                "it cannot be restricted to its owner by icacls; choose a folder on an NTFS volume",
            ))
        }
    }

    /// Returns the security identifier of the user of this process, if the system reports it.
    fn user_sid() -> Option<String> {
        let mut whoami = system_program("whoami.exe");
        let output = whoami.args(["/user", "/fo", "csv", "/nh"]).output().ok()?;
        super::parse_sid(&output.stdout).map(String::from)
    }

    fn system_program(name: &str) -> Command {
        let root = env::var_os("SystemRoot").map_or_else(|| r"C:\Windows".into(), PathBuf::from);
        let mut command = Command::new(root.join("System32").join(name));
        // It needs no other variable, and one of them may hold a secret.
        command.env_clear().env("SystemRoot", root);
        command.stdin(Stdio::null()).stderr(Stdio::null());
        command
    }

    /// All rights (F) for the owner of the file (S-1-3-4), in any language.
    const OWNER_ALL: &str = "*S-1-3-4:F";
}

/// Reads the line `"NAME","SID"` of `whoami`. The name is in the code page of the console.
#[cfg(any(windows, test))]
fn parse_sid(line: &[u8]) -> Option<&str> {
    let field = line.rsplit(|byte| *byte == b'"').nth(1)?;
    str::from_utf8(field).ok().filter(|sid| sid.starts_with("S-1-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sid_is_found_behind_a_name_in_any_code_page() {
        let line = b"\"pc\\j\x81rgen\",\"S-1-5-21-7-8-9-1001\"\r\n";
        assert_eq!(parse_sid(line), Some("S-1-5-21-7-8-9-1001"));
        for other in ["", "PC\\alice\r\n", "\"pc\\alice\"\r\n"] {
            assert_eq!(parse_sid(other.as_bytes()), None);
        }
    }
}
