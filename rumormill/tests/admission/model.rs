//! The commands of an operator in a random order, each with a crash, a full disk or a jump of the clock.
//!
//! Two nodes have the issuer's key, and one of them has a fault at a time. After each step:
//!
//! - a node that has known of a removal that has succeeded refuses the removed one;
//! - no name has two keys, no key two names, and no invitation two keys;
//! - a cancelled invitation gives no ticket.
//!
//! At the end, an invitation brings each machine in. `SEED=7` repeats a seed, and `SEED_FACTOR=5` runs five
//! times as many.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::PathBuf,
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::Duration,
};

use rumormill::{
    Node, NodeBuilder, NodeId,
    endpoint::{Denied, Ticket, seal::Cluster},
    tickets::Invitation,
};
use tokio::time::{Instant, sleep_until, timeout};

use super::{HOUR, Machines, converged, pause};

const SEEDS: u64 = 3;
const STEPS: usize = 20;
const ISSUERS: [&str; 2] = ["a", "b"];
const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
const YEAR: i64 = 365 * 86_400;

#[derive(Clone, Copy, Debug)]
enum Command {
    Cancel,
    Invite,
    /// A machine uses a new invitation, or any earlier one.
    Join {
        host: &'static str,
        name: Option<&'static str>,
        is_new: bool,
    },
    Remove,
    Restart(&'static str),
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Clock(i64),
    /// The issuer crashes so long after the command has begun.
    Crash(Duration),
    FullDisk(&'static str),
    None,
}

struct Model {
    machines: Machines,
    random: u64,
    nodes: BTreeMap<&'static str, Node>,
    /// The seconds by which the clock of each host is wrong.
    clocks: BTreeMap<&'static str, &'static AtomicI64>,
    invitations: Vec<(&'static str, Invitation)>,
    cancelled: BTreeSet<NodeId>,
    /// The key that each invitation has admitted.
    used: BTreeMap<NodeId, NodeId>,
    /// The names that machines have got, without those of keys whose removal was attempted.
    names: BTreeMap<NodeId, Box<str>>,
    /// The keys whose removal was attempted.
    attempted: Vec<NodeId>,
    /// The keys whose removal has succeeded, each with the hosts that were seen to know of it.
    removed: BTreeMap<NodeId, BTreeSet<&'static str>>,
}

#[test]
fn removals_hold_and_names_have_one_key_whatever_fails() {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 0..SEEDS * number("SEED_FACTOR").unwrap_or(1);
    for seed in number("SEED").map_or(all, |seed| seed..seed + 1) {
        eprintln!("SEED={seed}");
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().unwrap().block_on(Box::pin(run(seed)));
    }
}

async fn run(seed: u64) {
    let mut model = Model::new(seed).await;
    for _ in 0..STEPS {
        let issuer = model.pick(&ISSUERS);
        let command = model.command();
        let fault = model.fault();
        eprintln!("at {issuer}: {command:?} with {fault:?}");
        Box::pin(model.step(issuer, command, fault)).await;
        model.check_removals();
    }
    for host in MEMBERS {
        let issuer = model.pick(&ISSUERS);
        let invitation = model.nodes[issuer].operator().invite(HOUR).unwrap();
        model.join(host, None, &invitation).await;
    }
    converged(&Vec::from_iter(model.nodes.values())).await;
    assert_eq!(model.nodes.len(), ISSUERS.len() + MEMBERS.len());
    model.check_removals();
}

impl Model {
    async fn new(seed: u64) -> Self {
        let clock = |host| (host, &*Box::leak(Box::default()));
        let mut model = Self {
            machines: Machines::new(),
            random: seed,
            nodes: BTreeMap::new(),
            clocks: ISSUERS.into_iter().chain(MEMBERS).map(clock).collect(),
            invitations: Vec::new(),
            cancelled: BTreeSet::new(),
            used: BTreeMap::new(),
            names: BTreeMap::new(),
            attempted: Vec::new(),
            removed: BTreeMap::new(),
        };
        model.machines.dir("a").init("c", &Machines::setup("a")).unwrap();
        model.restart("a").await;
        for (host, name) in [("b", "b"), ("m1", "db")] {
            let invitation = model.nodes["a"].operator().invite(HOUR).unwrap();
            model.join(host, Some(name), &invitation).await;
        }
        model.machines.give_key(&model.path("a", "issuer.key"), &model.nodes["b"]).await;
        model.settle().await;
        model
    }

    fn command(&mut self) -> Command {
        let host = self.pick(&MEMBERS);
        let name = self.pick(&[None, Some("db"), Some("web"), Some(""), Some("b")]);
        let restarted = self.pick(&["a", "b", host]);
        self.pick(&[
            Command::Cancel,
            Command::Invite,
            Command::Join { host, name, is_new: false },
            Command::Join { host, name, is_new: true },
            Command::Join { host, name, is_new: true },
            Command::Remove,
            Command::Remove,
            Command::Restart(restarted),
        ])
    }

    fn fault(&mut self) -> Fault {
        let clock = Fault::Clock(self.pick(&[YEAR, -YEAR]));
        let crash =
            Fault::Crash(Duration::from_millis(self.pick(&[0, 1, 4, 8, 10, 12, 14, 16, 50])));
        let disk = Fault::FullDisk(self.pick(&["revocations", "journal", "issuer.key.issued"]));
        self.pick(&[clock, crash, disk, Fault::None])
    }

    async fn step(&mut self, issuer: &'static str, command: Command, fault: Fault) {
        match fault {
            Fault::Clock(seconds) => {
                self.clocks[issuer].store(seconds, Relaxed);
                self.execute(issuer, command).await;
                pause(20).await;
                self.check_removals();
                self.clocks[issuer].store(0, Relaxed);
            }
            Fault::Crash(after) => {
                let node = self.nodes[issuer].clone();
                let crash = async {
                    sleep_until(Instant::now() + after).await;
                    node.crash().await;
                };
                tokio::join!(self.execute(issuer, command), crash);
                self.restart(issuer).await;
            }
            Fault::FullDisk(file) => {
                // No file can be written where a directory is.
                let name = if file == "revocations" { "revocations.tmp" } else { file };
                let path = self.path(issuer, name);
                let aside = self.path(issuer, "aside");
                let has_file = fs::rename(&path, &aside).is_ok();
                fs::create_dir(&path).unwrap();
                self.execute(issuer, command).await;
                pause(1).await;
                fs::remove_dir(&path).unwrap();
                if has_file {
                    fs::rename(&aside, &path).unwrap();
                }
                // The node repeats what it could not write.
                pause(16).await;
            }
            Fault::None => self.execute(issuer, command).await,
        }
        self.settle().await;
    }

    async fn execute(&mut self, issuer: &'static str, command: Command) {
        let node = self.nodes[issuer].clone();
        if matches!(command, Command::Invite | Command::Join { is_new: true, .. })
            || self.invitations.is_empty()
        {
            let Ok(invitation) = node.operator().invite(24 * HOUR) else { return };
            self.invitations.push((issuer, invitation));
        }
        let (inviter, any) = self.pick(&self.invitations.clone());
        match command {
            Command::Cancel => {
                if self.nodes[inviter].operator().cancel_invitation(any.id()).await.is_ok() {
                    self.cancelled.insert(any.id());
                }
            }
            Command::Invite => (),
            Command::Join { host, name, is_new } => {
                let invitation =
                    if is_new { self.invitations.last().unwrap().1.clone() } else { any };
                self.join(host, name, &invitation).await;
            }
            Command::Remove => self.remove(issuer).await,
            Command::Restart(host) => self.restart(host).await,
        }
    }

    async fn remove(&mut self, issuer: &'static str) {
        let mut keys: Vec<_> = self.names.iter().filter(|(_, name)| &***name != "b").collect();
        keys.sort_by_key(|(_, name)| *name);
        let keys: Vec<_> =
            keys.into_iter().map(|(key, _)| *key).chain(self.attempted.last().copied()).collect();
        let key = self.pick(&keys);
        self.names.remove(&key);
        self.attempted.push(key);
        if self.nodes[issuer].operator().remove(key).await.is_ok() {
            self.removed.entry(key).or_default().insert(issuer);
        }
    }

    async fn join(&mut self, host: &'static str, name: Option<&str>, invitation: &Invitation) {
        self.stop(host).await;
        let mut setup = Machines::setup(host);
        setup.name = name.map(Into::into);
        setup.default_name = "db".into();
        let before = self.machines.saved_ticket(host);
        let dir = self.machines.dir(host);
        let joined = dir.join(invitation, &setup, self.machines.registry(host)).await;
        eprintln!("    {joined:?}");
        if let Some((ticket, _)) =
            self.machines.saved_ticket(host).filter(|it| Some(it) != before.as_ref())
        {
            assert!(!self.cancelled.contains(&invitation.id()), "it was cancelled");
            assert_eq!(*self.used.entry(invitation.id()).or_insert(ticket.node), ticket.node);
            assert!(!self.removed.contains_key(&ticket.node), "a removed key has got a ticket");
            assert!(!ticket.name.is_empty(), "{ticket:?}");
            for (key, name) in &self.names {
                assert_eq!(
                    *key == ticket.node,
                    *name == ticket.name,
                    "{ticket:?}: {key} is {name}"
                );
            }
            self.names.insert(ticket.node, ticket.name);
        }
        self.restart(host).await;
    }

    async fn stop(&mut self, host: &'static str) {
        if let Some(node) = self.nodes.remove(host) {
            node.crash().await;
            // Virtual time waits for writes that have begun.
            pause(1).await;
        }
    }

    /// Starts a host, unless it has no ticket that is valid.
    async fn restart(&mut self, host: &'static str) {
        self.stop(host).await;
        let seed = self.machines.starts.fetch_add(1, Relaxed).cast_unsigned();
        let builder = NodeBuilder::from_state_dir(&self.machines.dir(host))
            .registry(self.machines.registry(host))
            .simulated(seed, self.machines.clock.with_step(self.clocks[host]));
        match Box::pin(builder.start()).await {
            Ok(node) => drop(self.nodes.insert(host, node)),
            Err(error) => assert!(MEMBERS.contains(&host), "{error}"),
        }
        self.check_removals();
    }

    /// Waits until the issuers see each other, and list the same tickets.
    async fn settle(&self) {
        let names = async |host| {
            let records = self.nodes[host].operator().admission_records().await.unwrap();
            Vec::from_iter(records.tickets.into_iter().map(|it| (it.name, it.node)))
        };
        let sees = |one, other| {
            self.nodes[one].live_members().iter().any(|it| it.node == self.nodes[other].id())
        };
        let settled = async {
            while !(sees("a", "b") && sees("b", "a") && names("a").await == names("b").await) {
                pause(1).await;
            }
        };
        timeout(Duration::from_secs(600), settled).await.expect("the issuers agree");
    }

    fn check_removals(&mut self) {
        let issuer = self.machines.issuer_key("a");
        for (key, knowing) in &mut self.removed {
            let ticket = Ticket { node: *key, name: "".into(), not_after: u64::MAX, serial: 1 };
            let ticket = ticket.sign(&Cluster::named("c"), &issuer);
            for (host, node) in &self.nodes {
                if node.endpoint().admits(*key, &ticket) == Err(Denied::Revoked) {
                    knowing.insert(host);
                } else {
                    assert!(!knowing.contains(host), "{host} admits {key} again");
                }
            }
        }
    }

    fn path(&self, host: &str, file: &str) -> PathBuf {
        self.machines.dir(host).path().join(file)
    }

    /// Chooses by SplitMix64.
    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        items[((mixed ^ (mixed >> 31)) % items.len() as u64) as usize].clone()
    }
}
