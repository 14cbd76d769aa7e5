//! Calls of named protocols between the versions.

use std::time::Duration;

use bytes::Bytes;
use rumormill::{Admission, Caller, NodeId, Preset, Protocol, protocol::ErrorKind};
use tempfile::tempdir;
use tokio::{
    runtime,
    task::{JoinSet, spawn_blocking},
    time::{MissedTickBehavior, interval, timeout},
};

use super::{
    DEADLINE, Outcome,
    long_messages::check_nothing_is_malformed,
    node::Node,
    programs::{Programs, Version},
};

/// A node that is called without a break is rolled back. Calls get a typed error from each version, and
/// the released node refuses nothing that it is sent.
pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let folder = folder.path().join("server");
    let server = Node::create(programs, Version::Current, &folder, "tcp://127.0.0.1:0", None)?;
    runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
        let caller = builder.listen("tcp://127.0.0.1:0").join(&server.addr).start().await?;
        let (id, mut load): (NodeId, _) = (server.id.parse()?, JoinSet::new());
        load.spawn(call_forever(caller.clone(), id));
        wait_for_error(&caller, id, ErrorKind::UnknownProtocol).await?;

        let replace = || server.replace().map_err(|error| error.to_string());
        let server = spawn_blocking(replace).await??;
        caller.operator().join(&server.addr.parse()?).await?;
        wait_for_error(&caller, id, ErrorKind::UnknownProtocol).await?;
        let opened = caller.open(id, "load/1").await;
        assert_eq!(opened.err().map(|error| error.kind()), Some(ErrorKind::UnknownProtocol));
        assert_eq!(caller.request(id, "as before", DEADLINE).await?, "as before");
        check_nothing_is_malformed(&server, "rumormill_rejected_total")
    })
}

/// A released node gets the reply and the error of a handler of this commit.
pub(crate) fn check_handler(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let folder = folder.path().join("caller");
    let caller = Node::create(programs, Version::Released, &folder, "tcp://127.0.0.1:0", None)?;
    let handler = async |(), caller: Caller, request: Bytes| {
        if request.is_empty() {
            return Err(Bytes::from("the request is empty"));
        }
        Ok(Bytes::from([caller.node().to_string().as_bytes(), &request].concat()))
    };
    runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let server = rumormill::Node::builder("mixed", Admission::Open)
            .preset(Preset::Local)
            .listen("tcp://127.0.0.1:0")
            .join(&caller.addr)
            .serve(Protocol::bytes("echo/1", (), handler))
            .start()
            .await?;
        let id = server.id().to_string();
        let called = spawn_blocking(move || call(&caller, &id).map_err(|error| error.to_string()));
        Ok(called.await??)
    })
}

fn call(caller: &Node, server: &str) -> Outcome {
    caller.wait_for("joined", server)?;
    // The second one travels in pieces.
    for request in ["short".into(), "x".repeat(120_000)] {
        let reply = caller.ask(&["call", server, "echo/1", &request, "--deadline", "1m"])?;
        assert!(reply == caller.id.clone() + &request, "the reply is another one");
    }
    let failed = caller.ask(&["call", server, "echo/1", "--deadline", "1m"]);
    let error = failed.err().ok_or("an empty request has a reply")?.to_string();
    assert!(error.contains("the request is empty"), "{error}");
    check_nothing_is_malformed(caller, "rumormill_")
}

/// Sends calls, opens and requests, and gives up most of them, so that their cancels are sent too.
async fn call_forever(node: rumormill::Node, to: NodeId) {
    let mut ticks = interval(SHORT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let call = node.call_bytes(to, "load/1", [7; 4000]).timeout(SHORT).into_future();
        let open = node.open(to, "load/1").timeout(SHORT).into_future();
        let with_metadata = node.call_bytes(to, "load/1", "").metadata("k", "v").timeout(SHORT);
        drop(tokio::join!(
            call,
            open,
            with_metadata.into_future(),
            node.request(to, "load", SHORT)
        ));
    }
}

async fn wait_for_error(node: &rumormill::Node, to: NodeId, wanted: ErrorKind) -> Outcome {
    let (mut ticks, mut last) = (interval(10 * SHORT), None);
    let waited = timeout(DEADLINE, async {
        while last != Some(wanted) {
            ticks.tick().await;
            last = node.call_bytes(to, "load/1", "").await.err().and_then(|error| error.kind());
        }
    });
    let waited = waited.await;
    waited.map_err(|_| format!("calls end with {last:?}, not with {wanted:?}").into())
}

const SHORT: Duration = Duration::from_millis(5);
