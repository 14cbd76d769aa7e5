//! Keeps a TLS configuration up to date with the files that it was read from.
//!
//! Each set of files has a thread that reloads them, and all other code reads a snapshot. A file system
//! that hangs therefore stops only the renewal of its own files. The thread is not one of tokio's, since a
//! runtime waits for those when it shuts down, and a program may load its files before it has a runtime.

mod reloader;

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Credentials, Error, NodeId, Result, with_causes};
use tokio::{sync::watch, time::timeout};
use zeroize::Zeroizing;

use self::reloader::Reloader;
use super::{CertificateWatch, validity, watch::CredentialsFeed};
use crate::{
    Expiring, ExpiryMonitor, ExpiryWarning, Timestamp, Validity, read_certificate_key,
    read_certificates,
};

/// What was built from the files of a certificate, its key and its authorities when they were last usable.
///
/// Dropping it ends its thread, without waiting for a read that hangs.
pub struct CertificateFiles<T> {
    shared: Arc<Shared<T>>,
    /// Wakes the thread. `None` if there is no thread.
    wake: Option<mpsc::SyncSender<()>>,
}

/// Files that are used together.
// Complete: TLS reads no other files.
#[derive(Debug)]
pub struct CertificatePaths {
    /// The files of a certificate and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// The file of the authorities.
    pub ca: Option<PathBuf>,
}

struct Shared<T> {
    paths: CertificatePaths,
    /// It is never locked while files are read.
    state: Mutex<State<T>>,
    /// What the value was built from. It is empty while the value is a placeholder.
    in_use: watch::Sender<Arc<Credentials>>,
}

struct State<T> {
    value: T,
    dates: Option<Validity>,
    warning: ExpiryWarning,
    /// The result of the latest change of the files.
    renewal: Option<Result<()>>,
    /// Dials subscribe to this. The thread takes it before its next check, and drops it afterwards, which wakes them.
    next_check: watch::Sender<()>,
    /// When the running check began. `None` between checks, and once it has counted as a failure.
    checking_since: Option<Instant>,
    /// Whether the running check is overdue. Dials then do not wait for it.
    is_stalled: bool,
}

/// A file that could not be read, with the option that names it.
pub(super) struct ReadError {
    option: &'static str,
    source: crate::Error,
}

impl<T: Clone + Send + 'static> CertificateFiles<T> {
    /// Reads the files and calls `build` on this thread. After each change, the reloading thread does both.
    ///
    /// # Errors
    /// That of `build`, or [`Error::Option`] if a file cannot be read.
    pub fn load(
        paths: CertificatePaths,
        mut build: impl FnMut(&Credentials) -> Result<T> + Send + 'static,
    ) -> Result<Arc<Self>> {
        let credentials = paths.read()?;
        let value = build(&credentials)?;
        Ok(Self::follow(paths, value, Some(credentials.into()), build))
    }

    /// Starts with `value`, which was built from `credentials` or is a placeholder. It reads no file on
    /// this thread.
    pub(super) fn follow(
        paths: CertificatePaths,
        value: T,
        credentials: Option<Arc<Credentials>>,
        build: impl FnMut(&Credentials) -> Result<T> + Send + 'static,
    ) -> Arc<Self> {
        let state = Mutex::new(State {
            value,
            dates: credentials.as_ref().and_then(|credentials| validity(&credentials.chain)),
            warning: ExpiryWarning::default(),
            renewal: None,
            next_check: watch::Sender::default(),
            checking_since: None,
            is_stalled: false,
        });
        let in_use = watch::Sender::new(credentials.clone().unwrap_or_else(|| empty().into()));
        let shared = Arc::new(Shared { paths, state, in_use });
        let wake = Reloader::new(shared.clone(), credentials, Box::new(build)).spawn();
        Arc::new(Self { shared, wake })
    }

    /// Returns the configuration in use.
    pub fn get(&self) -> T {
        self.shared.detect_hang();
        self.shared.state.lock().value.clone()
    }

    /// Returns the watch for conns whose peers these files verify.
    pub fn watch(&self, monitor: ExpiryMonitor) -> CertificateWatch {
        CertificateWatch::new(watch::channel(self.feed()).1, monitor)
    }

    /// Returns what the configuration in use was built from.
    pub fn credentials(&self) -> Arc<Credentials> {
        self.shared.in_use.borrow().clone()
    }

    pub(super) fn feed(&self) -> CredentialsFeed {
        self.shared.in_use.subscribe()
    }

    /// Lets the thread check the files now, so that a dial uses what the program has just written. It waits
    /// for at most half a second, and not at all if the file system is known to hang.
    pub async fn catch_up(&self) {
        self.catch_up_within(CATCH_UP_TIMEOUT).await;
    }

    pub(super) async fn catch_up_within(&self, limit: Duration) {
        let Some(wake) = &self.wake else { return };
        let path = self.shared.paths.first().display();
        if self.shared.state.lock().is_stalled {
            tracing::debug!(%path, "the dial does not wait for files that hang");
            return;
        }
        let mut check = self.shared.state.lock().next_check.subscribe();
        // If the channel is full, another dial has woken the thread already.
        wake.try_send(()).unwrap_or_default();
        if timeout(limit, check.changed()).await.is_err() {
            self.shared.warn_of_stall(limit);
        }
    }

    /// Returns the result of the latest change of the files, once. A check that hangs counts as a failure.
    pub(super) fn take_renewal(&self) -> Option<Result<()>> {
        self.shared.detect_hang();
        self.shared.state.lock().renewal.take()
    }

    /// Keeps this from repeating the warning that `earlier` has given of the same certificate.
    pub(super) fn inherit_warning(&self, earlier: &Self) {
        let warning = earlier.shared.state.lock().warning.clone();
        self.shared.state.lock().warning = warning;
    }

    /// Returns why the present files are not in use.
    pub(super) fn problem(&self) -> Option<Box<str>> {
        match &self.shared.state.lock().renewal {
            Some(Err(Error::Option { problem, .. })) => Some(problem.clone()),
            _ => None,
        }
    }
}

impl<T: Send> Expiring for CertificateFiles<T> {
    fn check_expiry(&self) -> Option<Validity> {
        self.shared.detect_hang();
        self.shared.check_expiry()
    }
}

impl<T> fmt::Debug for CertificateFiles<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("CertificateFiles").field(&self.shared.paths.first()).finish()
    }
}

impl CertificatePaths {
    /// Reads the files. The credentials name no node, and the parts without a file are empty.
    pub(super) fn read(&self) -> std::result::Result<Credentials, ReadError> {
        let failed = |option| move |source| ReadError { option, source };
        let mut read = empty();
        if let Some((cert_path, key_path)) = &self.certificate {
            read.chain = read_certificates(cert_path).map_err(failed("cert"))?;
            read.key = read_certificate_key(key_path).map_err(failed("key"))?;
        }
        if let Some(ca) = &self.ca {
            read.authorities = read_certificates(ca).map_err(failed("ca"))?;
        }
        Ok(read)
    }

    fn all(&self) -> impl Iterator<Item = &Path> {
        let own = self.certificate.iter().flat_map(|(cert, key)| [cert, key]);
        own.chain(&self.ca).map(PathBuf::as_path)
    }

    /// The file that logs name.
    fn first(&self) -> &Path {
        self.all().next().unwrap_or_else(|| Path::new(""))
    }
}

impl<T> Shared<T> {
    /// The thread cannot report that it hangs, and a listener has no dials that would notice it.
    fn detect_hang(&self) {
        let mut state = self.state.lock();
        if state.checking_since.take_if(|since| since.elapsed() > CHECK_TIMEOUT).is_some() {
            let problem = format!("was not read within {CHECK_TIMEOUT:?}; check its file system");
            state.renewal = Some(Err(Error::option("cert", problem)));
            drop(state);
            self.warn_of_stall(CHECK_TIMEOUT);
        }
    }

    fn warn_of_stall(&self, limit: Duration) {
        let was_stalled = std::mem::replace(&mut self.state.lock().is_stalled, true);
        if !was_stalled {
            let path = self.paths.first().display();
            tracing::warn!(%path, "the file was not read within {limit:?}; check its file system");
        }
    }

    fn check_expiry(&self) -> Option<Validity> {
        let dates = self.state.lock().dates?;
        if self.state.lock().warning.take_due(dates, Timestamp::now()) {
            let path = self.paths.first().display();
            tracing::warn!(%path, "the certificate expires at {}; replace its files", dates.end);
        }
        Some(dates)
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        Self::option(error.option, with_causes(&error.source))
    }
}

fn empty() -> Credentials {
    let key = Zeroizing::default();
    Credentials { node: NodeId([0; 32]), chain: Vec::new(), key, authorities: Vec::new() }
}

/// How long a dial waits for a check of the files. It then uses the snapshot.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// A check that takes longer counts as a failed renewal until it ends.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
