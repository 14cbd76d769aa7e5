//! The path in the address of a plug-in is advertised and dialled.

use rumormill::{Node, Registry, Secret, testing::check_transport, transport::HostPort};
use rumormill_testkit::soon;

use super::wrapper;

#[tokio::test]
async fn a_wrapper_with_a_path_carries_a_cluster() {
    check_transport(|node, name| {
        node.registry(registry()).listen(format!("x+ws://127.0.0.1:0/{name}"))
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn a_path_stays_when_its_host_is_expanded_or_resolved() {
    let secret = Secret::generate();
    let builder = || Node::builder("c", secret.clone()).registry(registry());
    let seed = builder().listen("x+ws://0.0.0.0:0/gossip").start().await.unwrap();
    let advertised = seed.operator().advertised().remove(0);
    let Ok(HostPort::Socket(socket)) = HostPort::parse(&advertised) else { panic!("{advertised}") };
    assert!(!socket.ip().is_unspecified());
    assert_eq!(advertised.to_string(), format!("x+ws://{socket}/gossip"));

    let seed = builder().listen("x+ws://127.0.0.1:0/gossip").start().await.unwrap();
    let named = seed.operator().advertised()[0].to_string().replace("127.0.0.1", "localhost");
    let node = builder().join(named).start().await.unwrap();
    soon(node.wait_for_members(|members| !members.is_empty())).await;
}

fn registry() -> Registry {
    Registry::of([wrapper::FACTORY]).unwrap()
}
