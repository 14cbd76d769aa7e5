//! The issuer `a` is restored from a backup.

use std::fs;

use rumormill::{NodeBuilder, tickets::IssueRefusal};

use super::{
    HOUR, Machines, WAIT, converged, invitations::refusal, issuers::copy_dir, lists, pause,
    removals::refuses,
};

impl Machines {
    fn back_up(&self) {
        copy_dir(self.dir("a").path(), self.dir("backup").path());
    }

    fn restore(&self) {
        fs::remove_dir_all(self.dir("a").path()).unwrap();
        copy_dir(self.dir("backup").path(), self.dir("a").path());
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_issuer_admits_no_removed_node_and_learns_the_newer_names() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    let out = machines.invited("out", &a).await;
    converged(&[&a, &b, &out]).await;
    WAIT.until(|| machines.remembers("a", "b") && machines.remembers("a", "out")).await;
    machines.back_up();
    let newer = machines.invited("newer", &a).await;
    a.operator().remove(out.id()).await.unwrap();
    converged(&[&a, &b, &newer]).await;

    a.crash().await;
    machines.restore();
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

#[tokio::test(start_paused = true)]
async fn a_backup_without_members_catches_up_by_an_address_or_by_a_file() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    machines.back_up();
    let b = machines.invited("b", &a).await;
    let out = machines.invited("out", &a).await;
    converged(&[&a, &b, &out]).await;
    a.operator().remove(out.id()).await.unwrap();
    a.crash().await;
    pause(1).await;

    machines.restore();
    let builder = NodeBuilder::from_state_dir(&machines.dir("a")).join("mem://b:1");
    let a = machines.start("a", builder).await;
    assert!(refuses(&a, &out));
    a.crash().await;
    b.crash().await;
    pause(1).await;

    machines.restore();
    let [from, to] = ["b", "a"].map(|host| machines.dir(host).path().join("revocations"));
    fs::copy(from, to).unwrap();
    assert!(refuses(&machines.restart("a").await, &out));
}

#[tokio::test(start_paused = true)]
async fn no_invitation_from_before_the_restore_works() {
    for (has_journal, has_note) in [(false, true), (true, true), (false, false)] {
        let machines = Machines::new();
        let a = machines.init("a").await;
        // A key from `keygen` has none.
        if !has_note {
            fs::remove_file(machines.dir("a").path().join("node.key.origin")).unwrap();
        }
        let earlier = has_journal.then(|| a.operator().invite(HOUR).unwrap());
        machines.back_up();
        let [used, cancelled] = [(); 2].map(|()| a.operator().invite(HOUR).unwrap());
        machines.redeem("b", &used).await.unwrap();
        a.operator().cancel_invitation(cancelled.id()).await.unwrap();
        a.crash().await;
        pause(1).await;

        machines.restore();
        let a = machines.restart("a").await;
        for invitation in [used, cancelled].into_iter().chain(earlier) {
            assert_eq!(refusal(machines.redeem("c", &invitation).await), IssueRefusal::Cancelled);
        }
        let open = a.operator().invite(HOUR).unwrap();
        machines.redeem("c", &open).await.unwrap();
    }
}
