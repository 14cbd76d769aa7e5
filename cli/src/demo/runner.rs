//! Runs the demo: it sends commands to the nodes, handles their events, and shows what happens.

use std::{fs, io, path::Path, process, thread, time::Duration};

use rumormill_host::admin::{AdminAddr, Client, Dashboard};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::{
    Error,
    check_result::{CheckResult, all_passed},
    event::DemoEvent,
    folder::{Folder, admin_socket},
    messages::{ChildCommand, ChildConfig, now},
    plan::Plan,
    processes::Processes,
    screen::Screen,
    state::{DemoState, ProcessState},
};
use crate::{Result, signals::Signals};

/// The running demo.
pub(super) struct DemoRunner {
    pub(super) plan: Plan,
    pub(super) state: DemoState,
    pub(super) began: u64,
    // Dropped before the folder, so that no process can write there any more.
    processes: Processes,
    folder: Folder,
    /// Serves the live page until the demo ends.
    page: Option<Dashboard>,
    cluster: String,
    /// The name and the id of each node.
    ids: Vec<(String, String)>,
    screen: Screen,
    signals: Signals,
    results: Vec<CheckResult>,
}

impl DemoRunner {
    /// Creates a folder with a key for each node, and starts no process.
    pub(super) fn begin(plan: Plan, is_json: bool) -> Result<Self> {
        // First, so that a signal cannot leave the folder behind.
        let signals = Signals::new()?;
        let began = now();
        let folder = Folder::create(&format!("{}-{:x}", process::id(), began & 0xff_ffff));
        let folder = folder.map_err(|(path, source)| Error::Folder { path, source })?;
        let mut ids = Vec::new();
        for node in &plan.nodes {
            let key = SecretKey::generate();
            key.save(folder.path().join(format!("{}.key", node.name)))?;
            ids.push((node.name.to_owned(), key.node().to_string()));
        }
        // No other cluster has this name, also if several demos run at once.
        let cluster = format!("demo-{}", SecretKey::generate().node());
        let screen = Screen::new(is_json, plan.nodes.len(), began);
        let state = DemoState::new(&plan);
        let processes = Processes::new(plan.nodes.len());
        Ok(Self {
            plan,
            state,
            began,
            processes,
            folder,
            page: None,
            cluster,
            ids,
            screen,
            signals,
            results: Vec::new(),
        })
    }

    /// Runs all steps, and returns whether all checks passed.
    pub(super) async fn run(mut self) -> Result<bool> {
        self.print(
            now(),
            &DemoEvent::Opening {
                nodes: self.plan.nodes.len(),
                schemes: self.plan.schemes.clone(),
                chaos: (!self.plan.chaos.is_calm()).then(|| self.plan.chaos.to_string()),
            },
        )?;
        self.run_steps().await?;
        self.shut_down().await?;
        self.screen.end(&self.results, now())?;
        Ok(all_passed(&self.results))
    }

    /// Ends all processes, and removes their files.
    async fn shut_down(&mut self) -> Result<()> {
        for node in &mut self.state.nodes {
            if matches!(node.process, ProcessState::Starting | ProcessState::Up) {
                node.process = ProcessState::Ending;
            }
        }
        self.processes.end();
        let have_ended =
            |state: &DemoState| state.nodes.iter().all(|node| node.process.has_ended());
        self.wait_until(Duration::from_secs(5), &have_ended).await?;
        let is_gone = self.folder.remove();
        self.add_result(self.state.check_cleanup(is_gone))
    }

    /// Starts a process, and sends it the configuration of its node.
    pub(super) fn start(&mut self, at: usize) -> Result<()> {
        let pid = self.processes.start(at).map_err(|source| Error::Process { source })?;
        self.state.start(at, pid);
        let planned = &self.plan.nodes[at];
        let folder = self.folder.path().to_path_buf();
        let socket = folder.join(format!("{}.sock", planned.name));
        let listen = planned.schemes.iter().map(|scheme| {
            if is_local(scheme) {
                format!("{scheme}://{}", socket.display())
            } else {
                format!("{scheme}://127.0.0.1:0")
            }
        });
        let start = ChildConfig {
            cluster: self.cluster.clone(),
            name: planned.name.into(),
            listen: listen.collect(),
            folder,
            nodes: self.ids.clone(),
            chaos: self.plan.chaos,
        };
        self.processes.send(at, &ChildCommand::Start(start));
        Ok(())
    }

    /// Serves the live page, once the nodes are up, and tells its address.
    pub(super) async fn open_page(&mut self) -> Result<()> {
        let names: Vec<_> = self.plan.nodes.iter().map(|node| node.name).collect();
        match serve_page(self.folder.path(), &names).await {
            Ok(page) => {
                self.print(now(), &DemoEvent::Page { url: page.url().into() })?;
                self.page = Some(page);
                Ok(())
            }
            // The demo needs no page.
            Err(error) => self.note(format!("there is no live page: {error}")),
        }
    }

    pub(super) fn send(&mut self, at: usize, command: &ChildCommand) {
        self.processes.send(at, command);
    }

    /// Kills a process, and returns when.
    pub(super) fn kill(&mut self, at: usize) -> u64 {
        self.state.nodes[at].process = ProcessState::Killed;
        self.processes.kill(at)
    }

    /// Handles events until the condition holds, or a timeout that allows for a busy machine has
    /// passed. Returns whether the condition holds.
    pub(super) async fn wait_until(
        &mut self,
        base: Duration,
        condition: &dyn Fn(&DemoState) -> bool,
    ) -> Result<bool> {
        let is_calm = self.plan.chaos.is_calm();
        let timeout = scaled_timeout(base, self.plan.nodes.len(), is_calm);
        self.listen(Instant::now() + timeout, condition).await
    }

    /// Handles events for some time, and returns whether the demo can go on.
    pub(super) async fn watch(&mut self, span: Duration) -> Result<bool> {
        self.listen(Instant::now() + span, &|_| false).await?;
        Ok(self.state.error.is_none())
    }

    async fn listen(
        &mut self,
        until: Instant,
        condition: &dyn Fn(&DemoState) -> bool,
    ) -> Result<bool> {
        let mut frames = interval(FRAME);
        frames.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            if condition(&self.state) {
                return Ok(true);
            }
            if self.state.error.is_some() {
                return Ok(false);
            }
            tokio::select! {
                biased;
                () = self.signals.next() => return Err(Error::Interrupted.into()),
                _ = frames.tick() => self.screen.refresh(&self.state)?,
                event = timeout_at(until, self.processes.recv()) => match event {
                    Ok(Some((by, event))) => {
                        let at = event.at;
                        if let Some(shown) = self.state.on_event(by, event) {
                            self.print(at, &shown)?;
                        }
                    }
                    Ok(None) | Err(_) => return Ok(condition(&self.state)),
                },
            }
        }
    }

    /// Shows an event that happened at `at`, in microseconds since 1970.
    pub(super) fn print(&mut self, at: u64, event: &DemoEvent) -> Result<()> {
        self.screen.print(at, event, &self.state)
    }

    /// Shows that a step begins.
    pub(super) fn print_step(&mut self, name: &'static str, about: String) -> Result<()> {
        self.print(now(), &DemoEvent::Step { name, about })
    }

    pub(super) fn note(&mut self, text: String) -> Result<()> {
        self.print(now(), &DemoEvent::Note { text })
    }

    /// Shows the result of a check, and keeps it.
    pub(super) fn add_result(&mut self, result: CheckResult) -> Result<()> {
        self.print(now(), &DemoEvent::Check(result.clone()))?;
        self.results.push(result);
        Ok(())
    }

    /// Ends a step, and returns whether the next one can begin.
    pub(super) fn pause(&mut self) -> Result<bool> {
        self.screen.pause(&self.state, now())?;
        Ok(self.state.error.is_none() && all_passed(&self.results))
    }

    /// Adds a failure for each of these checks that has no result.
    pub(super) fn add_not_run(&mut self, names: &[&'static str]) -> Result<()> {
        let why = self.state.error.clone().unwrap_or_else(|| "an earlier check failed".into());
        let has_run = |name| self.results.iter().any(|result| result.name == name);
        let missing: Vec<_> = names.iter().filter(|name| !has_run(**name)).collect();
        missing.into_iter().try_for_each(|name| self.add_result(CheckResult::not_run(name, &why)))
    }

    /// Whether there is a second transport to which traffic can move.
    pub(super) fn can_move(&self) -> bool {
        self.plan.schemes.len() > 1
    }
}

/// Whether a transport reaches only this machine, and has paths for addresses.
fn is_local(scheme: &str) -> bool {
    let registry = Registry::linked();
    registry.is_ok_and(|registry| {
        registry.factories().any(|factory| factory.scheme == scheme && factory.caps.local_only)
    })
}

/// Returns `base` for a small cluster on an idle machine, and more for a large one, for a busy
/// machine, and if messages are lost or late.
fn scaled_timeout(base: Duration, nodes: usize, is_calm: bool) -> Duration {
    scaled(base, nodes, load(), is_calm)
}

fn scaled(base: Duration, nodes: usize, load: f64, is_calm: bool) -> Duration {
    let size = (nodes as f64 / SMALL_CLUSTER).max(1.0);
    let faults = if is_calm { 1.0 } else { 2.0 };
    base.mul_f64(size * load.clamp(1.0, MAX_LOAD_FACTOR) * faults)
}

/// Returns the load of each core; 1, if the system does not report it.
fn load() -> f64 {
    let cores = thread::available_parallelism().map_or(1, usize::from) as f64;
    let load = fs::read_to_string("/proc/loadavg").ok();
    let load = load.and_then(|load| load.split(' ').next()?.parse::<f64>().ok());
    load.map_or(1.0, |load| load / cores)
}

/// Serves the page as the first of these nodes sees the cluster, with the members that the others reach.
async fn serve_page(folder: &Path, names: &[&str]) -> io::Result<Dashboard> {
    let client = |name: &&str| Client::new(AdminAddr::Socket(admin_socket(folder, name)));
    let mut clients = names.iter().map(client);
    let first = clients.next().ok_or(io::ErrorKind::NotFound)?;
    Dashboard::start(first, clients.collect(), 0).await
}

/// The interval at which a live table is drawn.
const FRAME: Duration = Duration::from_millis(100);
/// The largest cluster that needs no more time than a single node.
const SMALL_CLUSTER: f64 = 8.0;
/// The load for which a timeout allows, at most.
const MAX_LOAD_FACTOR: f64 = 8.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_nodes_and_chaos_extend_the_timeout() {
        let base = Duration::from_secs(1);
        let check = |nodes, load, is_calm, expected| {
            assert_eq!(scaled(base, nodes, load, is_calm), Duration::from_secs(expected));
        };
        check(3, 0.1, true, 1);
        check(3, 2.0, true, 2);
        check(16, 2.0, true, 4);
        check(16, 2.0, false, 8);
        check(8, 1e9, true, 8);
    }
}
