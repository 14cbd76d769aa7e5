//! Two years of a cluster. The time of day advances in steps of ten days, between which the nodes run.

use rumormill::{Admission, Node, Secret, endpoint::Rejected};

use super::{Machines, converged, is_heard, lists, pause};

/// Lets months of 30 days pass, in which all of `nodes` stay admitted by each other.
async fn pass_months(machines: &Machines, months: u32, nodes: &[&Node]) {
    for _ in 0..3 * months {
        machines.pass_days(10).await;
        for node in nodes {
            let admits = |other: &&Node| {
                other.endpoint().admits(node.id(), &node.endpoint().ticket()).is_ok()
            };
            assert!(nodes.iter().all(admits), "{} is refused", node.name());
        }
    }
}

/// Checks that no node has refused a handshake of one of `nodes`.
fn check_none_was_refused(nodes: &[&Node]) {
    for refusal in nodes.iter().flat_map(|node| node.endpoint().recent_refusals()) {
        assert!(
            !refusal.is_by_peer && nodes.iter().all(|it| Some(it.id()) != refusal.node),
            "{refusal:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn tickets_are_renewed_for_two_years_and_removed_nodes_stay_out() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let (b, c) = (machines.invited("b", &a).await, machines.invited("c", &a).await);
    let out = machines.invited("out", &a).await;
    converged(&[&a, &b, &c, &out]).await;
    pass_months(&machines, 6, &[&a, &b, &c, &out]).await;

    machines.cut(&["c", "out"], &["a", "b"]);
    a.operator().remove(out.id()).await.unwrap();
    pass_months(&machines, 1, &[&a, &b, &c]).await;
    assert!(is_heard(&out, &c).await, "that side cannot know");
    machines.heal(&["c", "out"], &["a", "b"]);
    converged(&[&a, &b, &c]).await;
    for _ in 0..4 {
        assert!(!is_heard(&out, &c).await && !lists(&c, &out) && !out.operator().is_ready());
        pass_months(&machines, 4, &[&a, &b, &c]).await;
    }
    b.crash().await;
    let b = machines.restart("b").await;
    pass_months(&machines, 1, &[&a, &b, &c]).await;
    converged(&[&a, &b, &c]).await;
    check_none_was_refused(&[&a, &b, &c]);
    assert!(c.prometheus().contains("\nrumormill_revoked_tickets 0\n"), "the revocation has ended");
    assert!(c.endpoint().admits(out.id(), &out.endpoint().ticket()).is_err());
}

#[tokio::test(start_paused = true)]
async fn a_secret_lasts_for_two_years_and_is_replaced_without_a_refusal() {
    let (machines, old, new) = (Machines::new(), Secret::generate(), Secret::generate());
    let start = async |host| machines.start(host, machines.builder(host, old.clone().into())).await;
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    let (out, other) = (start("out").await, start("other").await);
    converged(&[&a, &b, &c, &out, &other]).await;

    // Both sides of a partition remove a node at the same time.
    machines.cut(&["c", "out"], &["a", "b", "other"]);
    a.operator().remove(out.id()).await.unwrap();
    c.operator().remove(other.id()).await.unwrap();
    pass_months(&machines, 1, &[&a, &b, &c]).await;
    machines.heal(&["c", "out"], &["a", "b", "other"]);
    converged(&[&a, &b, &c]).await;
    pass_months(&machines, 11, &[&a, &b, &c]).await;
    assert!(!is_heard(&out, &c).await && !is_heard(&other, &b).await);

    for secrets in [vec![old.clone(), new.clone()], vec![new.clone(), old.clone()], vec![new]] {
        for node in [&a, &b, &c] {
            let builder = machines.builder(&node.name(), Admission::Secrets(secrets.clone()));
            node.operator().reload(&builder.load().unwrap()).await.unwrap();
            pause(2).await;
            assert!([&a, &b, &c].iter().all(|node| node.gossip().live_members().len() == 2));
        }
    }
    let hostile = start("hostile").await;
    pass_months(&machines, 12, &[&a, &b, &c]).await;
    converged(&[&a, &b, &c]).await;
    check_none_was_refused(&[&a, &b, &c]);
    let denied = a
        .operator()
        .metrics()
        .endpoint
        .rejected
        .iter()
        .any(|it| it.0 == Rejected::Denied && it.1 > 0);
    assert!(denied && !hostile.operator().is_ready() && !is_heard(&out, &a).await);
}
