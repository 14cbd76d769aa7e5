//! What an issuer sees to: names, open invitations, and a second issuer.

use std::{fs, path::Path};

use futures_util::future::join_all;
use rumormill::{
    Node, NodeBuilder, NodeId, SetupError,
    endpoint::Ticket,
    identity::SecretKey,
    node::{CancelError, InviteError},
    tickets::IssueRefusal,
};
use rumormill_endpoint::seal::Cluster;

use super::{HOUR, Machines, WAIT, converged, invitations::refusal, pause};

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

    /// Whether a host would dial another one at its next start.
    pub(super) fn remembers(&self, host: &str, other: &str) -> bool {
        let members = fs::read_to_string(self.dir(host).path().join("members"));
        members.is_ok_and(|it| it.contains(&format!("//{other}:")))
    }

    /// Starts the issuers `a` and `b`.
    pub(super) async fn two_issuers(&self) -> [Node; 2] {
        let a = self.init("a").await;
        let b = self.invited("b", &a).await;
        self.give_key(&self.dir("a").path().join("issuer.key"), &b).await;
        converged(&[&a, &b]).await;
        [a, b]
    }

    pub(super) async fn reload(&self, node: &Node) {
        let builder = NodeBuilder::from_state_dir(&self.dir(&node.name()));
        node.operator().reload(&builder.load().unwrap()).await.unwrap();
    }
}

pub(super) fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let copied = fs::copy(file.path(), to.join(file.file_name()));
        // A running node may have renamed it meanwhile.
        assert!(copied.is_ok() || file.path().extension() == Some("tmp".as_ref()), "{copied:?}");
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
    assert_eq!(&*b.operator().remove(db.node).await.unwrap().name, "db");
    machines.redeem_as("x", Some("db"), &b).await.unwrap();
    let a = machines.restart("a").await;
    converged(&[&a, &b]).await;
    assert_eq!(machines.redeem_as("y", Some("db"), &a).await, Err(IssueRefusal::NameTaken));
    assert!(a.operator().remove(b.id()).await.unwrap().has_issuer_key);
}

#[tokio::test(start_paused = true)]
async fn a_name_that_two_issuers_have_given_apart_stays_with_one_node() {
    let machines = Machines::new();
    let [a, b] = machines.two_issuers().await;
    machines.cut(&["a"], &["b"]);
    machines.redeem_as("older", Some("db"), &a).await.unwrap();
    machines.pass_days(1).await;
    machines.redeem_as("newer", Some("db"), &b).await.unwrap();
    machines.heal(&["a"], &["b"]);
    converged(&[&a, &b]).await;
    pause(35).await;
    let holders = async |issuer: &Node| {
        let tickets = issuer.operator().admission_records().await.unwrap().tickets;
        Vec::from_iter(tickets.iter().filter(|it| &*it.name == "db").map(|it| it.node))
    };
    assert_eq!(holders(&a).await.len(), 2);

    // A ledger of version 0.3 has such pairs, too, once a name has expired and was given again.
    let [older, newer] = ["older", "newer"].map(|host| machines.saved_ticket(host).unwrap().0.node);
    fs::remove_file(machines.dir("newer").path().join("node.ticket")).unwrap();
    assert_eq!(&*machines.redeem_as("newer", None, &a).await.unwrap(), "db");
    a.operator().remove(older).await.unwrap();
    assert_eq!([holders(&a).await, holders(&b).await], [[newer], [newer]]);
}

#[tokio::test(start_paused = true)]
async fn a_second_issuer_without_a_ticket_issues_its_own() {
    let machines = Machines::new();
    let [a, b] = machines.two_issuers().await;
    a.crash().await;
    b.crash().await;
    machines.pass_days(100).await;
    let dir = machines.dir("b");
    fs::remove_file(dir.path().join("node.ticket")).unwrap();
    let again = machines.start("b", NodeBuilder::from_state_dir(&dir).name("b")).await;
    let member = machines.invited("member", &again).await;
    WAIT.until(|| member.gossip().live_members().iter().any(|it| it.node == b.id())).await;
}

#[tokio::test(start_paused = true)]
async fn a_second_issuer_starts_with_an_expired_ticket_of_its_key_and_renews_it() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let invitation = a.operator().invite(HOUR).unwrap();
    machines.redeem("b", &invitation).await.unwrap();
    a.crash().await;
    let dir = machines.dir("b");
    let key_file = machines.dir("a").path().join("issuer.key");
    let key = SecretKey::load(&key_file).unwrap();
    let expired = Ticket { not_after: 1, ..machines.saved_ticket("b").unwrap().0 };
    let loads = |cluster| {
        let signed = expired.sign(&Cluster::named(cluster), &key);
        fs::write(dir.path().join("node.ticket"), signed).unwrap();
        NodeBuilder::from_state_dir(&dir).load().is_ok()
    };
    assert!(!loads("c"), "it is no issuer yet");
    fs::copy(&key_file, dir.path().join("issuer.key")).unwrap();
    assert!(!loads("other"));
    assert!(loads("c"));

    // The invitation may have stayed in a unit.
    machines.redeem("b", &invitation).await.unwrap();
    let b = machines.restart("b").await;
    WAIT.until(|| machines.saved_ticket("b").unwrap().0.not_after > 1).await;
    assert_eq!(Ticket { not_after: 1, ..machines.saved_ticket("b").unwrap().0 }, expired);
    converged(&[&b, &machines.invited("member", &b).await]).await;
}

#[tokio::test(start_paused = true)]
async fn a_second_issuer_that_was_suspended_beyond_its_ticket_renews_it() {
    let machines = Machines::new();
    let [a, b] = machines.two_issuers().await;
    a.crash().await;
    let before = machines.saved_ticket("b");
    machines.pass_days(100).await;
    WAIT.until(|| machines.saved_ticket("b") != before).await;
    converged(&[&b, &machines.invited("member", &b).await]).await;
}
