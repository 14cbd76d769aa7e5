//! Tickets whose lifetime is not the one in the configuration of their holder, and renewals on a full disk.

use std::fs;

use rumormill::{Node, NodeBuilder, endpoint::Ticket};
use rumormill_endpoint::seal::Cluster;

use super::{Machines, WAIT, converged, pause};

fn days_left(machines: &Machines, node: &Node) -> f64 {
    let end = node.operator().ticket_expires().unwrap().0;
    ((end - machines.clock.unix_seconds()) as f64 / 8640.0).round() / 10.0
}

#[tokio::test(start_paused = true)]
async fn a_ticket_of_a_year_is_renewed_after_half_a_year() {
    let machines = Machines::new();
    machines.dir("a").init("c", &Machines::setup("a")).unwrap();
    let builder = NodeBuilder::from_state_dir(&machines.dir("a"));
    let a = machines.start("a", builder.set("node.ticket_lifetime", "8760h")).await;
    let b = machines.invited("b", &a).await;
    converged(&[&a, &b]).await;
    machines.pass_days(180).await;
    assert_eq!(days_left(&machines, &b), 185.0);
    machines.pass_days(6).await;
    assert_eq!(days_left(&machines, &b), 365.0);

    b.crash().await;
    machines.pass_days(300).await;
    let b = machines.restart("b").await;
    pause(6).await;
    assert_eq!(days_left(&machines, &b), 365.0);
}

#[tokio::test(start_paused = true)]
async fn a_ticket_of_four_days_is_renewed_for_four_days() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let key = machines.issuer_key("a");
    let guest = machines.with_ticket("guest", &key, 4 * 86_400, &[key.node()]).await;
    converged(&[&a, &guest]).await;
    pause(6).await;
    for (days, expected) in [(0, 4.0), (1, 3.0), (2, 4.0), (3, 4.0)] {
        machines.pass_days(days).await;
        assert_eq!(days_left(&machines, &guest), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_metric_has_the_lifetime_of_the_ticket_at_hand() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let key = machines.issuer_key("a");
    let has_days = |node: &Node, days: u64| {
        let metrics = node.prometheus();
        let mut lines = metrics.lines();
        let value = lines.find_map(|it| it.strip_prefix("rumormill_ticket_lifetime_seconds "));
        value.unwrap().parse::<u64>().unwrap().abs_diff(days * 86_400) < 60
    };
    let guest = machines.with_ticket("guest", &key, 4 * 86_400, &[key.node()]).await;
    WAIT.until(|| has_days(&guest, 4)).await;
    a.crash().await;
    guest.crash().await;
    let guest = machines.with_ticket("guest", &key, 90 * 86_400, &[key.node()]).await;
    pause(6).await;
    assert!(has_days(&guest, 90));
}

#[tokio::test(start_paused = true)]
async fn a_renewed_ticket_and_its_lifetime_are_saved_once_the_disk_has_room() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    renew_on_full_disk(&machines, &a, &b).await;
    pause(6).await;
    let end = b.operator().ticket_expires().unwrap().0;
    let lifetime = fs::read_to_string(machines.dir("b").path().join("node.ticket.lifetime"));
    b.crash().await;
    machines.pass_days(50).await;
    converged(&[&a, &machines.restart("b").await]).await;
    assert!(lifetime.unwrap().starts_with(&format!("{end} ")));
}

#[tokio::test(start_paused = true)]
async fn a_late_save_does_not_overwrite_a_ticket_that_the_operator_has_put_there() {
    let machines = Machines::new();
    let a = machines.init("a").await;
    let b = machines.invited("b", &a).await;
    renew_on_full_disk(&machines, &a, &b).await;
    let not_after = machines.clock.unix_seconds() + 86_400;
    let ticket = Ticket { node: b.id(), name: "renamed".into(), not_after, serial: 77 };
    let ticket = ticket.sign(&Cluster::named("c"), &machines.issuer_key("a"));
    let file = machines.dir("b").path().join("node.ticket");
    fs::write(&file, &ticket).unwrap();
    pause(6).await;
    assert_eq!(fs::read(&file).unwrap(), ticket);
}

/// Has `b` renew its ticket while it cannot write it. The disk has room again on return.
async fn renew_on_full_disk(machines: &Machines, a: &Node, b: &Node) {
    converged(&[a, b]).await;
    pause(6).await;
    let obstacles = ["node.ticket.tmp", "node.ticket.lifetime.tmp"];
    let obstacles = obstacles.map(|name| machines.dir("b").path().join(name));
    obstacles.iter().for_each(|path| fs::create_dir(path).unwrap());
    machines.pass_days(50).await;
    assert_eq!(days_left(machines, b), 90.0);
    obstacles.iter().for_each(|path| fs::remove_dir(path).unwrap());
}
