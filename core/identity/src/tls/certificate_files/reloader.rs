//! The thread that reads the files of a certificate again when they change.

use std::{
    mem,
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use rumormill_transport_api::{Credentials, Error, Result, excerpt, with_causes};
use tracing::{Dispatch, dispatcher, subscriber::NoSubscriber};

use super::Shared;
use crate::{
    FileVersion, Timestamp, Validity, read_certificates,
    tls::{dates::dates_of, validity},
    x509,
};

pub(super) struct Reloader<T> {
    shared: Arc<Shared<T>>,
    build: Box<Build<T>>,
    /// `None` until the files have been usable.
    in_use: Option<Arc<Credentials>>,
    /// The versions of the files at the last check.
    seen: Vec<Option<FileVersion>>,
    /// The versions of the files at the last read.
    read: Vec<Option<FileVersion>>,
    /// `None` if the files were usable at the last read.
    retry: Option<Retry>,
}

type Build<T> = dyn FnMut(&Credentials) -> Result<T> + Send;

/// When unusable files are read again.
enum Retry {
    OnChange,
    /// The system has refused the read, for example for lack of descriptors. That can end without a change
    /// of the files.
    OnNextCheck,
    /// The clock was outside the dates of one of these certificates.
    WhenValid(Vec<Validity>),
    /// They may have been refused only because the certificate in use is better.
    WhenOldExpires,
}

impl<T: Send + 'static> Reloader<T> {
    pub(super) fn new(
        shared: Arc<Shared<T>>,
        in_use: Option<Arc<Credentials>>,
        build: Box<Build<T>>,
    ) -> Self {
        // No version counts as read, since the files may have changed after the caller has read them.
        Self { shared, build, in_use, seen: Vec::new(), read: Vec::new(), retry: None }
    }

    /// Starts the thread if there are files. It runs until the sender is dropped.
    pub(super) fn spawn(mut self) -> Option<mpsc::SyncSender<()>> {
        let path = self.shared.paths.all().next()?.display().to_string();
        let (wake, woken) = mpsc::sync_channel(1);
        let log = dispatcher::get_default(Dispatch::clone);
        let spawned = thread::Builder::new().name("rumormill-certs".into()).spawn(move || {
            // If the caller has no subscriber, the program may still set a global one.
            let _log = (!log.is::<NoSubscriber>()).then(|| dispatcher::set_default(&log));
            while woken.recv_timeout(CHECK_INTERVAL) != Err(RecvTimeoutError::Disconnected) {
                self.check();
            }
        });
        if let Err(error) = spawned {
            tracing::error!(path, %error, "no thread could be started, so the file is not reloaded");
            return None;
        }
        Some(wake)
    }

    #[expect(clippy::disallowed_methods, reason = "this thread has no runtime")]
    fn check(&mut self) {
        self.shared.state.lock().checking_since = Some(Instant::now());
        let check = mem::take(&mut self.shared.state.lock().next_check);
        let versions: Vec<_> = self.shared.paths.all().map(FileVersion::of).collect();
        // A renewal writes several files, so a change is read once it has lasted for two checks. A dial
        // cannot wait that long.
        let may_read = versions == self.seen || check.receiver_count() > 0;
        self.seen = versions;
        if may_read && (self.seen != self.read || self.is_retry_due()) {
            self.reload();
        }
        self.shared.check_expiry();
        let mut state = self.shared.state.lock();
        state.is_stalled = false;
        let has_timed_out = state.checking_since.take().is_none();
        if has_timed_out && self.retry.is_none() {
            state.renewal = Some(Ok(()));
        }
    }

    fn is_retry_due(&self) -> bool {
        match &self.retry {
            None | Some(Retry::OnChange) => false,
            Some(Retry::OnNextCheck) => true,
            Some(Retry::WhenValid(chain)) => date_problem(chain).is_none(),
            Some(Retry::WhenOldExpires) => !self.is_old_valid(),
        }
    }

    fn is_old_valid(&self) -> bool {
        let old = self.shared.state.lock().dates;
        date_problem(old.as_slice()).is_none()
    }

    fn reload(&mut self) {
        let is_retry = self.read == self.seen;
        let reloaded = self.try_reload();
        self.read.clone_from(&self.seen);
        let Err((error, retry)) = reloaded else { return };
        self.retry = Some(retry);
        self.reload_authorities();
        // Without earlier files, each dial returns the error instead.
        if !is_retry && self.in_use.is_some() {
            let path = self.shared.paths.first().display();
            let problem = with_causes(&error);
            tracing::warn!(%path, problem, "the earlier certificate stays in use");
        }
        if !is_retry || self.in_use.is_none() {
            self.shared.state.lock().renewal = Some(Err(error));
        }
    }

    /// Applies the authorities beside the certificate in use. The removal of one must not wait for a renewal.
    fn reload_authorities(&mut self) -> Option<()> {
        let old = self.in_use.clone()?;
        let authorities = read_certificates(self.shared.paths.ca.as_ref()?).ok();
        let authorities = authorities.filter(|new| *new != old.authorities)?;
        let credentials = Credentials {
            node: old.node,
            chain: old.chain.clone(),
            key: old.key.clone(),
            authorities,
        };
        let value = (self.build)(&credentials).ok()?;
        self.install(credentials, value);
        Some(())
    }

    fn install(&mut self, credentials: Credentials, value: T) {
        if let Some(ca) = &self.shared.paths.ca
            && self.in_use.as_ref().is_some_and(|old| old.authorities != credentials.authorities)
        {
            let count = credentials.authorities.len();
            let logged = credentials.authorities.iter().take(MAX_LOGGED_AUTHORITIES);
            let names = logged.map(|der| subject(der)).collect::<Vec<_>>().join("; ");
            tracing::info!(path = %ca.display(), count, "the authorities are now: {names}");
        }
        let credentials = self.in_use.insert(credentials.into());
        let mut state = self.shared.state.lock();
        state.value = value;
        state.dates = validity(&credentials.chain);
        drop(state);
        // After the value, so that a dial which this causes has the new certificate.
        self.shared.in_use.send_replace(credentials.clone());
    }

    fn try_reload(&mut self) -> std::result::Result<(), (Error, Retry)> {
        let path = self.shared.paths.first().to_owned();
        let credentials = self.shared.paths.read().map_err(|error| {
            // A missing file gets another version when it appears.
            let is_refused =
                matches!(error.source, crate::Error::Io { .. }) && !self.seen.contains(&None);
            (error.into(), if is_refused { Retry::OnNextCheck } else { Retry::OnChange })
        })?;
        let is_in_use = self.in_use.as_ref().is_some_and(|old| {
            old.chain == credentials.chain
                && old.key == credentials.key
                && old.authorities == credentials.authorities
        });
        // Later, even the same contents count as a renewal: they may replace files that were refused.
        if is_in_use && self.read.is_empty() {
            tracing::debug!(?path, "the files have the certificate that is in use");
            return Ok(());
        }
        let value = self.build_renewal(&credentials)?;
        tracing::debug!(?path, "read the files of a certificate again");
        self.retry = None;
        self.install(credentials, value);
        self.shared.state.lock().renewal = Some(Ok(()));
        Ok(())
    }

    /// Refuses to replace a valid certificate by one that is not valid now. If neither is valid by this
    /// machine's clock, the new one has the better chance with the peer.
    fn build_renewal(&mut self, new: &Credentials) -> std::result::Result<T, (Error, Retry)> {
        let chain: Vec<_> = new.chain.iter().filter_map(|der| dates_of(der)).collect();
        let is_old_valid = self.is_old_valid();
        let Some(problem) = date_problem(&chain) else {
            let retry = if is_old_valid { Retry::WhenOldExpires } else { Retry::OnChange };
            return (self.build)(new).map_err(|error| (error, retry));
        };
        let built =
            if is_old_valid { Err(Error::option("cert", problem)) } else { (self.build)(new) };
        built.map_err(|error| (error, Retry::WhenValid(chain)))
    }
}

fn date_problem(chain: &[Validity]) -> Option<String> {
    chain.iter().find_map(|dates| dates.problem(Timestamp::now()))
}

/// Returns the texts in the subject of a certificate.
fn subject(certificate: &[u8]) -> String {
    let attributes = x509::subject(certificate).into_iter().flatten();
    let texts = attributes.filter_map(|pair| x509::values(pair).nth(1));
    let texts: Vec<_> = texts.map(|(_, text)| String::from_utf8_lossy(text)).collect();
    excerpt(&texts.join(", "))
}

/// A bundle of a system has more than a hundred.
const MAX_LOGGED_AUTHORITIES: usize = 16;
/// How often the thread checks the metadata of the files.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
