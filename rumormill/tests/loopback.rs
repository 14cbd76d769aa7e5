//! Nodes on the loopback, with the default settings.
#![cfg(all(feature = "node", feature = "tcp", feature = "udp"))]

use std::time::Duration;

use rumormill::{Admission, Node, NodeBuilder, node::ReloadError};
use rumormill_testkit::{soon, until};

#[tokio::test]
async fn nodes_reach_each_other_after_the_first_has_left() {
    let first = builder().listen(LOOPBACK).start().await.unwrap();
    let joiner = || builder().join_all(first.addresses());
    let (listener, mut inbox) = joiner().listen(LOOPBACK).start_with_inbox().await.unwrap();
    let second = joiner().listen(LOOPBACK).start().await.unwrap();
    let dialer = joiner().start().await.unwrap();
    for node in [&listener, &second, &dialer] {
        soon(node.wait_for_members(|members| members.len() == 3)).await;
    }
    soon(first.leave()).await;
    for node in [&second, &dialer] {
        let is_direct = || {
            let status = node.endpoint().peer_status(listener.id());
            status.is_some_and(|status| status.route.is_some() && !status.is_relayed)
        };
        until(is_direct).await;
        let serve = async { listener.reply(&soon(inbox.recv()).await.unwrap(), "pong").unwrap() };
        let (reply, ()) = tokio::join!(node.request(listener.id(), "ping", TIMEOUT), serve);
        assert_eq!(reply.unwrap(), "pong");
    }
}

#[test]
fn the_default_follows_the_addresses_and_yields_to_the_key() {
    let listener = || builder().listen(LOOPBACK);
    for (case, builder, expected) in [
        ("IPv4", listener(), true),
        ("both families", listener().listen("udp://[::1]:0"), true),
        ("a name", builder().listen("tcp://localhost:0"), true),
        ("another preset", listener().set("node.preset", "wan"), true),
        ("a forwarded port", listener().advertise("tcp://127.0.0.1:1"), true),
        ("a proxy on this machine", listener().advertise("tcp://localhost:1"), true),
        ("only dials", builder().join("tcp://127.0.0.1:1"), true),
        ("an edit of another key", listener().settings(|it| it.relay = false), true),
        ("the key", listener().set("reach.loopback", false), false),
        ("an edit", listener().settings(|it| it.reach.loopback = Some(false)), false),
        ("all addresses", builder().listen("tcp://0.0.0.0:0").join("tcp://127.0.0.1:1"), false),
        ("a second listener", listener().listen("udp://192.0.2.1:1"), false),
        ("behind a proxy", listener().advertise("tcp://192.0.2.1:1"), false),
        ("dials elsewhere", builder().join("tcp://127.0.0.1:1").join("tcp://192.0.2.1:1"), false),
        ("no address", builder(), false),
    ] {
        assert_eq!(
            builder.load().unwrap().to_settings().reach.policy().loopback,
            expected,
            "{case}"
        );
    }
}

#[tokio::test]
async fn a_reload_keeps_the_default_of_the_start() {
    let node = builder().listen(LOOPBACK).start().await.unwrap();
    let proxied = || builder().listen(LOOPBACK).advertise("tcp://192.0.2.1:1");
    let changed = node.operator().reload(&proxied().load().unwrap()).await.unwrap();
    assert_eq!(changed.iter().map(|it| &*it.key).collect::<Vec<_>>(), ["advertise"]);
    assert!(node.operator().settings().reach.policy().loopback);

    let denied = proxied().set("reach.loopback", false).load().unwrap();
    let refused = node.operator().reload(&denied).await;
    assert!(matches!(refused, Err(ReloadError::NeedsRestart(_))), "{refused:?}");
}

#[cfg(all(unix, feature = "unix"))]
mod directories {
    use std::{fs, os::unix::fs::PermissionsExt, path::Path};

    use super::*;

    #[test]
    fn the_default_is_the_private_directory_of_a_local_node() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_owned();
        let local = || in_directory(folder.path(), 0o700);
        let second = format!("unix://{}/second", path.display());
        for (case, builder, count) in [
            ("one socket", local(), 1),
            ("also the loopback", local().listen(LOOPBACK), 1),
            ("two sockets and an edit", local().listen(second).settings(|it| it.relay = false), 1),
            (
                "set by an edit",
                local().settings(move |it| it.reach.directories = Some(vec![path.clone()])),
                1,
            ),
            (
                "removed by an edit",
                local().settings(|it| it.reach.directories = Some(Vec::new())),
                0,
            ),
            ("the key", local().set("reach.directories", "[]"), 0),
            ("all addresses", local().listen("tcp://0.0.0.0:0"), 0),
            ("behind a proxy", local().listen(LOOPBACK).advertise("tcp://192.0.2.1:1"), 0),
            ("dials elsewhere", local().join("tcp://192.0.2.1:1"), 0),
        ] {
            let directories = builder.load().expect(case).to_settings().reach.policy().directories;
            assert_eq!(directories, vec![folder.path(); count], "{case}");
        }
    }

    #[tokio::test]
    async fn a_reload_keeps_the_default_of_the_start() {
        let folder = tempfile::tempdir().unwrap();
        let node = in_directory(folder.path(), 0o755).start().await.unwrap();
        let private = in_directory(folder.path(), 0o700).load().unwrap();
        assert!(node.operator().reload(&private).await.unwrap().is_empty());
        assert!(node.operator().settings().reach.policy().directories.is_empty());
    }

    fn in_directory(path: &Path, mode: u32) -> NodeBuilder {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("the test owns it");
        builder().listen(format!("unix://{}/node", path.display()))
    }
}

fn builder() -> NodeBuilder {
    Node::builder("loopback", Admission::Open)
}

const LOOPBACK: &str = "tcp://127.0.0.1:0";
const TIMEOUT: Duration = Duration::from_secs(30);
