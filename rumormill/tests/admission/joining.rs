//! The machine that joins: attempts that fail, tickets that are lost, clones, and a reset.

use std::{collections::BTreeMap, ffi::OsString, fs};

use rumormill::{
    Node, NodeId, SetupError,
    identity::SecretKey,
    tickets::{Invitation, IssueRefusal, StateDir},
};

use super::{HOUR, Machines, converged};

/// Returns the files of a directory, but for the one that a running node writes.
fn files(dir: &StateDir) -> BTreeMap<OsString, Vec<u8>> {
    let entries = fs::read_dir(dir.path()).unwrap().map(Result::unwrap);
    let entries =
        entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with("members"));
    entries.map(|entry| (entry.file_name(), fs::read(entry.path()).unwrap())).collect()
}

fn copy(from: &StateDir, to: &StateDir) {
    fs::create_dir(to.path()).unwrap();
    for name in files(from).keys() {
        fs::copy(from.path().join(name), to.path().join(name)).unwrap();
    }
}

fn key(dir: &StateDir) -> NodeId {
    SecretKey::load(dir.path().join("node.key")).unwrap().node()
}

fn invite(node: &Node) -> Invitation {
    node.operator().invite(HOUR).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_join_that_fails_leaves_nothing_behind() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let used = invite(&a);
    machines.redeem("b", &used).await.unwrap();
    let dir = machines.dir("new/state");
    let fails = async |invitation, name: &str, advertise: Option<&str>| {
        let mut setup = Machines::setup("c");
        setup.name = Some(name.into());
        setup.advertise.extend(advertise.map(|addr| addr.parse().unwrap()));
        let error = dir.join(invitation, &setup, machines.registry("c")).await.unwrap_err();
        assert!(!machines.dir("new").path().exists(), "{error}");
        error.to_string()
    };
    let open = invite(&a);
    assert!(fails(&used, "c", None).await.contains("`rumormill invite`"));
    assert!(fails(&open, "b", None).await.contains("--name"));
    assert!(fails(&open, "c", Some("tcp://0.0.0.0:1")).await.starts_with("advertise is"));
    a.crash().await;
    assert!(fails(&open, "c", None).await.contains("`rumormill status`"));

    let a = machines.restart("a").await;
    machines.redeem("c", &open).await.unwrap();
    converged(&[&a, &machines.restart("c").await]).await;
}

#[tokio::test(start_paused = true)]
async fn of_four_machines_with_one_invitation_one_joins_and_the_others_learn_why() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    for round in 0..4 {
        let invitation = invite(&a);
        let redeem = async |host| machines.redeem(&format!("{host}{round}"), &invitation).await;
        let results: [_; 4] =
            tokio::join!(redeem("w"), redeem("x"), redeem("y"), redeem("z")).into();
        let is_used = |it: &&_| matches!(it, Err(SetupError::Refused(IssueRefusal::Used)));
        let joined = results.iter().filter(|it| it.is_ok()).count();
        assert_eq!((joined, results.iter().filter(is_used).count()), (1, 3), "{results:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_lost_its_ticket_stays_the_same_node() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    b.crash().await;
    let dir = machines.dir("b");
    let ticket = dir.path().join("node.ticket");
    let mut flipped = fs::read(&ticket).unwrap();
    *flipped.last_mut().unwrap() ^= 1;
    for damaged in [Some(Vec::new()), Some(b"half".into()), Some(flipped), None] {
        damaged.map_or_else(|| fs::remove_file(&ticket), |it| fs::write(&ticket, it)).unwrap();
        let error = rumormill::NodeBuilder::from_state_dir(&dir).load().unwrap_err().to_string();
        assert!(error.contains("`rumormill node --join`"), "{error}");
        let mut setup = Machines::setup("b");
        setup.default_name = "host".into();
        dir.join(&invite(&a), &setup, machines.registry("b")).await.unwrap();
        let again = machines.restart("b").await;
        assert_eq!((again.id(), &*again.name()), (b.id(), "b"));
        converged(&[&a, &again]).await;
        again.crash().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_invitation_that_a_node_has_used_changes_nothing() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let (dir, invitation) = (machines.dir("b"), invite(&a));
    machines.redeem("b", &invitation).await.unwrap();
    let edited = fs::read_to_string(dir.config_file()).unwrap().replace("mem://a:1", "mem://c:1");
    fs::write(dir.config_file(), edited).unwrap();
    let before = files(&dir);
    let join = dir.join(&invitation, &Machines::setup("b"), machines.registry("b")).await;
    assert_eq!((join.unwrap(), files(&dir)), (Vec::new(), before));

    a.crash().await;
    fs::remove_file(dir.path().join("node.ticket")).unwrap();
    let error = machines.redeem("b", &invitation).await.unwrap_err().to_string();
    assert!(error.contains("no ticket") && error.contains("`rumormill invite`"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_clone_with_an_invitation_gets_its_own_key_and_name() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    let mut nodes = vec![a.clone(), b.clone()];
    // The second lacks the files that are newer than version 0.3, and the third its ticket.
    let missing: [&[_]; 3] = [&[], &["node.key.origin", "node.invitations"], &["node.ticket"]];
    for (host, missing) in ["c", "d", "e"].into_iter().zip(missing) {
        let dir = machines.dir(host);
        copy(&machines.dir("b"), &dir);
        missing.iter().for_each(|name| fs::remove_file(dir.path().join(name)).unwrap());
        let clone = machines.invited(host, &a).await;
        assert!(nodes.iter().all(|it| it.id() != clone.id() && it.name() != clone.name()));
        nodes.push(clone);
    }
    converged(&Vec::from_iter(&nodes)).await;
    a.operator().remove(nodes.remove(2).id()).await.unwrap();
    converged(&Vec::from_iter(&nodes)).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_clone_does_not_start_when_its_invitation_fails() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    machines.redeem("b", &invite(&a)).await.unwrap();
    copy(&machines.dir("b"), &machines.dir("clone"));
    let (invitation, before) = (invite(&a), files(&machines.dir("b")));
    a.crash().await;
    machines.redeem("b", &invitation).await.unwrap();
    machines.redeem("clone", &invitation).await.unwrap_err();
    assert!(files(&machines.dir("b")) == before && files(&machines.dir("clone")) == before);
}

#[tokio::test(start_paused = true)]
async fn a_container_with_a_new_host_name_keeps_its_key_by_its_invitation_or_its_name() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let (dir, used) = (machines.dir("b"), invite(&a));
    machines.redeem("b", &used).await.unwrap();
    let origin = dir.path().join("node.key.origin");
    let note = fs::read_to_string(&origin).unwrap();
    fs::write(origin, format!("{} other\n", note.split_once(' ').unwrap().0)).unwrap();
    let first = key(&dir);

    fs::remove_file(dir.path().join("node.ticket")).unwrap();
    machines.redeem("b", &used).await.unwrap();
    assert_eq!(machines.redeem_as("b", Some("b"), &a).await.unwrap(), "b".into());
    assert_eq!(key(&dir), first);
    machines.redeem("b", &invite(&a)).await.unwrap();
    assert_ne!(key(&dir), first, "it may be a clone");
}

#[tokio::test(start_paused = true)]
async fn an_invitation_replaces_a_damaged_key() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    machines.redeem("b", &invite(&a)).await.unwrap();
    fs::write(machines.dir("b").path().join("node.key"), "damaged").unwrap();
    converged(&[&a, &machines.invited("b", &a).await]).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_missed_a_new_issuer_is_invited_once_it_lists_that() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    machines.redeem("b", &invite(&a)).await.unwrap();
    a.crash().await;
    let (file, new) = (machines.dir("a").path().join("issuer.key"), SecretKey::generate());
    let old = SecretKey::load(&file).unwrap().node().to_string();
    fs::remove_file(&file).unwrap();
    new.save(&file).unwrap();
    let list_new = |host| {
        let file = machines.dir(host).config_file();
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace(&old, &new.node().to_string())).unwrap();
    };
    list_new("a");
    let (a, before) = (machines.restart("a").await, key(&machines.dir("b")));
    assert!(matches!(machines.redeem("b", &invite(&a)).await, Err(SetupError::Exists { .. })));
    list_new("b");
    let b = machines.invited("b", &a).await;
    assert_eq!((b.id(), &*b.name()), (before, "b"));
    converged(&[&a, &b]).await;
}

#[cfg(unix)]
#[tokio::test(start_paused = true)]
async fn a_node_is_reset_only_after_it_has_ended() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    assert!(matches!(machines.dir("b").reset(), Err(SetupError::Running { .. })));
    b.leave().await;
    assert!(machines.dir("b").reset().unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_reset_lets_a_machine_join_another_cluster() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let dir = machines.dir("b");
    let first = dir.init("other", &Machines::setup("b")).unwrap();
    fs::write(dir.path().join("notes"), "mine").unwrap();
    let invitation = invite(&a);
    let error = machines.redeem("b", &invitation).await.unwrap_err().to_string();
    assert!(error.contains("`rumormill reset`"), "{error}");
    assert!(matches!(dir.reset(), Err(SetupError::IssuerKey { .. })));
    assert_eq!(key(&dir), first);
    assert!(dir.reset_with_issuer_key().unwrap());

    machines.redeem("b", &invitation).await.unwrap();
    assert_ne!(key(&dir), first);
    assert!(dir.reset().unwrap() && !dir.reset().unwrap());
    assert_eq!(Vec::from_iter(files(&dir).into_keys()), ["notes"]);
}
