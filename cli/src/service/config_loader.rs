//! Loads the configuration of a node or a broker, at the start and at each reload.

use std::{
    marker::PhantomData,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use rumormill_host::config::{
    self, Fault, Format, Level, Log, Origin, Problem, Refreshed, Setting, Sources,
};
use rumormill_registry::Registry;
use rumormill_transport_api::with_causes;
use tracing::level_filters::LevelFilter;

use super::{
    file_reader::{FileReader, ReadTimeout},
    file_watcher::{FileWatcher, Fingerprint, Polled, fingerprints},
    flags::FlagNames,
};
use crate::{
    Error, Result,
    output::{self, log},
};

/// A loaded configuration, or everything that is wrong with it.
pub(crate) type LoadResult<K> = std::result::Result<K, config::Error>;

/// A loaded configuration, of a node or of a broker.
pub(crate) trait LoadedConfig: Sized + Send + Sync + 'static {
    /// The hint for a start that fails without a file.
    const NO_FILE: &str;

    fn load(sources: &Sources, registry: &Registry) -> LoadResult<Self>;
    /// Loads an edit for its admission and its access lists alone, even if a certificate has expired.
    fn load_access(sources: &Sources, registry: &Registry) -> LoadResult<Self>;
    /// Reads its credentials again, with the admission and the access lists of a refused edit.
    fn refresh_credentials(&self, edited: Option<&Self>) -> Refreshed<Self>;
    fn settings(&self) -> Vec<Setting>;
    fn log(&self) -> &Log;
    fn admin(&mut self) -> &mut config::Admin;
    /// The admin socket, unless the configuration sets one.
    #[cfg(feature = "admin")]
    fn default_socket() -> PathBuf;
    /// The files that it names and that may change while it is in force.
    fn watched_files(&self) -> Vec<PathBuf>;
}

/// Loads a configuration from its sources.
#[derive(Debug)]
pub(super) struct ConfigLoader<K> {
    sources: Arc<Sources>,
    flag_names: FlagNames,
    reader: FileReader,
    kind: PhantomData<fn() -> K>,
    /// The admin socket that is used if the configuration sets none.
    default_socket: Option<PathBuf>,
    /// Whether the last reload has failed for a cause that may end without a change of the watched files.
    awaits_repair: bool,
}

impl<K: LoadedConfig> ConfigLoader<K> {
    pub(super) fn new(sources: Sources, flag_names: FlagNames) -> Self {
        let reader = FileReader::with_timeout(READ_TIMEOUT);
        let sources = sources.into();
        Self {
            sources,
            flag_names,
            reader,
            kind: PhantomData,
            default_socket: None,
            awaits_repair: false,
        }
    }

    /// Reads all sources. Nothing is opened or changed.
    ///
    /// # Errors
    /// The outer error, if this build has no transports or a file is not read in time; the inner
    /// one, if the configuration is invalid.
    pub(super) async fn load(&self) -> Result<LoadResult<K>> {
        let registry = Registry::linked()?;
        let sources = self.sources.clone();
        let loaded = self.reader.read(move || K::load(&sources, &registry)).await;
        let loaded = loaded.map_err(|timeout| self.read_timeout(timeout))?;
        Ok(loaded.map(|loaded| self.with_default_socket(loaded)))
    }

    /// Returns the fingerprints of files.
    ///
    /// # Errors
    /// [`Error::ReadTimeout`].
    pub(super) async fn fingerprints(&self, files: Vec<PathBuf>) -> Result<Vec<Fingerprint>> {
        let fingerprints = self.reader.read(move || fingerprints(&files)).await;
        fingerprints.map_err(|timeout| self.read_timeout(timeout))
    }

    /// Takes the fingerprints of the files, and then reads them, so that a change in between is
    /// noticed.
    ///
    /// # Errors
    /// A line for each problem. Nothing was changed.
    pub(super) async fn reload(
        &mut self,
        watcher: &mut FileWatcher,
        files: Vec<PathBuf>,
    ) -> std::result::Result<K, String> {
        // A file that the configuration names is read again when it has changed.
        if !watcher.take_due() {
            self.check_readable_again()?;
        }
        match self.fingerprint_and_load(watcher, files).await {
            Ok(loaded) => {
                self.awaits_repair = loaded.as_ref().is_err_and(may_be_of_named_file);
                loaded.map_err(|error| self.describe(&error) + UNCHANGED)
            }
            Err(error) => {
                // So that they are read again once the file system responds.
                watcher.mark_unread();
                Err(with_causes(&error) + UNCHANGED)
            }
        }
    }

    async fn fingerprint_and_load(
        &self,
        watcher: &mut FileWatcher,
        files: Vec<PathBuf>,
    ) -> Result<LoadResult<K>> {
        watcher.mark_read(self.fingerprints(files).await?);
        self.load().await
    }

    /// Reads the credentials of the configuration in force again. Returns `None` if its files hang.
    pub(super) async fn refresh_credentials(
        &self,
        in_force: Arc<K>,
        edited: Option<K>,
    ) -> Option<Refreshed<K>> {
        let sources = self.sources.clone();
        let refresh = move || {
            let edited =
                edited.or_else(|| K::load_access(&sources, &Registry::linked().ok()?).ok());
            in_force.refresh_credentials(edited.as_ref())
        };
        self.reader.read(refresh).await.ok()
    }

    /// Loads what a reload would apply.
    ///
    /// # Errors
    /// A line for each problem.
    pub(super) async fn load_for_check(&self) -> std::result::Result<K, String> {
        self.check_readable_again()?;
        let loaded = self.load().await.map_err(|error| with_causes(&error))?;
        loaded.map_err(|error| self.describe(&error) + UNCHANGED)
    }

    fn check_readable_again(&self) -> std::result::Result<(), String> {
        if self.sources.is_from_pipe() { Err(FROM_PIPE.to_owned() + UNCHANGED) } else { Ok(()) }
    }

    /// Watches other files from now on, since the configuration has named them.
    pub(super) async fn watch_files(&self, watcher: &mut FileWatcher, files: Vec<PathBuf>) {
        match self.fingerprints(files).await {
            Ok(fingerprints) => watcher.mark_read(fingerprints),
            Err(_) => watcher.mark_unread(),
        }
    }

    /// Starts to poll the files, unless a read is running.
    pub(super) fn poll_files(&self, watcher: &mut FileWatcher, files: Vec<PathBuf>) {
        if files.is_empty() && !self.awaits_repair {
            return;
        }
        let refused = self.awaits_repair.then(|| self.sources.clone());
        // These attempts are silent, since the failure is logged already.
        let poll = move || Polled {
            is_repaired: refused.is_some_and(|sources| Self::is_valid(&sources)),
            fingerprints: fingerprints(&files),
        };
        watcher.begin(|| self.reader.begin(poll));
    }

    fn is_valid(sources: &Sources) -> bool {
        Registry::linked().is_ok_and(|registry| K::load(sources, &registry).is_ok())
    }

    fn read_timeout(&self, ReadTimeout { within }: ReadTimeout) -> Error {
        Error::ReadTimeout { file: self.sources.file.clone(), within }
    }

    /// Chooses the admin socket, unless the configuration sets one: the socket that the service
    /// manager has opened, or else the default one.
    pub(super) fn take_default_socket(&mut self, mut loaded: K) -> K {
        let is_set = !is_admin_unset(&loaded);
        let configured = is_set.then_some(loaded.admin().socket.as_deref());
        self.default_socket = Self::choose_socket(configured);
        self.with_default_socket(loaded)
    }

    #[cfg(all(feature = "admin", unix))]
    fn choose_socket(configured: Option<Option<&Path>>) -> Option<PathBuf> {
        super::socket_activation::socket(configured).or_else(|| Some(K::default_socket()))
    }

    #[cfg(all(feature = "admin", not(unix)))]
    fn choose_socket(_: Option<Option<&Path>>) -> Option<PathBuf> {
        Some(K::default_socket())
    }

    #[cfg(not(feature = "admin"))]
    fn choose_socket(_: Option<Option<&Path>>) -> Option<PathBuf> {
        #[cfg(unix)]
        crate::passed_sockets::close_all().iter().for_each(output::note);
        None
    }

    /// Removes the default admin socket, so that the program runs without admin.
    pub(super) fn clear_default_socket(&mut self, mut loaded: K) -> K {
        self.default_socket = None;
        loaded.admin().socket = None;
        loaded
    }

    /// Whether the admin socket is the default one, and not one that the configuration sets.
    pub(super) fn has_default_socket(&self, loaded: &K) -> bool {
        self.default_socket.is_some() && is_admin_unset(loaded)
    }

    fn with_default_socket(&self, mut loaded: K) -> K {
        if is_admin_unset(&loaded) {
            loaded.admin().socket.clone_from(&self.default_socket);
        }
        loaded
    }

    /// Returns a line for each problem.
    pub(super) fn describe(&self, error: &config::Error) -> String {
        let mut lines: Vec<_> =
            error.problems.iter().map(|it| self.flag_names.describe(it)).collect();
        if error.more > 0 {
            lines.push(format!("and {} more", error.more));
        }
        lines.join("\n")
    }

    /// Prints why the program cannot start, and a hint if no file was named. Returns the exit code.
    pub(super) fn refuse(&self, error: &config::Error) -> ExitCode {
        self.describe(error).lines().for_each(output::error);
        let is_missing = |problem: &Problem| problem.origin == Origin::Default;
        if self.sources.file.is_none() && error.problems.iter().any(is_missing) {
            output::note(K::NO_FILE);
        }
        ExitCode::from(USAGE)
    }

    /// Returns the files that are watched for changes: that of the configuration, unless it is a
    /// pipe, and those that it names.
    pub(super) fn files(&self, named: Vec<PathBuf>) -> Vec<PathBuf> {
        let file = self.sources.file.iter().filter(|_| !self.sources.is_from_pipe());
        file.cloned().chain(named).collect()
    }
}

/// Whether a file that the configuration names may be the cause. A transport checks the files of its addresses.
fn may_be_of_named_file(error: &config::Error) -> bool {
    let mut faults = error.problems.iter().map(|problem| &problem.fault);
    faults.any(|fault| matches!(fault, Fault::File { .. } | Fault::Transport { .. }))
}

/// The program opens its default socket unless one of these keys is set.
pub(crate) const ADMIN_ADDRESS_KEYS: [&str; 2] = ["admin.socket", "admin.tcp"];

/// Whether neither admin.socket nor admin.tcp is set; `off` counts as set.
fn is_admin_unset(loaded: &impl LoadedConfig) -> bool {
    let settings = loaded.settings();
    let is_default = |key: &str| {
        let setting = settings.iter().find(|setting| &*setting.key == key);
        setting.is_none_or(|setting| setting.origin == Origin::Default)
    };
    ADMIN_ADDRESS_KEYS.into_iter().all(is_default)
}

/// Applies the log section to the program.
pub(super) fn apply(log: &Log) {
    log::set_level(match log.level {
        Level::Off => LevelFilter::OFF,
        Level::Error => LevelFilter::ERROR,
        Level::Warn => LevelFilter::WARN,
        Level::Info => LevelFilter::INFO,
        Level::Debug => LevelFilter::DEBUG,
        Level::Trace => LevelFilter::TRACE,
    });
    output::use_json(log.format == Format::Json);
}

const FROM_PIPE: &str = "\
the configuration came from a pipe, which cannot be read again; restart with the new one, or name a file by --config";
const UNCHANGED: &str = "\nnothing was changed";
/// How long files may take to be read. It is shorter than the watchdog timeout of a service
/// manager.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// What clap exits with, too.
const USAGE: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_timeout_names_the_file() {
        let text = |file| Error::ReadTimeout { file, within: Duration::from_secs(5) }.to_string();
        let hint = "was not read within 5s; see whether its file system answers, and try again";
        assert_eq!(text(None), format!("what the configuration names {hint}"));
        assert_eq!(text(Some("/a.toml".into())), format!("/a.toml, or what it names, {hint}"));
    }
}
