//! The members that a node keeps in the file `members` of its state directory, so that it finds its cluster
//! when all seeds are gone.
//!
//! A member that has gone stays for a while. Otherwise the last nodes of a cluster that shuts down would
//! remember only each other. One that an operator has had forgotten or removed goes at once.
//!
//! A comment behind its addresses marks a member that has left in order, or that the node has given up on after a
//! restart. It is still dialled, but not waited for.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rand::seq::SliceRandom;
use rumormill_discovery::{
    AnySource, Candidate, Error, MAX_LIST_BYTES, Source, Template, parse_list,
};
use rumormill_gossip::{Event, Gossip, MemberInfo, MemberStatus};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, NodeId, with_causes};
use tokio::{
    sync::{
        Notify, OnceCell,
        broadcast::{self, error::RecvError},
    },
    task::spawn_blocking,
    time::{Instant, sleep_until, timeout_at},
};

use super::{Discovery, JoinStatus, screen::Screen};
use crate::{
    addresses::{OwnAddressReader, ip_of},
    member_lookup::find,
    tickets::{StateDir, replace_file},
};

/// Returns the source of the members that are remembered in `dir`, and the task that writes them.
pub(super) fn open(
    dir: &Path,
    gossip: Arc<Gossip>,
    status: Arc<JoinStatus>,
    screen: Arc<Screen>,
) -> (AnySource, impl Future<Output = ()> + use<>) {
    let store =
        Arc::new(Store { path: dir.join(FILE), state: OnceCell::new(), shrunk: Notify::new() });
    (AnySource::new(Remembered(store.clone())), store.keep_current(gossip, status, screen))
}

/// Reads the members that are remembered in `dir`. The source reports a file that is damaged.
pub(crate) fn saved_members(dir: &Path) -> Vec<Candidate> {
    read(&dir.join(FILE)).0.candidates()
}

/// The members of the node's last run, as the file had them at the start.
#[derive(Default)]
pub(super) struct LastMembers(Members);

impl LastMembers {
    pub(super) fn read(dir: Option<&Path>) -> Self {
        dir.map_or_else(Self::default, |dir| Self(read(&dir.join(FILE)).0))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.0.is_empty()
    }

    /// Counts those that may still be running: they have not left, and no dial has shown that they are gone.
    pub(super) fn count_silent(&self, discovery: &Discovery, status: &JoinStatus) -> usize {
        let own_addrs = discovery.screen.own_addrs.as_ref().filter(|_| !self.is_empty());
        let Some(own) = own_addrs.map(OwnAddressReader::read) else { return 0 };
        // Names are dialled at the addresses that the source has found for them.
        let resolved = discovery.answers().into_iter().find(|answer| answer.is_remembered);
        let resolved = resolved.unwrap_or_default().candidates;
        let is_gone = |node: NodeId, entry: &Entry| {
            // Docker gives many hosts the same addresses, and this machine or its gateway would refuse a dial of those.
            // So only the member's best IP address counts, and one of this machine only if it has no other.
            let is_local = entry.addrs.iter().all(|addr| own.is_on_this_machine(addr));
            let of_member = resolved.iter().filter(|candidate| candidate.node == Some(node));
            let addrs = of_member.map(|candidate| &candidate.addr);
            let mut addrs =
                addrs.filter(|addr| is_local || !own.is_on_this_machine(addr)).peekable();
            let best = addrs.peek().copied().and_then(ip_of);
            addrs.any(|addr| {
                ip_of(addr) == best && (own.contains(addr) || status.has_answered(addr))
            })
        };
        self.0.0.iter().filter(|(node, entry)| !entry.has_left && !is_gone(**node, entry)).count()
    }
}

impl StateDir {
    /// Whether a node that starts from this directory has members of its last run to dial.
    #[doc(hidden)]
    pub fn has_members(&self) -> bool {
        !saved_members(self.path()).is_empty()
    }
}

struct Remembered(Arc<Store>);

struct Store {
    path: PathBuf,
    /// Read from the file by the first call.
    state: OnceCell<Mutex<State>>,
    shrunk: Notify,
}

struct State {
    members: Members,
    /// Why the file was not read or written.
    problem: Option<String>,
}

#[derive(Debug, Default)]
struct Members(BTreeMap<NodeId, Entry>);

#[derive(Debug, Default)]
struct Entry {
    addrs: Vec<Addr>,
    gone_since: Option<Instant>,
    has_left: bool,
}

impl Source for Remembered {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        let state = self.0.state().await.lock();
        match &state.problem {
            Some(problem) => Err(Error::partial(state.members.candidates(), &**problem)),
            None => Ok(state.members.candidates()),
        }
    }

    async fn changed(&self) {
        self.0.shrunk.notified().await;
    }
}

impl Store {
    async fn state(&self) -> &Mutex<State> {
        let read = async || {
            let path = self.path.clone();
            let read = spawn_blocking(move || read(&path)).await;
            let (members, error) = read.unwrap_or_default();
            let path = self.path.display();
            let problem = error.map(|error| format!("{path}: {error}; the file may be deleted"));
            Mutex::new(State { members, problem })
        };
        self.state.get_or_init(read).await
    }

    /// Writes the file when the members have changed it: at once at first, after a removal and when it matters for
    /// the wait of the next start, and otherwise once a minute at most.
    async fn keep_current(
        self: Arc<Self>,
        gossip: Arc<Gossip>,
        status: Arc<JoinStatus>,
        screen: Arc<Screen>,
    ) {
        let mut events = gossip.events();
        let mut urgent_events = gossip.events();
        let mut removals = gossip.internals().removals().subscribe();
        let state = self.state().await;
        let mut written = state.lock().members.text();
        let mut debt_until = Instant::now();
        loop {
            let live = gossip.live_members();
            let mut pause = MIN_PAUSE + PAUSE_PER_MEMBER.saturating_mul(live.len() as u32);
            let live = live.into_iter().map(|member| (member.node, member.addresses)).collect();
            state.lock().members.update(live, |addr| screen.may_allow(addr), Instant::now());
            let has_cluster = status.has_cluster.initialized();
            gossip.read_members(|all| state.lock().members.note_leaves(all, has_cluster));
            let text = state.lock().members.text();
            if text != written {
                let problem = self.write(text.clone()).await.err();
                if problem.is_none() {
                    written = text;
                }
                state.lock().problem = problem;
                // Urgent writes do not wait, and must not delay later ones for more than an interval.
                let now = Instant::now();
                debt_until =
                    debt_until.clamp(now, now + WRITE_INTERVAL * WRITE_BURST) + WRITE_INTERVAL;
                let debt = debt_until - now;
                pause = pause.max(debt.saturating_sub(WRITE_INTERVAL * WRITE_BURST));
            }
            let earliest = Instant::now() + pause;
            let next_event = async {
                sleep_until(earliest).await;
                timeout_at(earliest + WRITE_INTERVAL, events.recv()).await
            };
            tokio::select! {
                biased;
                Ok(node) = removals.recv() => {
                    state.lock().members.0.remove(&node);
                    self.shrunk.notify_one();
                }
                _ = status.has_cluster.wait(), if !has_cluster => (),
                true = next_urgent(&mut urgent_events, state) => (),
                event = next_event => if matches!(event, Ok(Err(RecvError::Closed))) { return },
            }
            // The members that are read next include all events so far.
            events = events.resubscribe();
        }
    }

    async fn write(&self, text: String) -> Result<(), String> {
        let path = self.path.clone();
        match spawn_blocking(move || replace_file(&path, text.as_bytes())).await {
            Ok(Err(error)) => Err(with_causes(&error) + "; check the disk and the permissions"),
            Ok(Ok(())) | Err(_) => Ok(()),
        }
    }
}

/// Waits for an event that changes which members the next start waits for. Returns false when membership ends.
/// Cancel-safe.
async fn next_urgent(events: &mut broadcast::Receiver<Event>, state: &Mutex<State>) -> bool {
    loop {
        let event = events.recv().await;
        let members = &state.lock().members.0;
        let is_urgent = match event {
            Ok(Event::Left(node)) => members.get(&node).is_some_and(|entry| !entry.has_left),
            // It may be one of those that have left, with a new key.
            Ok(Event::Joined(_) | Event::Returned(_)) => members.values().any(|it| it.has_left),
            Ok(_) => false,
            Err(error) => return error != RecvError::Closed,
        };
        if is_urgent {
            return true;
        }
    }
}

/// Returns the members of a file, as far as it can be read, and what is wrong with it.
fn read(path: &Path) -> (Members, Option<Error>) {
    let mut bytes = Vec::new();
    let limit = MAX_LIST_BYTES as u64 + 1;
    if let Err(error) = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes))
        && error.kind() != io::ErrorKind::NotFound
    {
        return (Members::default(), Some(Error::failed(error.to_string())));
    }
    let (mut members, error) = match parse_list(&bytes, &Template::default()) {
        Ok(found) => (Members::of(&found), None),
        Err(error) => (Members::of(error.found()), Some(error)),
    };
    for line in String::from_utf8_lossy(&bytes).lines() {
        let node = line.strip_suffix(LEFT).and_then(|rest| rest.rsplit(' ').next()?.parse().ok());
        if let Some(entry) = node.and_then(|node: NodeId| members.0.get_mut(&node)) {
            entry.has_left = true;
        }
    }
    (members, error)
}

impl Members {
    fn of(candidates: &[Candidate]) -> Self {
        let mut members = BTreeMap::<_, Entry>::new();
        for candidate in candidates.iter().take(MAX_MEMBERS * MAX_ADDRS) {
            if let Some(node) = candidate.node {
                members.entry(node).or_default().addrs.push(candidate.addr.clone());
            }
        }
        Self(members.into_iter().take(MAX_MEMBERS).collect())
    }

    /// Returns the content of the file.
    fn text(&self) -> String {
        let line = |candidate: &Candidate| {
            let has_left = candidate.node.is_some_and(|node| self.0[&node].has_left);
            format!("{candidate}{}\n", if has_left { LEFT } else { "" })
        };
        HEAD.to_owned() + &self.candidates().iter().map(line).collect::<String>()
    }

    /// Takes over which members have left. After a restart, gossip no longer lists those of the last run. They count
    /// as gone once the node has a cluster without them, or else each later start would wait for them again.
    fn note_leaves(&mut self, listed: &[MemberInfo], has_cluster: bool) {
        for (node, entry) in &mut self.0 {
            entry.has_left = match find(listed, *node) {
                Some(member) => member.status() == MemberStatus::Left,
                None => entry.has_left || has_cluster,
            };
        }
    }

    fn candidates(&self) -> Vec<Candidate> {
        let addrs =
            self.0.iter().flat_map(|(node, entry)| entry.addrs.iter().map(move |a| (node, a)));
        addrs.map(|(node, addr)| Candidate::new(addr.clone()).with_node(*node)).collect()
    }

    /// Keeps the members that are still live, adds random others while there is room, and then keeps those
    /// that have gone lately. A node that is alone forgets nothing.
    fn update(
        &mut self,
        mut live: Vec<(NodeId, Vec<Addr>)>,
        may_dial: impl Fn(&Addr) -> bool,
        now: Instant,
    ) {
        if live.is_empty() {
            return;
        }
        live.shuffle(&mut rand::rng());
        live.sort_by_key(|(node, _)| !self.0.contains_key(node));
        let entries = live.into_iter().filter_map(|(node, addrs)| {
            let addrs: Vec<_> = addrs.into_iter().filter(&may_dial).take(MAX_ADDRS).collect();
            (!addrs.is_empty()).then_some((node, Entry { addrs, ..Entry::default() }))
        });
        let former = std::mem::replace(&mut self.0, entries.take(MAX_MEMBERS).collect());
        for (node, mut entry) in former {
            let is_recent = now < *entry.gone_since.get_or_insert(now) + GONE_TIMEOUT;
            if is_recent && self.0.len() < MAX_MEMBERS {
                self.0.entry(node).or_insert(entry);
            }
        }
    }
}

const FILE: &str = "members";
const HEAD: &str = "# Members that this node dials at its next start. The node writes this file.\n";
const LEFT: &str = " # left";
const MAX_MEMBERS: usize = 32;
/// The addresses of one member that are kept, the best first.
const MAX_ADDRS: usize = 3;
/// How long a member that has gone is kept.
const GONE_TIMEOUT: Duration = Duration::from_secs(600);
const WRITE_INTERVAL: Duration = Duration::from_secs(60);
/// The writes that need not wait for that interval, so that a cluster is remembered while it forms.
const WRITE_BURST: u32 = 16;
/// The pause between two looks at the members, whose cost grows with their number.
const MIN_PAUSE: Duration = Duration::from_millis(20);
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn update(members: &mut Members, live: Range<u8>, now: Instant) -> Vec<u8> {
        let addrs = |id| (0..5).map(|port| format!("mem://{id}:{port}").parse().unwrap()).collect();
        let live = live.map(|id| (NodeId([id; 32]), addrs(id))).collect();
        members.update(live, |addr| !addr.rest().ends_with(":0"), now);
        members.0.keys().map(|node| node.0[0]).collect()
    }

    #[test]
    fn members_that_have_gone_stay_for_a_while_and_for_good_if_the_node_is_alone() {
        let (mut members, now) = (Members::default(), Instant::now());
        assert_eq!(update(&mut members, 0..3, now), [0, 1, 2]);
        assert_eq!(update(&mut members, 2..3, now + GONE_TIMEOUT), [0, 1, 2]);
        assert_eq!(update(&mut members, 0..0, now + 9 * GONE_TIMEOUT), [0, 1, 2]);
        assert_eq!(update(&mut members, 1..3, now + 9 * GONE_TIMEOUT), [1, 2]);
        let addrs: Vec<_> = members.candidates().iter().map(|it| it.addr.to_string()).collect();
        assert_eq!(addrs[..4], ["mem://1:1", "mem://1:2", "mem://1:3", "mem://2:1"]);
    }

    #[test]
    fn a_large_cluster_has_a_steady_sample_of_live_members() {
        let (mut members, now) = (Members::default(), Instant::now());
        let sample = update(&mut members, 0..100, now);
        assert_eq!(sample.len(), MAX_MEMBERS);
        assert_eq!(update(&mut members, 0..200, now), sample);
        assert!(update(&mut members, 100..200, now).iter().all(|id| *id >= 100));
    }
}
