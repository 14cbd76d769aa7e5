//! Removals on a full disk, with a wrong clock or a damaged file, and of tickets that no ledger has.

use std::{fs, sync::atomic::Ordering::Relaxed};

use rumormill::{
    Admission, Node, NodeId, Preset, Secret,
    config::Identity,
    endpoint::{Denied, Ticket},
    identity::SecretKey,
    node::RemoveError,
};
use rumormill_endpoint::seal::Cluster;

use super::{Machines, WAIT, converged, pause};

impl Machines {
    pub(super) fn issuer_key(&self, host: &str) -> SecretKey {
        SecretKey::load(self.dir(host).path().join("issuer.key")).unwrap()
    }

    /// Starts a node whose ticket was signed with a copy of a key, so that no ledger has it.
    pub(super) async fn with_ticket(
        &self,
        host: &str,
        issuer: &SecretKey,
        seconds: u64,
        issuers: &[NodeId],
    ) -> Node {
        let key = SecretKey::generate();
        let not_after = self.clock.unix_seconds() + seconds;
        let ticket = Ticket { node: key.node(), name: host.into(), not_after, serial: 77 };
        let identity = Identity::from(key).with_ticket(ticket.sign(&Cluster::named("c"), issuer));
        let admission = Admission::tickets(issuers.iter().copied());
        self.start(host, self.builder(host, admission).identity(identity)).await
    }
}

pub(super) fn refuses(node: &Node, removed: &Node) -> bool {
    node.endpoint().admits(removed.id(), &removed.endpoint().ticket()) == Err(Denied::Revoked)
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_is_not_saved_fails_and_is_saved_once_the_disk_has_room() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let out = machines.invited("out", &a).await;
    out.crash().await;
    let obstacles = ["revocations.tmp", "journal"].map(|it| machines.dir("a").path().join(it));
    fs::remove_file(&obstacles[1]).unwrap();
    obstacles.iter().for_each(|path| fs::create_dir(path).unwrap());
    for _ in 0..2 {
        let error = a.operator().remove(out.id()).await.unwrap_err();
        assert!(matches!(error, RemoveError::NotSaved { node, .. } if node == out.id()), "{error}");
        assert!(refuses(&a, &out));
    }
    obstacles.iter().for_each(|path| fs::remove_dir(path).unwrap());
    WAIT.until(|| machines.dir("a").path().join("revocations").exists()).await;
    a.crash().await;
    assert!(refuses(&machines.restart("a").await, &out));
}

#[tokio::test(start_paused = true)]
async fn a_removal_covers_a_ticket_that_no_ledger_has_and_counts_the_members_that_know() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    let away = machines.invited("away", &a).await;
    converged(&[&a, &b, &away]).await;
    machines.cut(&["out"], &["a", "b", "away"]);
    let key = machines.issuer_key("a");
    let out = machines.with_ticket("out", &key, 3650 * 86_400, &[key.node()]).await;
    machines.cut(&["away"], &["a", "b"]);
    let removal = a.operator().remove(out.id()).await.unwrap();
    assert_eq!((removal.live, removal.confirmed), (2, 1));
    assert!(removal.is_saved && !removal.is_ticket_known && !removal.has_issuer_key);

    a.crash().await;
    b.crash().await;
    assert!(refuses(&machines.restart("b").await, &out), "it has confirmed, so it has saved");
    machines.pass_days(1000).await;
    assert!(refuses(&machines.restart("a").await, &out));
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_is_ahead_lifts_no_removal_and_frees_no_name() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let db = machines.invited("db", &a).await;
    let out = machines.invited("out", &a).await;
    converged(&[&a, &db, &out]).await;
    a.operator().remove(out.id()).await.unwrap();
    db.crash().await;
    machines.pass_days(365).await;
    pause(20).await;
    let name = machines.redeem_as("other", Some("db"), &a).await;
    assert_eq!(name, Err(rumormill::tickets::IssueRefusal::NameTaken));
    a.crash().await;
    let restarted = machines.restart("db").await;
    pause(20).await;
    machines.step.store(0, Relaxed);
    assert!(refuses(&a, &out) && refuses(&restarted, &out));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_byte_costs_a_member_one_removal_and_an_issuer_none() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    let removed = [machines.invited("x", &a).await, machines.invited("y", &a).await];
    converged(&[&a, &b, &removed[0], &removed[1]]).await;
    for node in &removed {
        a.operator().remove(node.id()).await.unwrap();
    }
    let listed = b.operator().admission_records().await.unwrap().removals;
    assert_eq!(listed.iter().filter(|it| ["x", "y"].contains(&&*it.name)).count(), 2);
    a.crash().await;
    b.crash().await;
    for (host, expected) in [("b", 1), ("a", 2)] {
        let file = machines.dir(host).path().join("revocations");
        let mut bytes = fs::read(&file).unwrap();
        bytes[20] ^= 1;
        fs::write(&file, bytes).unwrap();
        let node = machines.restart(host).await;
        assert_eq!(removed.iter().filter(|it| refuses(&node, it)).count(), expected, "{host}");
        node.crash().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_that_has_nothing_to_join_is_not_ready() {
    let machines = Machines::new();
    let secret = Secret::generate();
    let first = || {
        let builder = Node::builder("c", secret.clone()).preset(Preset::Local).listen("mem://a:1");
        builder.state_dir(machines.dir("a").path())
    };
    let a = machines.start("a", first()).await;
    let b = machines.start("b", machines.builder("b", secret.clone().into())).await;
    converged(&[&a, &b]).await;
    WAIT.until(|| machines.dir("a").path().join("members").exists()).await;
    assert!(b.operator().remove(a.id()).await.unwrap().has_secret);
    a.crash().await;
    let a = machines.start("a", first()).await;
    WAIT.until(|| !a.operator().join_attempts().is_empty()).await;
    for _ in 0..30 {
        assert!(!a.operator().is_ready());
        pause(1).await;
    }
}
