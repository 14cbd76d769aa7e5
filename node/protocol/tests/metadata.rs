//! Metadata of calls, queries and streams, and the hook that fills them.

use std::sync::{Arc, Mutex};

use rumormill_protocol::{
    Caller, ErrorKind, MAX_METADATA, Metadata, MetadataError, Propagator, Protocol, Protocols,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tracing::Span;

use crate::peer::{MS, SECOND, network, pair, pause};

tokio::task_local!(static USER: &str);

/// Injects the user of the calling task, and notes the metadata that arrive.
#[derive(Default)]
struct Users(Mutex<Vec<String>>);

impl Propagator for Users {
    fn inject(&self, metadata: &mut Metadata) {
        USER.try_with(|user| assert_eq!(metadata.insert("user", user), Ok(()))).unwrap_or_default();
    }

    fn extract(&self, metadata: &Metadata, _: &Span) {
        assert_ne!(metadata.get("user"), Some("panic"));
        self.0.lock().expect("no holder panics").push(text(metadata));
    }
}

fn text(metadata: &Metadata) -> String {
    metadata.iter().map(|(key, value)| format!("{key}={value};")).collect()
}

/// Returns a protocol that replies with the metadata of its call, which it reads after a pause.
fn mirror(name: &str) -> Protocol {
    Protocol::bytes(name, (), async |(), caller: Caller, _| {
        pause(MS).await;
        Ok(text(&caller.metadata()).into())
    })
}

fn stream_mirror() -> Protocol {
    Protocol::streams("stream/1", (), async |(), mut stream| {
        let text = text(stream.metadata());
        stream.write_all(text.as_bytes()).await.expect("the opener reads");
        stream.shutdown().await.unwrap_or_default();
    })
}

#[tokio::test(start_paused = true)]
async fn the_hook_and_the_call_site_fill_the_metadata_of_each_kind_of_request() {
    let (mut a, mut b) = pair(&network(), "datagram").await;
    let users = Arc::new(Users::default());
    for peer in [&mut a, &mut b] {
        peer.protocols = Protocols::start(&peer.endpoint, Some(users.clone()), None);
        peer.serve(mirror("call/1").concurrency(1));
        peer.serve(mirror("rumormill/own/1").reserved());
        peer.serve(stream_mirror());
    }
    let call = |to| a.protocols.call_bytes(to, "call/1", "");
    let as_ann = async {
        for to in [a.id, b.id] {
            // Two of them wait in the queue.
            let replies = tokio::join!(
                call(to).metadata("n", "1"),
                call(to).metadata("user", "bob"),
                call(to).metadata("n", "").metadata("ü", "").timeout(MS),
                call(to),
            );
            assert_eq!(replies.0.unwrap(), "user=ann;n=1;");
            assert_eq!(replies.1.unwrap(), "user=bob;");
            assert_eq!(replies.2.unwrap_err().kind(), Some(ErrorKind::InvalidRequest));
            assert_eq!(replies.3.unwrap(), "user=ann;");

            let query = a.protocols.query_bytes([to], "call/1", "").metadata("n", "2");
            assert_eq!(query.first(1).await.unwrap()[0].1, "user=ann;n=2;");
            let mut stream = a.protocols.open(to, "stream/1").metadata("n", "3").await.unwrap();
            let mut read = String::new();
            stream.read_to_string(&mut read).await.unwrap();
            assert_eq!(read, "user=ann;n=3;");
            assert_eq!(a.protocols.call_bytes(to, "rumormill/own/1", "").await.unwrap(), "");
        }
    };
    USER.scope("ann", as_ann).await;
    assert_eq!(call(b.id).await.unwrap(), "");
    assert_eq!(call(b.id).metadata("user", "panic").await.unwrap(), "user=panic;");
    let each = ["user=ann;n=1;", "user=bob;", "user=ann;", "user=ann;n=2;", "user=ann;n=3;"];
    assert_eq!(*users.0.lock().unwrap(), each.repeat(2));
}

#[tokio::test(start_paused = true)]
async fn metadata_have_a_limit() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(mirror("call/1"));
    let full = "x".repeat(MAX_METADATA - 4);
    let call = || a.protocols.call_bytes(b.id, "call/1", "").metadata("k", &full);
    assert_eq!(call().metadata("k", &full).await.unwrap(), format!("k={full};"));
    let error = call().metadata("l", "").await.unwrap_err();
    assert!(!error.may_have_run() && error.to_string().contains("8196 bytes"), "{error}");
    let error = a.protocols.open(b.id, "stream/1").metadata("", "").await.unwrap_err();
    assert!(error.to_string().contains("no key of metadata"), "{error}");

    let mut metadata = Metadata::new();
    metadata.insert("token", "secret").unwrap();
    assert!(matches!(metadata.insert("token", &full), Err(MetadataError::TooLarge { .. })));
    assert_eq!(metadata.get("token"), Some("secret"));
    assert_eq!(format!("{metadata:?}"), r#"{"token"}"#);
}

#[tokio::test(start_paused = true)]
async fn a_nested_request_inherits_the_deadline_and_the_metadata() {
    let (a, b) = pair(&network(), "stream").await;
    a.serve(stream_mirror());
    a.serve(Protocol::bytes("inner/1", (), async |(), caller: Caller, _| {
        Ok(format!("{}{}", text(&caller.metadata()), caller.time_left().as_secs()).into())
    }));
    let outer = async |protocols: Protocols, caller: Caller, _| {
        let to = caller.node();
        let call = || protocols.call_bytes(to, "inner/1", "");
        let (early, late) = (call().inherit(caller), call().inherit(caller));
        assert_eq!(early.await.unwrap(), "user=ann;n=1;59");
        pause(20 * SECOND).await;
        assert_eq!(late.await.unwrap(), "user=ann;n=1;39");
        let own = call().metadata("n", "2").timeout(600 * SECOND).inherit(caller);
        assert_eq!(own.await.unwrap(), "n=2;user=ann;39");
        let own = call().inherit(caller).metadata("n", "2").timeout(1500 * MS);
        assert_eq!(own.await.unwrap(), "user=ann;n=2;1");
        let full = call().metadata("k", &"x".repeat(MAX_METADATA - 4)).inherit(caller);
        assert_eq!(full.await.unwrap_err().kind(), Some(ErrorKind::InvalidRequest));

        let query = protocols.query_bytes([to], "inner/1", "").inherit(caller);
        assert_eq!(query.first(1).await.unwrap()[0].1, "user=ann;n=1;39");
        let mut read = Vec::new();
        let mut stream = protocols.open(to, "stream/1").inherit(caller).await.unwrap();
        stream.read_to_end(&mut read).await.unwrap();
        Ok(read.into())
    };
    b.serve(Protocol::bytes("outer/1", b.protocols.clone(), outer));
    let call = a.protocols.call_bytes(b.id, "outer/1", "").timeout(59_900 * MS);
    assert_eq!(call.metadata("user", "ann").metadata("n", "1").await.unwrap(), "user=ann;n=1;");
}
