//! What an issuer sees to: names, open invitations, a second issuer, a new key, and a restore.

use std::{fs, path::Path};

use futures_util::future::join_all;
use rumormill::{
    Node, NodeBuilder, NodeId, SetupError,
    endpoint::Ticket,
    identity::SecretKey,
    node::{CancelError, InviteError},
    tickets::IssueRefusal,
};

use super::{
    HOUR, Machines, WAIT, converged, invitations::refusal, lists, pause, removals::refuses,
};

impl Machines {
    /// Uses a new invitation with this name, or with the default name `host`. Returns the name in the ticket.
    pub(super) async fn redeem_as(
        &self,
        host: &str,
        name: Option<&str>,
        by: &Node,
    ) -> Result<Box<str>, IssueRefusal> {
        let mut setup = Self::setup(host);
        setup.name = name.map(Into::into);
        setup.default_name = "host".into();
        let invitation = by.operator().invite(HOUR).unwrap();
        match self.dir(host).join(&invitation, &setup, self.registry(host)).await {
            Ok(_) => Ok(self.saved_ticket(host).unwrap().0.name),
            Err(SetupError::Refused(refusal)) => Err(refusal),
            Err(error) => panic!("{error}"),
        }
    }

    pub(super) fn saved_ticket(&self, host: &str) -> Option<(Ticket, NodeId)> {
        Ticket::unverified(&fs::read(self.dir(host).path().join("node.ticket")).ok()?).ok()
    }

    /// Gives a running node the issuer's key in a file.
    pub(super) async fn give_key(&self, key: &Path, node: &Node) {
        fs::copy(key, self.dir(&node.name()).path().join("issuer.key")).unwrap();
        self.reload(node).await;
    }

    async fn reload(&self, node: &Node) {
        let builder = NodeBuilder::from_state_dir(&self.dir(&node.name()));
        node.operator().reload(&builder.load().unwrap()).await.unwrap();
    }

    async fn list_issuers(&self, node: &Node, issuers: &[NodeId]) {
        let file = self.dir(&node.name()).config_file();
        let text = fs::read_to_string(&file).unwrap();
        let (before, _) = text.split_once("issuers = ").unwrap();
        let issuers: Vec<_> = issuers.iter().map(NodeId::to_string).collect();
        fs::write(file, format!("{before}issuers = {issuers:?}\n")).unwrap();
        self.reload(node).await;
    }
}

fn issuer_of(node: &Node) -> NodeId {
    Ticket::unverified(&node.endpoint().ticket()).unwrap().1
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn each_ticket_has_a_name_that_is_no_id_and_each_name_its_own_key() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    assert!(machines.redeem_as("x", Some(""), &a).await.unwrap().starts_with("node-"));
    let id = a.id().to_string();
    for name in [&id, &id[..13]] {
        assert_eq!(machines.redeem_as("y", Some(name), &a).await, Err(IssueRefusal::NameIsId));
    }
    copy_dir(machines.dir("x").path(), machines.dir("clone").path());
    machines.redeem_as("clone", Some("clone"), &a).await.unwrap();
    let [original, clone] = ["x", "clone"].map(|host| machines.saved_ticket(host).unwrap().0);
    assert_ne!(original.node, clone.node);
}

#[tokio::test(start_paused = true)]
async fn of_machines_that_use_one_invitation_at_once_exactly_one_joins() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let invitation = a.operator().invite(HOUR).unwrap();
    let hosts = ["b", "c", "d", "e", "f", "g"];
    let results = join_all(hosts.map(|host| machines.redeem(host, &invitation))).await;
    let refusals: Vec<_> = results.into_iter().filter(Result::is_err).map(refusal).collect();
    assert_eq!(refusals, [IssueRefusal::Used; 5]);
}

#[tokio::test(start_paused = true)]
async fn invitations_are_listed_until_they_are_used_or_cancelled() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let [used, cancelled, open] = [(); 3].map(|()| a.operator().invite(HOUR).unwrap());
    let journal = machines.dir("a").path().join("journal");
    let recorded = fs::read(&journal).unwrap();
    let unrecorded = a.operator().invite(HOUR).unwrap();
    fs::remove_file(&journal).unwrap();
    fs::create_dir(&journal).unwrap();
    assert_eq!(a.operator().invite(HOUR).unwrap_err(), InviteError::NotSaved);
    fs::remove_dir(&journal).unwrap();
    fs::write(&journal, recorded).unwrap();

    machines.redeem("b", &used).await.unwrap();
    a.operator().cancel_invitation(cancelled.id()).await.unwrap();
    let error = a.operator().cancel_invitation(used.id()).await.unwrap_err();
    assert!(matches!(&error, CancelError::Used { name, .. } if &**name == "b"), "{error}");
    let error = a.operator().cancel_invitation(unrecorded.id()).await.unwrap_err();
    assert!(matches!(error, CancelError::Unknown), "{error}");
    a.crash().await;
    let a = machines.restart("a").await;
    let records = a.operator().admission_records().await.unwrap();
    assert_eq!(Vec::from_iter(records.invitations.iter().map(|it| it.id)), [open.id()]);
    let tickets: Vec<_> = records.tickets.iter().map(|it| (&*it.name, it.invitation)).collect();
    assert_eq!(tickets, [("a", None), ("b", Some(used.id()))]);
    assert_eq!(refusal(machines.redeem("c", &cancelled).await), IssueRefusal::Cancelled);

    assert_eq!(a.operator().cancel_all_invitations().await.unwrap(), records.invitations);
    for invitation in [open, unrecorded] {
        assert_eq!(refusal(machines.redeem("c", &invitation).await), IssueRefusal::Cancelled);
    }
    machines.redeem("c", &a.operator().invite(HOUR).unwrap()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn two_issuers_give_each_name_once() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    converged(&[&a, &b]).await;
    machines.redeem_as("db", Some("db"), &a).await.unwrap();
    machines.give_key(&machines.dir("a").path().join("issuer.key"), &b).await;
    assert_eq!(machines.redeem_as("x", Some("db"), &b).await, Err(IssueRefusal::NameTaken));

    let at_once = [("c", &a), ("d", &b), ("e", &a), ("f", &b)];
    let names = join_all(at_once.map(|(host, by)| machines.redeem_as(host, None, by))).await;
    let mut names: Vec<_> = names.into_iter().map(Result::unwrap).collect();
    names.sort();
    names.dedup();
    assert_eq!(names.len(), 4, "{names:?}");

    pause(2).await;
    a.crash().await;
    for name in ["a", "db", &names[0], &names[3]] {
        assert_eq!(machines.redeem_as("x", Some(name), &b).await, Err(IssueRefusal::NameTaken));
    }
    let (db, _) = machines.saved_ticket("db").unwrap();
    assert_eq!(&*b.operator().remove_with_report(db.node).await.unwrap().name, "db");
    machines.redeem_as("x", Some("db"), &b).await.unwrap();
    let a = machines.restart("a").await;
    converged(&[&a, &b]).await;
    assert_eq!(machines.redeem_as("y", Some("db"), &a).await, Err(IssueRefusal::NameTaken));
    assert!(a.operator().remove_with_report(b.id()).await.unwrap().has_issuer_key);
}

#[tokio::test(start_paused = true)]
async fn members_get_tickets_of_a_new_key_and_a_thief_of_the_old_one_does_not() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    let member = machines.invited("member", &a).await;
    let out = machines.invited("out", &a).await;
    machines.give_key(&machines.dir("a").path().join("issuer.key"), &b).await;
    converged(&[&a, &b, &member, &out]).await;
    a.operator().remove(out.id()).await.unwrap();

    let old = machines.issuer_key("a");
    let new = SecretKey::generate();
    let file = machines.folder.path().join("new.key");
    new.save(&file).unwrap();
    let nodes = [&a, &b, &member];
    for node in nodes {
        machines.list_issuers(node, &[old.node(), new.node()]).await;
    }
    pause(5).await;
    machines.give_key(&file, &a).await;
    pause(5).await;
    assert!(nodes.iter().all(|node| issuer_of(node) == new.node()));
    machines.reload(&member).await;
    pause(5).await;
    assert_eq!(issuer_of(&member), new.node(), "the issuer with the old key leaves it so");
    machines.give_key(&file, &b).await;

    let thief = machines.with_ticket("thief", &old, 86_400, &[old.node(), new.node()]).await;
    converged(&[&a, &b, &member, &thief]).await;
    pause(40).await;
    for node in nodes {
        machines.list_issuers(node, &[new.node()]).await;
    }
    converged(&nodes).await;
    assert_eq!(issuer_of(&thief), old.node());
    assert_eq!(machines.saved_ticket("member").unwrap().1, new.node());
    let removals = b.operator().admission_records().await.unwrap().removals;
    assert_eq!(Vec::from_iter(removals.iter().map(|it| it.node)), [Some(out.id())]);
}

#[tokio::test(start_paused = true)]
async fn a_restored_issuer_admits_no_removed_node_and_learns_the_newer_names() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    let out = machines.invited("out", &a).await;
    converged(&[&a, &b, &out]).await;
    let dir = machines.dir("a").path().to_owned();
    let remembers =
        |host| fs::read_to_string(dir.join("members")).is_ok_and(|it| it.contains(host));
    WAIT.until(|| remembers("//b:") && remembers("//out:")).await;
    let backup = machines.dir("backup").path().to_owned();
    copy_dir(&dir, &backup);
    let newer = machines.invited("newer", &a).await;
    a.operator().remove(out.id()).await.unwrap();
    converged(&[&a, &b, &newer]).await;

    a.crash().await;
    fs::remove_dir_all(&dir).unwrap();
    copy_dir(&backup, &dir);
    let a = machines.restart("a").await;
    assert!(refuses(&a, &out), "it knows before it listens");
    converged(&[&a, &b, &newer]).await;
    assert!(!lists(&a, &out));
    pause(2).await;
    newer.crash().await;
    a.crash().await;
    b.crash().await;
    let a = machines.restart("a").await;
    assert_eq!(machines.redeem_as("x", Some("newer"), &a).await, Err(IssueRefusal::NameTaken));
}
