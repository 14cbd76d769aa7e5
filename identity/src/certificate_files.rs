//! Keeps a TLS configuration up to date with the files that it was read from.
//!
//! No task watches the files. Their user checks them before a handshake, and so does the
//! [`ExpiryMonitor`](crate::ExpiryMonitor).

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use rumormill_transport_api::{Error, Result, sync::Mutex, with_causes};

use crate::{Expiring, ExpiryWarning, FileWatch, Timestamp, Validity};

/// What was read from the files of a certificate, its key and its authorities when they were last usable.
#[doc(hidden)]
pub struct CertificateFiles<T> {
    /// The file that logs name.
    path: PathBuf,
    state: Mutex<State<T>>,
}

struct State<T> {
    read: Box<Read<T>>,
    watch: FileWatch,
    value: T,
    dates: Option<Validity>,
    warning: ExpiryWarning,
}

type Read<T> = dyn Fn() -> Result<(T, Option<Validity>)> + Send;

impl<T: Clone> CertificateFiles<T> {
    /// Calls `read` now, and again after one of `files` has changed. It returns a configuration with the dates
    /// of its certificate. Logs name the first file.
    ///
    /// # Errors
    /// That of `read`.
    pub fn load(
        files: impl IntoIterator<Item: AsRef<Path>>,
        read: impl Fn() -> Result<(T, Option<Validity>)> + Send + 'static,
    ) -> Result<Arc<Self>> {
        let files: Vec<_> = files.into_iter().map(|file| file.as_ref().to_owned()).collect();
        let path = files.first().cloned().unwrap_or_default();
        let watch = FileWatch::new(files);
        let (value, dates) = read()?;
        let state =
            State { read: Box::new(read), watch, value, dates, warning: ExpiryWarning::default() };
        Ok(Arc::new(Self { path, state: Mutex::new(state) }))
    }

    /// Returns the configuration in use, without a look at the files.
    pub fn get(&self) -> T {
        self.state.lock().value.clone()
    }

    /// Reads the files if they have changed, and warns if the certificate is overdue. Until they can be used,
    /// the earlier configuration stays.
    pub fn refresh(&self) {
        let path = self.path.display();
        let now = Timestamp::now();
        let State { read, watch, value, dates, warning } = &mut *self.state.lock();
        let renewed = watch.reload(|| {
            let (value, new_dates) = read()?;
            check_renewal(*dates, new_dates, now).map(|()| (value, new_dates))
        });
        match renewed {
            Some(Ok(renewed)) => {
                tracing::debug!(%path, "read the files of a certificate again");
                (*value, *dates) = renewed;
            }
            Some(Err(error)) => {
                let problem = with_causes(&error);
                tracing::warn!(%path, problem, "the earlier certificate stays in use");
            }
            None => (),
        }
        if let Some(dates) = *dates
            && warning.take_due(dates, now)
        {
            tracing::warn!(%path, "the certificate expires at {}; replace its files", dates.end);
        }
    }
}

impl<T: Clone + Send> Expiring for CertificateFiles<T> {
    fn check_expiry(&self) -> Option<Validity> {
        // Otherwise a holder without handshakes would report a certificate that was replaced long ago.
        self.refresh();
        self.state.lock().dates
    }
}

impl<T> fmt::Debug for CertificateFiles<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CertificateFiles").field(&self.path).finish()
    }
}

/// Refuses to replace a valid certificate by one that is not valid now. If neither is valid by this machine's
/// clock, the new one has the better chance with the peer.
fn check_renewal(old: Option<Validity>, new: Option<Validity>, now: Timestamp) -> Result<()> {
    match [old, new].map(|dates| dates?.problem(now)) {
        [None, Some(problem)] => Err(Error::option("cert", problem)),
        _ => Ok(()),
    }
}
