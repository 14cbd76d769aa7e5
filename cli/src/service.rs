//! What `rumormill node` and `rumormill broker` have in common: they start from a configuration,
//! and react to signals, changed files, admin requests and the service manager.

mod config_loader;
mod descriptor_check;
mod file_reader;
mod file_watcher;
mod flags;
mod hooks;
mod sd_notify;
mod signals;
#[cfg(all(feature = "admin", unix))]
mod socket_activation;
#[cfg(feature = "broker")]
pub(crate) mod undelivered;

use std::{ops::ControlFlow, path::PathBuf, process::ExitCode, sync::Arc, time::Duration};

use rumormill_host::config::{self, Difference, Refreshed, Sources};
use rumormill_transport_api::with_causes;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

pub(super) use self::{
    config_loader::{ADMIN_ADDRESS_KEYS, LoadResult, LoadedConfig},
    flags::{ConfigArgs, FlagNames, KeyFlag, list},
    hooks::{Hooks, Reload, ReloadResult},
    sd_notify::Notifier,
};
use self::{
    config_loader::{ConfigLoader, apply},
    descriptor_check::DescriptorCheck,
    file_watcher::FileWatcher,
    signals::{ServiceSignal, ServiceSignals},
};
use crate::{Error, Result, output, signals::Signals};

/// A node or a broker.
pub(super) trait Service: Sized {
    /// How messages call it.
    const NAME: &str;
    type Loaded: LoadedConfig;
    /// What it receives, if it receives anything.
    type Inbox;

    async fn start(loaded: &Self::Loaded)
    -> std::result::Result<(Self, Self::Inbox), StartFailure>;
    fn hooks(&self) -> Hooks;
    /// The files that the configuration in force names, and that may change.
    fn watched_files(&self) -> Vec<PathBuf>;
    /// Returns the result of the latest change of the broker's certificate files, once.
    fn take_renewal(&self) -> Option<rumormill_transport_api::Result<()>>;
    /// Applies another configuration: all of it, or nothing.
    async fn reload(&self, loaded: &Self::Loaded) -> ReloadResult;
    /// Applies the configuration in force with new credentials, which does not count as a reload.
    async fn apply_credentials(&self, loaded: &Self::Loaded) -> ReloadResult;
    /// Returns what [`reload`](Self::reload) would change.
    fn check_reload(&self, loaded: &Self::Loaded) -> ReloadResult;
    /// Counts a reload whose configuration could not be read.
    fn reload_failed(&self);
}

/// Why a service did not start. Nothing is left open.
pub(super) enum StartFailure {
    /// The admin API could not start, for this reason.
    #[cfg_attr(not(feature = "admin"), expect(dead_code, reason = "this build has no admin API"))]
    Admin {
        problem: String,
        error: Error,
    },
    Config(config::Error),
    Other(Error),
}

/// Keeps a service running: reads its configuration again, and is in touch with the operator and
/// the service manager.
pub(super) struct Supervisor<C> {
    pub(super) signals: Signals,
    pub(super) hooks: Hooks,
    pub(super) notifier: Notifier,
    loader: ConfigLoader<C>,
    in_force: Arc<C>,
    watcher: FileWatcher,
    service_signals: ServiceSignals,
    descriptors: DescriptorCheck,
    polls: Interval,
    watchdog: Option<Interval>,
}

/// What a service has to react to.
pub(super) enum Wake {
    /// A signal asks the service to let its NATS clients leave, and then to stop.
    LameDuck,
    /// A second has passed.
    Poll,
    /// The configuration has to be read again, perhaps because a client of the admin API asks.
    Reload(Option<Reload>),
    /// A signal asks the service to stop.
    Stop,
}

/// Starts a service, or returns the exit code if a signal came first or the configuration is
/// invalid.
pub(super) async fn start<S: Service>(
    sources: (Sources, FlagNames),
) -> Result<ControlFlow<ExitCode, (S, S::Inbox, Supervisor<S::Loaded>)>> {
    // First, so that no signal is lost once peers know of the service.
    let mut signals = Signals::new()?;
    let service_signals = ServiceSignals::new()?;
    let (sources, flag_names) = sources;
    let mut loader = ConfigLoader::<S::Loaded>::new(sources, flag_names);
    let loaded = tokio::select! {
        biased;
        () = signals.next() => return Ok(ControlFlow::Break(ExitCode::SUCCESS)),
        loaded = loader.load() => loaded?,
    };
    let loaded = match loaded {
        Ok(loaded) => loaded,
        Err(error) => return Ok(ControlFlow::Break(loader.refuse(&error))),
    };
    apply(loaded.log());
    let loaded = loader.take_default_socket(loaded);
    let watcher = FileWatcher::of(loader.fingerprints(loader.files(loaded.watched_files())).await?);
    let started = tokio::select! {
        biased;
        () = signals.next() => return Ok(ControlFlow::Break(ExitCode::SUCCESS)),
        started = start_loaded::<S>(&mut loader, loaded) => started,
    };
    let (service, inbox, loaded) = match started {
        Ok(started) => started,
        Err(StartFailure::Config(error)) => {
            return Ok(ControlFlow::Break(loader.refuse(&error)));
        }
        Err(StartFailure::Admin { error, .. } | StartFailure::Other(error)) => return Err(error),
    };
    let notifier = Notifier::of_environment();
    let supervisor = Supervisor {
        signals,
        hooks: service.hooks(),
        watchdog: notifier.watchdog_interval().map(every),
        notifier,
        loader,
        in_force: loaded.into(),
        watcher,
        service_signals,
        descriptors: DescriptorCheck::default(),
        polls: every(POLL_INTERVAL),
    };
    Ok(ControlFlow::Continue((service, inbox, supervisor)))
}

/// Starts a service. If only its default admin socket cannot be used, it starts without admin.
/// Also returns the configuration with which it runs.
async fn start_loaded<S: Service>(
    loader: &mut ConfigLoader<S::Loaded>,
    loaded: S::Loaded,
) -> std::result::Result<(S, S::Inbox, S::Loaded), StartFailure> {
    match S::start(&loaded).await {
        Err(StartFailure::Admin { problem, .. }) if loader.has_default_socket(&loaded) => {
            output::note(format_args!(
                "this {} has no administration: {problem}; choose a socket with --admin PATH, or use --admin off",
                S::NAME
            ));
            let loaded = loader.clear_default_socket(loaded);
            S::start(&loaded).await.map(|(service, inbox)| (service, inbox, loaded))
        }
        started => started.map(|(service, inbox)| (service, inbox, loaded)),
    }
}

impl<C: LoadedConfig> Supervisor<C> {
    /// Waits for what the service has to react to. Cancel-safe: nothing is lost.
    pub(super) async fn next(&mut self) -> Wake {
        // The service has started, so its messages are a log from now on.
        output::use_time();
        loop {
            tokio::select! {
                () = self.signals.next() => return Wake::Stop,
                signal = self.service_signals.next() => match signal {
                    ServiceSignal::Reload => return Wake::Reload(None),
                    ServiceSignal::ReopenLog => {
                        output::note("SIGUSR1 has no effect: the log is no file that could be reopened");
                    }
                    ServiceSignal::LameDuck => return Wake::LameDuck,
                },
                Some(reload) = self.hooks.next() => return Wake::Reload(Some(reload)),
                _ = self.polls.tick() => return Wake::Poll,
                () = tick(&mut self.watchdog) => self.notifier.notify_watchdog(),
                is_due = self.watcher.is_due() => if is_due {
                    return Wake::Reload(None);
                },
            }
        }
    }

    /// Looks at files and descriptors, and repeats what the service manager has not taken.
    pub(super) fn poll(&mut self, service: &impl Service) {
        self.descriptors.poll();
        self.notifier.retry();
        let files = self.loader.files(service.watched_files());
        self.loader.poll_files(&mut self.watcher, files);
        self.report_renewal(service);
    }

    /// Reports a renewal of the broker's certificate as a reload, so that a refused one raises the alert.
    fn report_renewal(&mut self, service: &impl Service) {
        match service.take_renewal() {
            Some(Ok(())) => {
                output::note("renewed: the certificate files of the broker");
                // The reload ends the alert of an earlier refusal, and updates its metrics.
                self.watcher.mark_due();
            }
            // The broker has logged the reason.
            Some(Err(error)) => {
                let failed = Err(with_causes(&error));
                service.reload_failed();
                self.hooks.record_reload(&failed);
                self.notifier.reloaded(&failed);
            }
            None => (),
        }
    }

    /// Reloads the configuration, or says what would change if only that was requested.
    pub(super) async fn reload<S: Service<Loaded = C>>(
        &mut self,
        service: &S,
        request: Option<Reload>,
    ) {
        let is_dry_run = request.as_ref().is_some_and(Reload::is_dry_run);
        let result = if is_dry_run {
            self.loader.load_for_check().await.and_then(|loaded| service.check_reload(&loaded))
        } else {
            self.notifier.reloading();
            let reloaded = Box::pin(self.load_and_apply(service)).await;
            match &reloaded {
                Ok(changes) => print_changes(changes),
                Err(text) => text.lines().for_each(output::error),
            }
            self.hooks.record_reload(&reloaded);
            self.notifier.reloaded(&reloaded);
            reloaded
        };
        if let Some(request) = request {
            request.reply(result);
        }
    }

    /// Loads the configuration and applies it. If this fails, only credentials have changed.
    async fn load_and_apply<S: Service<Loaded = C>>(&mut self, service: &S) -> ReloadResult {
        let before = self.loader.files(service.watched_files());
        let result = match self.loader.reload(&mut self.watcher, before.clone()).await {
            Ok(loaded) => match service.reload(&loaded).await {
                Ok(changes) => {
                    apply(loaded.log());
                    self.in_force = loaded.into();
                    Ok(changes)
                }
                Err(refusal) => Err(self.refresh_credentials(service, Some(loaded), refusal).await),
            },
            Err(refusal) => {
                service.reload_failed();
                Err(self.refresh_credentials(service, None, refusal).await)
            }
        };
        let files = self.loader.files(service.watched_files());
        if files != before {
            self.loader.watch_files(&mut self.watcher, files).await;
        }
        result
    }

    /// Applies the credentials of a reload that was refused. Returns the refusal, with what became of them.
    async fn refresh_credentials<S: Service<Loaded = C>>(
        &mut self,
        service: &S,
        edited: Option<C>,
        refusal: String,
    ) -> String {
        let refreshed = self.loader.refresh_credentials(self.in_force.clone(), edited).await;
        let Some(Refreshed { loaded, changed, problems, .. }) = refreshed else { return refusal };
        // A broken configuration hides the problems of the files that it names.
        let problems = problems.into_iter().filter(|it| !refusal.contains(&it.fault.to_string()));
        let problems =
            self.loader.describe(&config::Error { problems: problems.collect(), more: 0 });
        let mut lines = Vec::from_iter(problems.lines().chain(refusal.lines()).map(String::from));
        if !changed.is_empty() {
            let keys = Vec::from_iter(changed).join(", ");
            lines.push(match service.apply_credentials(&loaded).await {
                Ok(_) => {
                    self.in_force = loaded.into();
                    format!("except for credentials and access, which are in force now: {keys}")
                }
                Err(error) => format!("{keys} cannot be applied either: {error}"),
            });
        }
        lines.join("\n")
    }
}

fn print_changes(changes: &[Difference]) {
    if changes.is_empty() {
        output::note(
            "reloaded: no key has changed; the files that the configuration names were read again",
        );
    }
    for Difference { key, from, to, .. } in changes {
        let [from, to] =
            [from, to].map(|it| it.as_ref().map_or_else(|| "none".into(), ToString::to_string));
        output::note(format_args!("reloaded: {key}: {from} -> {to}"));
    }
}

fn every(period: Duration) -> Interval {
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

async fn tick(interval: &mut Option<Interval>) {
    match interval {
        Some(interval) => drop(interval.tick().await),
        None => std::future::pending().await,
    }
}

/// How often files are polled, and the status is reported.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
