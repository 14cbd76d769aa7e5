//! A new key replaces that of the issuers.

use std::{fs, path::PathBuf};

use rumormill::{Node, NodeId, endpoint::Ticket, identity::SecretKey};

use super::{Machines, converged, pause, removals::refuses};

impl Machines {
    /// Makes a key, and lets these nodes list it beside the old one. Returns its file and its id.
    async fn add_new_key(&self, nodes: &[&Node]) -> (PathBuf, NodeId) {
        let new = SecretKey::generate();
        let file = self.folder.path().join("new.key");
        new.save(&file).unwrap();
        self.list_issuers(nodes, &[self.issuer_key("a").node(), new.node()]).await;
        pause(5).await;
        (file, new.node())
    }

    async fn list_issuers(&self, nodes: &[&Node], issuers: &[NodeId]) {
        let issuers: Vec<_> = issuers.iter().map(NodeId::to_string).collect();
        for node in nodes {
            let file = self.dir(&node.name()).config_file();
            let text = fs::read_to_string(&file).unwrap();
            let (before, _) = text.split_once("issuers = ").unwrap();
            fs::write(file, format!("{before}issuers = {issuers:?}\n")).unwrap();
            self.reload(node).await;
        }
    }
}

fn issuer_of(node: &Node) -> NodeId {
    Ticket::unverified(&node.endpoint().ticket()).unwrap().1
}

#[tokio::test(start_paused = true)]
async fn members_get_tickets_of_a_new_key_and_a_thief_of_the_old_one_does_not() {
    let machines = Machines::new();
    let [a, b] = machines.two_issuers().await;
    let member = machines.invited("member", &a).await;
    let out = machines.invited("out", &a).await;
    converged(&[&a, &b, &member, &out]).await;
    a.operator().remove(out.id()).await.unwrap();

    let old = machines.issuer_key("a");
    let nodes = [&a, &b, &member];
    let (file, new) = machines.add_new_key(&nodes).await;
    machines.give_key(&file, &a).await;
    pause(5).await;
    assert!(nodes.iter().all(|node| issuer_of(node) == new));
    machines.reload(&member).await;
    pause(5).await;
    assert_eq!(issuer_of(&member), new, "the issuer with the old key leaves it so");
    machines.give_key(&file, &b).await;

    let thief = machines.with_ticket("thief", &old, 86_400, &[old.node(), new]).await;
    converged(&[&a, &b, &member, &thief]).await;
    pause(40).await;
    machines.list_issuers(&nodes, &[new]).await;
    converged(&nodes).await;
    assert_eq!(issuer_of(&thief), old.node());
    assert_eq!(machines.saved_ticket("member").unwrap().1, new);
    let removals = b.operator().admission_records().await.unwrap().removals;
    assert_eq!(Vec::from_iter(removals.iter().map(|it| it.node)), [Some(out.id())]);
}

#[tokio::test(start_paused = true)]
async fn removals_by_the_old_key_outlast_it_whichever_issuer_has_made_them() {
    let machines = Machines::new();
    let [a, b] = machines.two_issuers().await;
    machines.redeem_as("early", Some("early"), &a).await.unwrap();
    let late = machines.invited("late", &a).await;
    converged(&[&a, &b, &late]).await;
    // As with a removal by version 0.3, no journal of `a` has it.
    b.operator().remove(machines.saved_ticket("early").unwrap().0.node).await.unwrap();

    let (file, new) = machines.add_new_key(&[&a, &b, &late]).await;
    machines.give_key(&file, &a).await;
    pause(5).await;
    assert_eq!(issuer_of(&late), new);
    let member = machines.invited("member", &a).await;
    converged(&[&a, &b, &late, &member]).await;
    b.operator().remove(late.id()).await.unwrap();
    pause(1).await;
    b.crash().await;
    for node in [&member, &a] {
        machines.list_issuers(&[node], &[new]).await;
        assert!(refuses(node, &late), "{}", node.name());
    }
    machines.redeem_as("other", Some("early"), &a).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_asks_again_if_only_an_issuer_with_the_old_key_has_replied() {
    let machines = Machines::new();
    let [a, b] = machines.two_issuers().await;
    let member = machines.invited("member", &a).await;
    converged(&[&a, &b, &member]).await;
    let (file, new) = machines.add_new_key(&[&a, &b, &member]).await;
    fs::remove_file(machines.dir("a").path().join("issuer.key.issued")).unwrap();
    machines.give_key(&file, &a).await;
    pause(5).await;
    assert_ne!(issuer_of(&member), new);
    machines.give_key(&file, &b).await;
    pause(200).await;
    assert_eq!(issuer_of(&member), new);
}
