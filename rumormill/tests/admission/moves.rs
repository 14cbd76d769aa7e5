//! A cluster changes its kind of admission node by node, as docs/operate/admission.md describes it.

use std::fs;

use rumormill::{Admission, Node, NodeBuilder, Secret, identity::SecretKey};

use super::{HOUR, Machines, WAIT, converged, is_heard, pause};

/// Checks that the nodes are one cluster, and that none has refused a connection.
async fn check_whole(nodes: &[Node]) {
    converged(&Vec::from_iter(nodes)).await;
    pause(2).await;
    for (index, node) in nodes.iter().enumerate() {
        assert!(is_heard(node, &nodes[(index + 1) % nodes.len()]).await);
        assert_eq!(node.endpoint().recent_refusals(), []);
    }
}

async fn check_refused(machines: &Machines, admission: Admission, member: &Node) {
    let late = machines.start("late", machines.builder("late", admission)).await;
    late.operator().join(&member.addresses()[0]).await.unwrap_err();
    late.crash().await;
}

async fn start_all(machines: &Machines, admission: &Admission) -> Vec<Node> {
    let mut nodes = Vec::new();
    for host in HOSTS {
        nodes.push(machines.start(host, machines.builder(host, admission.clone())).await);
    }
    check_whole(&nodes).await;
    nodes
}

async fn reload(node: &Node, builder: NodeBuilder) {
    node.operator().reload(&builder.load().unwrap()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_open_cluster_moves_to_a_secret_by_reloads_or_by_restarts() {
    for is_live in [true, false] {
        let (machines, secret) = (Machines::new(), Secret::generate());
        let mut nodes = start_all(&machines, &Admission::Open).await;
        for is_permissive in [true, false] {
            for (index, host) in HOSTS.into_iter().enumerate() {
                let builder = machines.builder(host, secret.clone().into()).join("mem://b:1");
                let builder = builder.set("admission.permissive", is_permissive);
                if is_live {
                    reload(&nodes[index], builder).await;
                } else {
                    nodes[index].leave().await;
                    nodes[index] = machines.start(host, builder).await;
                }
                check_whole(&nodes).await;
            }
        }
        check_refused(&machines, Admission::Open, &nodes[2]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_permissive_node_renews_its_ticket() {
    let (machines, secret) = (Machines::new(), Secret::generate());
    let builder = |host| machines.builder(host, secret.clone().into());
    let a = machines.start("a", builder("a").set("admission.permissive", true)).await;
    for _ in 0..2 {
        machines.pass_days(60).await;
    }
    check_whole(&[a, machines.start("b", builder("b")).await]).await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_moves_from_a_secret_to_invitations() {
    let (machines, secret) = (Machines::new(), Secret::generate());
    let mut nodes = start_all(&machines, &secret.clone().into()).await;
    let (issuer, key_file) = (SecretKey::generate(), machines.folder.path().join("issuer.key"));
    issuer.save(&key_file).unwrap();
    let with_both = |host| {
        machines.builder(host, secret.clone().into()).set("admission.issuers", issuer.node())
    };
    for (node, host) in nodes.iter().zip(HOSTS) {
        reload(node, with_both(host)).await;
    }
    reload(&nodes[0], with_both("a").set("admission.issuer_key", key_file.display())).await;
    check_whole(&nodes).await;

    for (index, host) in HOSTS.into_iter().enumerate().skip(1) {
        nodes[index].leave().await;
        let invitation = nodes[0].operator().invite(HOUR).unwrap().reveal();
        machines.redeem(host, &invitation.parse().unwrap()).await.unwrap();
        let invited = machines.restart(host).await;
        assert_eq!((invited.id(), &*invited.name()), (nodes[index].id(), host));
        nodes[index] = invited;
        check_whole(&nodes).await;
    }

    let without_secret = machines.builder("a", Admission::tickets([issuer.node()]));
    reload(&nodes[0], without_secret.set("admission.issuer_key", key_file.display())).await;
    for (node, host) in nodes.iter().zip(HOSTS).skip(1) {
        let dir = machines.dir(host);
        let text = fs::read_to_string(dir.config_file()).unwrap();
        let old = format!(", \"{}\"", secret.issuer("c").node());
        fs::write(dir.config_file(), text.replace(&old, "")).unwrap();
        reload(node, NodeBuilder::from_state_dir(&dir)).await;
    }
    check_whole(&nodes).await;
    check_refused(&machines, secret.into(), &nodes[2]).await;
    WAIT.until(|| !nodes[2].endpoint().recent_refusals().is_empty()).await;
}

const HOSTS: [&str; 3] = ["a", "b", "c"];
