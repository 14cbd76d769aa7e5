//! The health of a service, the drain of an operator, and the state that a client sets.

use std::{fs, path::Path, time::Duration};

use rumormill_identity::SecretKey;
use rumormill_state::Readiness;
use rumormill_testkit::{Wait, soon};
use serde_json::json;
use tokio::time::Instant;

use super::{DEADLINE, Fixture, builder, event, next_event};
use crate::{
    Node,
    admin::{AdminAddr, Client, ClientError},
    node::NotReady,
};

/// Starts a node with a state directory, and returns it with a client.
async fn start(folder: &Path, health_ttl: &str) -> (Node, Client) {
    let socket = folder.join("admin.sock");
    let builder = builder().set("node.state_dir", folder.join("state").display());
    let builder = builder.set("node.health_ttl", health_ttl).set("admin.socket", socket.display());
    let node = builder.start().await.unwrap();
    node.ready().await;
    (node, Client::new(AdminAddr::Socket(socket)).with_deadline(DEADLINE))
}

async fn readiness_after(client: &Client, path: &str) -> String {
    client.post_json(path, "").await.unwrap()["readiness"].as_str().unwrap().into()
}

#[tokio::test(start_paused = true)]
async fn a_node_is_ready_only_while_reports_keep_coming() {
    let node = builder().set("node.health_ttl", "10s").start().await.unwrap();
    node.ready().await;
    assert_eq!(node.operator().why_not_ready(), Some(NotReady::Unhealthy));
    let ttl = Duration::from_secs(10);
    let is_unready = || node.state().local().readiness() != Readiness::Ready;
    for _ in 0..3 {
        node.report_health(ttl);
        assert!(!Wait::within(ttl * 9 / 10).holds(is_unready).await);
    }
    let last = Instant::now();
    node.report_health(ttl);
    Wait::within(2 * ttl).until(is_unready).await;
    assert_eq!(last.elapsed().as_secs(), 10);
    assert_eq!(node.operator().why_not_ready(), Some(NotReady::Unhealthy));
}

#[tokio::test]
async fn a_drain_overrides_health_even_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let (node, client) = start(folder.path(), "1h").await;
    for (path, expected) in [
        ("/ready", "starting"),
        ("/health", "ready"),
        ("/health?healthy=false", "starting"),
        ("/health?ttl=10m", "ready"),
        ("/drain", "draining"),
        ("/health?healthy=false", "draining"),
        ("/health", "draining"),
    ] {
        assert_eq!(readiness_after(&client, path).await, expected, "{path}");
    }
    node.leave().await;
    node.operator().left().await;
    let (node, client) = start(folder.path(), "1h").await;
    assert_eq!(readiness_after(&client, "/health").await, "draining");
    assert_eq!(readiness_after(&client, "/ready").await, "ready");
    node.leave().await;
    node.operator().left().await;
    let (node, client) = start(folder.path(), "1h").await;
    assert_eq!(readiness_after(&client, "/health").await, "ready", "a leave is no saved drain");

    fs::create_dir(folder.path().join("state/drained.tmp")).unwrap();
    let unsaved = client.post("/drain", "").await.unwrap_err().to_string();
    assert!(unsaved.starts_with("the node drains, but a restart would end that"), "{unsaved}");
    assert_eq!(node.operator().why_not_ready(), Some(NotReady::Draining));
}

#[tokio::test]
async fn without_health_reports_a_restart_ends_a_drain() {
    let folder = tempfile::tempdir().unwrap();
    let (node, client) = start(folder.path(), "off").await;
    let refused = client.post("/health", "").await;
    assert!(matches!(refused, Err(ClientError::Refused { status: 400, .. })), "{refused:?}");
    assert_eq!(readiness_after(&client, "/drain").await, "draining");
    node.leave().await;
    node.operator().left().await;
    let saved = folder.path().join("state/drained");
    fs::write(&saved, "").unwrap();
    let (node, client) = start(folder.path(), "off").await;
    assert!(node.operator().is_ready());
    assert_eq!(readiness_after(&client, "/ready").await, "ready");
    assert!(!saved.exists(), "it would come back with node.health_ttl");
}

#[tokio::test]
async fn a_patch_changes_all_its_keys_or_none() {
    let fixture = Fixture::with(0).await;
    let patch = json!({ "a": "1", "b": { "base64": "/w==" }, "c": { "text": "" }, "d": null });
    let set = fixture.client.post_json("/state", patch.to_string()).await.unwrap();
    assert_eq!(set["keys"], 3);
    for invalid in
        [json!(2), json!({ "base64": "!" }), json!({ "text": "", "other": 1 }), json!(["x"])]
    {
        let patch = json!({ "a": null, "e": invalid }).to_string();
        assert_eq!(fixture.refused("POST", "/state", &patch).await.0, 400, "{patch}");
    }
    let reserved = json!({ "a": null, "rumormill/readiness": "" }).to_string();
    assert_eq!(fixture.refused("POST", "/state", &reserved).await.0, 400);
    fixture.client.post("/state", r#"{"c":null}"#).await.unwrap();
    let local = fixture.node.state().local();
    assert_eq!(Vec::from_iter(local.iter()), [("a", &b"1"[..]), ("b", b"\xff")]);
}

#[tokio::test]
async fn the_unchanged_tags_of_a_restarted_member_are_an_event() {
    let fixture = Fixture::with(0).await;
    let addr = fixture.node.endpoint().listen(&"tcp://127.0.0.1:0".parse().unwrap()).await.unwrap();
    let mut lines = fixture.client.follow("/events").await.unwrap();
    for _ in 0..2 {
        let key = SecretKey::from_bytes(&[7; 32]);
        let peer = builder().identity(key).tag("role", "web").join(&addr);
        let peer = peer.start().await.unwrap();
        let tags = async {
            loop {
                let mut event = event(next_event(&mut lines).await.unwrap());
                if event["event"] == "state" {
                    return event["tags"].take();
                }
            }
        };
        assert_eq!(soon(tags).await, json!({ "role": "web" }));
        peer.crash().await;
    }
}
