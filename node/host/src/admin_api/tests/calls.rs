//! Calls of named protocols through the admin API.

use bytes::Bytes;
use rumormill_protocol::Protocol;

use super::{Fixture, member};

#[tokio::test]
async fn a_call_returns_the_reply_or_says_why_there_is_none() {
    let fixture = Fixture::with(1).await;
    let node = &fixture.node;
    let echo = Protocol::bytes("echo/1", (), |(), _, request: Bytes| async move {
        match &*request {
            b"fail" => Err(Bytes::from_static(b"no such\nkey")),
            b"binary" => Err(Bytes::from_static(b"\xff\0")),
            b"wait" => std::future::pending().await,
            _ => Ok(request),
        }
    });
    node.serve(echo).unwrap();
    let own = |rest: &str| format!("/call?to={}&protocol={rest}", node.id());
    let bytes: &[u8] = b"\0\xff\x1b";
    assert_eq!(fixture.client.post(&own("echo%2F1&deadline=1m"), bytes).await.unwrap(), bytes);
    for (path, body, status, expected) in [
        (own("echo/1&deadline=1m"), "fail", 422, r#"returned the error "no such\nkey""#),
        (own("echo/1&deadline=1m"), "binary", 422, "an error of 2 bytes, no text"),
        (own("echo/1&deadline=1ms"), "wait", 504, "the call of 'echo/1' at node1"),
        (own("echo/2&deadline=1m"), "", 404, "does not serve this protocol (no handler has run)"),
        (own("echo/1"), &*"x".repeat((64 << 10) + 1), 413, "65536 bytes, which is the limit"),
        (own(""), "", 400, "protocol is missing"),
        ("/call?to=member%200&protocol=a&deadline=1m".into(), "", 404, "'a' at member 0 failed: "),
        (format!("/call?to={}&protocol=a", member(0).node), "", 502, " failed: the node is"),
        ("/call?to=nobody&protocol=a".into(), "", 404, "no member is called 'nobody'"),
    ] {
        let (found, text) = fixture.refused("POST", &path, body).await;
        assert!(found == status && text.contains(expected), "{path}: {found} {text}");
    }
}
