//! No address from another node starts a program.
#![cfg(all(feature = "node", feature = "stdio", feature = "tcp", unix))]

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use rumormill::{
    Admission, Node, Preset,
    gossip::{MemberInfo, MemberStatus, Profile, pack},
};
use tokio::time::timeout;

#[tokio::test]
async fn an_advertised_program_is_never_started() {
    let folder = tempfile::tempdir().unwrap();
    let [program, started] = ["program", "started"].map(|name| folder.path().join(name));
    fs::write(&program, format!("#!/bin/sh\ntouch '{}'\n", started.display())).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let builder = || {
        Node::builder("test", Admission::Open)
            .preset(Preset::Local)
            .listen("tcp://127.0.0.1:0")
            // The victim would dial any socket file.
            .set("reach.local", true)
            .set("reach.directories", "/")
    };
    let alice = builder().start().await.unwrap();
    let mallory = builder().join_all(alice.addresses()).start().await.unwrap();
    let addr = format!("stdio://{}", program.display()).parse().unwrap();
    let addresses = pack(&addr).into_iter().collect();
    mallory.gossip().change(Profile { addresses, ..Profile::default() }).await.unwrap();
    until(&alice, |mallory| mallory.addresses == [addr.clone()]).await;

    // Once the conns are gone, only the advertised address is left to reach it.
    let node = mallory.id();
    drop(mallory);
    alice.send(node, "Are you there?").unwrap();
    until(&alice, |mallory| mallory.standing == MemberStatus::Failed).await;
    assert!(!started.exists(), "the program was started");
}

/// Waits until the other member is so.
async fn until(node: &Node, condition: impl Fn(&MemberInfo) -> bool) {
    let members = node.wait_for_members(|members: &Vec<_>| members.iter().any(&condition));
    timeout(Duration::from_secs(30), members).await.expect("the state of a member");
}
