//! The commands of an operator in a random order, each with a crash, a full disk or a jump of the clock.
//!
//! Two nodes have the issuer's key. In each step one machine has a fault: an issuer or a member. After each step:
//!
//! - a node that has known of a removal that has succeeded refuses the removed one;
//! - no name has two keys, and no key two names or two machines;
//! - no invitation admits two keys, and a cancelled one gives no ticket.
//!
//! At the end, an invitation brings each machine in. `SEED=7` repeats the steps of a seed, with other keys, and
//! `SEED_FACTOR=5` runs five times as many.

mod machine;
mod step;

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    sync::atomic::{AtomicI64, Ordering::Relaxed},
    time::Duration,
};

use rumormill::{
    Node, NodeId,
    endpoint::{Denied, Ticket},
    identity::SecretKey,
    tickets::Invitation,
};
use rumormill_endpoint::seal::Cluster;
use rumormill_testkit::quick_or_full;
use tokio::time::{Instant, sleep_until, timeout};

use self::step::{Before, Command, Fault, Random, Step};
use super::{HOUR, Machines, WAIT, converged, pause};

const SEEDS: u64 = 3;
const STEPS: usize = 20;
const ISSUERS: [Host; 2] = ["a", "b"];
const MEMBERS: [Host; 3] = ["m1", "m2", "m3"];

type Host = &'static str;

struct Model {
    machines: Machines,
    random: Random,
    nodes: BTreeMap<Host, Node>,
    /// The seconds by which the clock of each host is wrong.
    clocks: BTreeMap<Host, &'static AtomicI64>,
    invitations: Vec<(Host, Invitation)>,
    cancelled: BTreeSet<NodeId>,
    /// The key that each invitation has admitted.
    used: BTreeMap<NodeId, NodeId>,
    /// The names that machines have got, without those of keys whose removal was attempted.
    names: BTreeMap<NodeId, Box<str>>,
    /// The key whose removal was attempted last.
    attempted: Option<NodeId>,
    /// The keys whose removal has succeeded, each with the hosts that were seen to know of it.
    removed: BTreeMap<NodeId, BTreeSet<Host>>,
}

#[test]
fn removals_hold_and_names_have_one_key_whatever_fails() {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 0..quick_or_full(1, SEEDS) * number("SEED_FACTOR").unwrap_or(1);
    for seed in number("SEED").map_or(all, |seed| seed..seed + 1) {
        eprintln!("SEED={seed}");
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().unwrap().block_on(Box::pin(run(seed)));
    }
}

async fn run(seed: u64) {
    let mut model = Box::pin(Model::new(seed)).await;
    for _ in 0..STEPS {
        let step = model.random.step();
        eprintln!("{step:?}");
        Box::pin(model.step(step)).await;
    }
    for host in MEMBERS {
        let issuer = model.random.pick(&ISSUERS);
        let invitation = model.nodes[issuer].operator().invite(HOUR).unwrap();
        model.stop(host).await;
        assert!(model.join(host, None, &invitation, None).await, "{host}");
        model.restart(host).await;
    }
    assert_eq!(model.nodes.len(), ISSUERS.len() + MEMBERS.len());
    converged(&Vec::from_iter(model.nodes.values())).await;
    model.settle().await;
}

impl Model {
    async fn new(seed: u64) -> Self {
        let clock = |host| (host, &*Box::leak(Box::default()));
        let mut model = Self {
            machines: Machines::new(),
            random: Random(seed),
            nodes: BTreeMap::new(),
            clocks: ISSUERS.into_iter().chain(MEMBERS).map(clock).collect(),
            invitations: Vec::new(),
            cancelled: BTreeSet::new(),
            used: BTreeMap::new(),
            names: BTreeMap::new(),
            attempted: None,
            removed: BTreeMap::new(),
        };
        model.machines.dir("a").init("c", &Machines::setup("a")).unwrap();
        model.restart("a").await;
        for (host, name) in [("b", "b"), ("m1", "db")] {
            let invitation = model.nodes["a"].operator().invite(HOUR).unwrap();
            assert!(model.join(host, Some(name), &invitation, None).await);
            model.restart(host).await;
            model.invitations.push(("a", invitation));
        }
        model.machines.give_key(&model.path("a", "issuer.key"), &model.nodes["b"]).await;
        model.settle().await;
        WAIT.until(|| model.machines.remembers("a", "b")).await;
        for host in ISSUERS {
            model.copy(host, &backup_of(host));
        }
        // So each of these backups lacks a removal.
        let key = SecretKey::generate().node();
        model.nodes["a"].operator().remove(key).await.unwrap();
        model.removed.insert(key, BTreeSet::new());
        model.settle().await;
        model
    }

    async fn step(&mut self, step: Step) {
        let Step { issuer, command, victim, fault, .. } = step;
        self.prepare(step).await;
        match fault {
            Fault::Clock(seconds) => {
                self.clocks[victim].store(seconds, Relaxed);
                self.execute(step, None).await;
                pause(20).await;
                self.check_removals();
                self.clocks[victim].store(0, Relaxed);
            }
            Fault::Crash(after) if victim == step.actor() => {
                self.execute(step, Some(after)).await;
                self.restart(victim).await;
            }
            Fault::Crash(after) => {
                let node = self.nodes.get(victim).cloned();
                let crash = async {
                    sleep_until(Instant::now() + Duration::from_millis(after)).await;
                    if let Some(node) = node {
                        node.crash().await;
                    }
                };
                tokio::join!(self.execute(step, None), crash);
                self.restart(victim).await;
            }
            Fault::FullDisk(file) => {
                self.block(victim, file);
                self.execute(step, None).await;
                pause(1).await;
                self.unblock(victim, file);
                // The node repeats what it could not write.
                pause(16).await;
            }
            Fault::None => self.execute(step, None).await,
        }
        if matches!(command, Command::Restore) {
            self.nodes[issuer].operator().cancel_all_invitations().await.unwrap();
        }
        self.settle().await;
    }

    /// Does what comes before the fault.
    async fn prepare(&mut self, Step { issuer, member, command, fault, .. }: Step) {
        match command {
            Command::Backup => self.copy(issuer, &backup_of(issuer)),
            Command::Join { before, .. } => {
                self.stop(member).await;
                match before {
                    Before::CloneOf(original) if self.can_be_cloned(original) => {
                        self.forget(member);
                        self.copy(original, member);
                    }
                    Before::LostTicket => self.delete(member, "node.ticket"),
                    Before::Reset => self.reset(member),
                    Before::CloneOf(_) | Before::Nothing => (),
                }
            }
            Command::Restore => {
                self.stop(issuer).await;
                self.copy(&backup_of(issuer), issuer);
                // With a wrong clock it cannot ask the members.
                if matches!(fault, Fault::Clock(_)) {
                    self.forget(issuer);
                }
            }
            _ => (),
        }
    }

    /// Runs the command. Its machine crashes when the command has been polled `polls` times.
    async fn execute(&mut self, Step { issuer, member, command, .. }: Step, polls: Option<u64>) {
        let node = self.nodes.get(issuer).cloned();
        let operator = || node.as_ref().unwrap().operator();
        if matches!(command, Command::Cancel | Command::Invite | Command::Join { is_new: true, .. })
        {
            self.invitations.extend(operator().invite(24 * HOUR).map(|it| (issuer, it)));
        }
        match command {
            Command::Backup | Command::Invite => (),
            Command::Cancel => {
                let own = self.invitations.iter().rfind(|(host, _)| *host == issuer);
                let Some((_, invitation)) = own else { return };
                let cancelled = cut(polls, operator().cancel_invitation(invitation.id())).await;
                self.cancelled.extend(cancelled.and_then(Result::ok).map(|it| it.id));
            }
            Command::CancelAll => {
                let cancelled = cut(polls, operator().cancel_all_invitations()).await;
                let cancelled = cancelled.and_then(Result::ok).unwrap_or_default();
                self.cancelled.extend(cancelled.iter().map(|it| it.id));
            }
            Command::Join { before, name, is_new } => {
                let recent = self.invitations.len().saturating_sub(if is_new { 1 } else { 4 });
                let (_, invitation) = self.random.pick(&self.invitations[recent..]);
                self.join(member, name, &invitation, polls).await;
                // A clone that has got no key of its own would run as its original.
                if let Before::CloneOf(original) = before {
                    self.delete_if_same_key(member, original);
                }
                self.restart(member).await;
            }
            Command::Remove => {
                let key = self.key_to_remove();
                if let Some(Ok(_)) = cut(polls, operator().remove(key)).await {
                    self.removed.entry(key).or_default().insert(issuer);
                }
            }
            Command::RestartIssuer | Command::Restore => self.restart(issuer).await,
            Command::RestartMember => self.restart(member).await,
        }
    }

    fn key_to_remove(&mut self) -> NodeId {
        let mut named: Vec<_> = self.names.iter().filter(|(_, name)| &***name != "b").collect();
        named.sort_by_key(|(_, name)| *name);
        let keys: Vec<_> = named.into_iter().map(|(key, _)| *key).chain(self.attempted).collect();
        let key = self.random.pick(&keys);
        self.names.remove(&key);
        *self.attempted.insert(key)
    }

    /// Uses an invitation on a host that does not run, and checks its new ticket. Returns whether it has one.
    async fn join(
        &mut self,
        host: Host,
        name: Option<&str>,
        invitation: &Invitation,
        polls: Option<u64>,
    ) -> bool {
        let mut setup = Machines::setup(host);
        setup.name = name.map(Into::into);
        setup.default_name = "db".into();
        let before = self.machines.saved_ticket(host);
        let dir = self.machines.dir(host);
        let joined = cut(polls, dir.join(invitation, &setup, self.machines.registry(host))).await;
        eprintln!("    {joined:?}");
        let saved = self.machines.saved_ticket(host).filter(|it| Some(it) != before.as_ref());
        if let Some((ticket, _)) = saved {
            assert!(!self.cancelled.contains(&invitation.id()), "it was cancelled");
            assert_eq!(*self.used.entry(invitation.id()).or_insert(ticket.node), ticket.node);
            assert!(!self.removed.contains_key(&ticket.node), "a removed key has got a ticket");
            assert!(!ticket.name.is_empty(), "{ticket:?}");
            for (key, name) in &self.names {
                let is_same_key = *key == ticket.node;
                assert_eq!(is_same_key, *name == ticket.name, "{ticket:?}: {key} is {name}");
            }
            self.names.insert(ticket.node, ticket.name);
        }
        matches!(joined, Some(Ok(addresses)) if !addresses.is_empty())
    }

    /// Waits until the issuers see each other and list the same tickets, and checks all that has to hold.
    async fn settle(&mut self) {
        let tickets = async |host| {
            let records = self.nodes[host].operator().admission_records().await.unwrap();
            Vec::from_iter(records.tickets.into_iter().map(|it| (it.name, it.node)))
        };
        let sees = |one, other| {
            self.nodes[one]
                .gossip()
                .live_members()
                .iter()
                .any(|it| it.node == self.nodes[other].id())
        };
        let settled = async {
            while !(sees("a", "b") && sees("b", "a") && tickets("a").await == tickets("b").await) {
                pause(1).await;
            }
        };
        timeout(Duration::from_secs(600), settled).await.expect("the issuers agree");
        let listed = tickets("a").await;
        let (names, keys): (BTreeSet<_>, BTreeSet<_>) = listed.iter().cloned().unzip();
        assert!(names.len() == listed.len() && keys.len() == listed.len(), "{listed:?}");
        let running: BTreeSet<_> = self.nodes.values().map(Node::id).collect();
        assert_eq!(running.len(), self.nodes.len(), "two machines have one key");
        self.check_removals();
        // A node saves a removal just after it has learned of it.
        pause(1).await;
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
}

fn backup_of(host: Host) -> String {
    format!("{host}.backup")
}

/// Drops a future that has not ended after so many polls. A disk takes no virtual time, so no timer could.
async fn cut<T>(mut polls: Option<u64>, future: impl Future<Output = T>) -> Option<T> {
    let mut future = Box::pin(future);
    let limited = std::future::poll_fn(|context| {
        if polls == Some(0) {
            return std::task::Poll::Ready(None);
        }
        polls = polls.map(|polls| polls - 1);
        future.as_mut().poll(context).map(Some)
    });
    limited.await
}
