//! The files of authorities that dials name in the option `ca`.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Error, Result, with_causes};

use super::{CertificateFiles, CertificatePaths, server_verifier};
use crate::{SYSTEM_AUTHORITIES, read_authorities};

/// The files that the dials of a transport have named. They are reloaded until this is dropped.
#[derive(Debug, Default)]
pub struct AuthorityFiles(Mutex<VecDeque<(PathBuf, Arc<File>)>>);

/// It holds `None` until the file has been usable.
type File = CertificateFiles<Option<Arc<[Vec<u8>]>>>;

impl AuthorityFiles {
    /// Returns the latest usable [authorities](read_authorities) in `ca`.
    ///
    /// # Errors
    /// [`Error::Option`] if the file has never been usable.
    pub async fn authorities(&self, ca: &Path) -> Result<Vec<Vec<u8>>> {
        if ca == Path::new(SYSTEM_AUTHORITIES) {
            return read_authorities(ca).map_err(|error| Error::option("ca", with_causes(&error)));
        }
        let file = self.file(ca);
        if file.get().is_some() {
            file.catch_up().await;
        } else {
            file.catch_up_within(FIRST_READ_TIMEOUT).await;
        }
        let timed_out = || format!("{} was not read in time; check its file system", ca.display());
        let failed = || Error::option("ca", file.problem().map_or_else(timed_out, String::from));
        Ok(file.get().ok_or_else(failed)?.to_vec())
    }

    fn file(&self, ca: &Path) -> Arc<File> {
        let mut files = self.0.lock();
        if let Some((_, file)) = files.iter().find(|(path, _)| path == ca) {
            return file.clone();
        }
        let paths = CertificatePaths { certificate: None, ca: Some(ca.into()) };
        let file = File::follow(paths, None, None, |read| {
            server_verifier(&read.authorities)?;
            Ok(Some(read.authorities.as_slice().into()))
        });
        files.push_front((ca.into(), file.clone()));
        files.truncate(MAX_FILES);
        file
    }
}

/// How many files a transport reloads. Beyond it, the oldest is dropped until a dial names it again.
const MAX_FILES: usize = 16;
/// How long a dial waits for a file of which there is no snapshot yet. It then fails.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(10);
