//! The sources of a node, and what they have found.

use std::sync::Arc;

use rumormill_config::Settings;
use rumormill_discovery::AnySource;
use rumormill_gossip::Gossip;
use rumormill_primitives::{passwords::hide_passwords, sync::Mutex, task::boxed};
use rumormill_transport_api::Addr;
use tokio::{sync::watch, task::JoinSet};
use tracing::warn;

use super::{
    JoinStatus, remembered,
    screen::Screen,
    source_task::{Answer, Origin, SourceHandle, SourceStatus},
};

/// The sources of a node. Each has a task, which asks it when the join loop wants that.
pub(crate) struct Discovery {
    pub(super) screen: Arc<Screen>,
    advertised: watch::Receiver<Vec<Addr>>,
    /// `None` once the node has stopped.
    sources: Mutex<Option<Vec<Running>>>,
    /// Changes with each answer, and counts those with a new address.
    gains: watch::Sender<u64>,
}

/// Follows the answers of the sources for the join loop. The sources stop when this is dropped.
pub(super) struct Gains {
    discovery: Arc<Discovery>,
    receiver: watch::Receiver<u64>,
    seen: u64,
}

struct Running {
    handle: Arc<SourceHandle>,
    tasks: JoinSet<()>,
}

impl Discovery {
    /// Starts the sources of the settings, and those that the program has built.
    pub(super) fn start(
        screen: Screen,
        gossip: &Arc<Gossip>,
        status: &Arc<JoinStatus>,
        advertised: watch::Receiver<Vec<Addr>>,
        settings: &Settings,
        of_program: Vec<(Box<str>, AnySource)>,
    ) -> Arc<Self> {
        let screen = Arc::new(screen);
        let gains = watch::Sender::new(0);
        let discovery = Self { screen, advertised, sources: Mutex::new(None), gains };
        let run = |(name, source)| discovery.run(name, Origin::Program, source);
        let mut sources: Vec<_> = of_program.into_iter().map(run).collect();
        if let Some(dir) = &settings.node.state_dir {
            let (source, writer) =
                remembered::open(dir, gossip.clone(), status.clone(), discovery.screen.clone());
            let mut running = discovery.run(REMEMBERED.into(), Origin::Remembered, source);
            running.tasks.spawn(boxed(writer));
            sources.push(running);
        }
        *discovery.sources.lock() = Some(sources);
        discovery.configure(settings);
        Arc::new(discovery)
    }

    /// Starts and stops sources so that those of `settings` run. Returns whether any has changed.
    pub(crate) fn configure(&self, settings: &Settings) -> bool {
        let mut sources = self.sources.lock();
        let Some(sources) = &mut *sources else { return false };
        let before = sources.len();
        sources.retain(|source| match &source.handle.origin {
            Origin::Config(addr) => settings.discover.contains(addr),
            Origin::Program | Origin::Remembered => true,
        });
        let kept = sources.len();
        for addr in &settings.discover {
            let origin = Origin::Config(addr.clone());
            if sources.iter().all(|source| source.handle.origin != origin) {
                match settings.source_context(addr).build() {
                    Ok(source) => sources.push(self.run(addr.redacted().into(), origin, source)),
                    // The check of the configuration has built it before.
                    Err(error) => {
                        warn!(source = %addr.redacted(), %error, "the source cannot be built")
                    }
                }
            }
        }
        kept != before || sources.len() != kept
    }

    /// Whether there is any source, including the remembered members.
    pub(super) fn has_sources(&self) -> bool {
        !self.handles().is_empty()
    }

    /// Whether there is a source that the node has to join by.
    pub(super) fn is_configured(&self) -> bool {
        self.handles().iter().any(|source| source.origin != Origin::Remembered)
    }

    /// Has all sources asked.
    pub(super) fn ask_all(&self) {
        self.handles().iter().for_each(|source| source.ask());
    }

    /// Has the sources asked whose answer is older than their interval.
    pub(super) fn ask_stale(&self) {
        self.handles().iter().filter(|source| source.is_stale()).for_each(|source| source.ask());
    }

    /// Returns the latest answer of each source.
    pub(super) fn answers(&self) -> Vec<Answer> {
        self.handles().iter().map(|source| source.answer()).collect()
    }

    /// Returns what each source has found.
    pub(crate) fn statuses(&self) -> Vec<SourceStatus> {
        self.handles().iter().map(|source| source.status()).collect()
    }

    /// Describes a source that fails or lists no address, if the node has to join by one.
    pub(super) fn problem(&self) -> Option<String> {
        let configured = self.handles().into_iter().filter(|it| it.origin != Origin::Remembered);
        configured.map(|source| source.status()).find_map(|status| {
            let is_empty = status.asked_at.is_some() && status.found == 0;
            let problem =
                status.problem.or_else(|| is_empty.then(|| "the list is empty".into()))?;
            Some(format!("{} finds no member: {}", status.source, hide_passwords(&problem)))
        })
    }

    fn handles(&self) -> Vec<Arc<SourceHandle>> {
        self.sources.lock().iter().flatten().map(|source| source.handle.clone()).collect()
    }

    fn run(&self, name: Box<str>, origin: Origin, source: AnySource) -> Running {
        let handle =
            Arc::new(SourceHandle::new(name, origin, source.interval(), self.gains.clone()));
        let node = self.screen.node;
        let mut tasks = JoinSet::new();
        tasks.spawn(boxed(handle.clone().announce(source.clone(), node, self.advertised.clone())));
        tasks.spawn(boxed(handle.clone().run(source, self.screen.clone())));
        Running { handle, tasks }
    }
}

impl Gains {
    pub(super) fn of(discovery: Arc<Discovery>) -> Self {
        Self { receiver: discovery.gains.subscribe(), discovery, seen: 0 }
    }

    /// Waits until a source has found a new address. Cancel-safe.
    pub(super) async fn next(&mut self) {
        while *self.receiver.borrow_and_update() == self.seen {
            self.next_answer().await;
        }
        self.mark_seen();
    }

    /// Waits until a source has answered, with or without a new address. Cancel-safe.
    pub(super) async fn next_answer(&mut self) {
        self.receiver.changed().await.expect("invariant: this holds the sender");
    }

    /// Notes that the answers so far are being dialled.
    pub(super) fn mark_seen(&mut self) {
        self.seen = *self.receiver.borrow_and_update();
    }
}

impl Drop for Gains {
    fn drop(&mut self) {
        *self.discovery.sources.lock() = None;
    }
}

/// The name of the source of the members in the state directory.
const REMEMBERED: &str = "remembered";
