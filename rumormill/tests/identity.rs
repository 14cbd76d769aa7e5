//! Nodes whose keys and tickets the program has in memory.
#![cfg(all(feature = "node", feature = "tcp"))]

use std::time::Duration;

use rumormill::{
    Admission, Node, NodeBuilder, Preset, config::Identity, endpoint::Ticket, identity::SecretKey,
    node::StartError,
};
use rumormill_endpoint::seal::Cluster;
use tokio::time::timeout;

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

fn builder(admission: Admission) -> NodeBuilder {
    Node::builder("memory", admission).preset(Preset::Local).listen("tcp://127.0.0.1:0")
}

fn ticket(issuer: &SecretKey, node: &SecretKey) -> Vec<u8> {
    let ticket = Ticket { node: node.node(), name: "".into(), not_after: u64::MAX, serial: 1 };
    ticket.sign(&Cluster::named("memory"), issuer).into()
}

async fn start_error(builder: NodeBuilder) -> String {
    let Err(StartError::Config(error)) = builder.start().await else { panic!("it is not refused") };
    error.to_string()
}

#[tokio::test]
async fn listed_nodes_start_with_keys_in_memory() {
    let keys = [SecretKey::generate(), SecretKey::generate()];
    let nodes = keys.each_ref().map(SecretKey::node);
    let with_key = |key: &SecretKey| builder(Admission::nodes(nodes)).identity(key.clone());
    let [first, second] = keys.map(|key| SecretKey::from_pem(&key.to_pem()).unwrap());
    let alice = with_key(&first).start().await.unwrap();
    assert_eq!(alice.id(), first.node());
    let joiner = || with_key(&second).join_all(alice.addresses());
    let bob = joiner().start().await.unwrap();
    timeout(TEST_TIMEOUT, bob.ready()).await.expect("it joins");

    let loaded = joiner().name("bob").load().unwrap();
    bob.operator().reload(&loaded).await.expect("the key is the same");
    assert_eq!(&*bob.name(), "bob");
}

#[tokio::test]
async fn tickets_in_memory_are_checked_like_files() {
    let [issuer, key] = [SecretKey::generate(), SecretKey::generate()];
    let builder =
        |identity: Identity| builder(Admission::tickets([issuer.node()])).identity(identity);
    let with_ticket = |ticket: Vec<u8>| Identity::from(key.clone()).with_ticket(ticket);

    let node = builder(with_ticket(ticket(&issuer, &key))).start().await.unwrap();
    assert_eq!(node.endpoint().ticket(), ticket(&issuer, &key));

    for (identity, expected) in [
        (key.clone().into(), "admission.issuers"),
        (with_ticket(Vec::new()), "node.ticket: is empty"),
        (with_ticket(vec![0; 1 << 20]), "1048576 bytes are no ticket"),
        (with_ticket(ticket(&issuer, &issuer)), "node.ticket: members will refuse this node"),
    ] {
        let error = start_error(builder(identity)).await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_key_in_memory_and_one_in_a_file_are_a_contradiction() {
    let builder = builder(Admission::Open).identity_file("node.key");
    let error = start_error(builder.identity(SecretKey::generate())).await;
    assert!(
        error.contains("node.identity is \"node.key\", but the program passes a key"),
        "{error}"
    );
}
