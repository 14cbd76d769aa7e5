//! A node that is called without a break is rolled back.

use std::time::Duration;

use rumormill::{Admission, NodeId, Preset, protocol::ErrorKind};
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

/// Calls get a typed error from each version, and the released node refuses nothing that it is sent.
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
        caller.join(&server.addr.parse()?).await?;
        wait_for_error(&caller, id, ErrorKind::Unsupported).await?;
        let opened = caller.open(id, "load/1").await;
        assert_eq!(opened.err().map(|error| error.kind()), Some(ErrorKind::Unsupported));
        assert_eq!(caller.request(id, "as before", DEADLINE).await?, "as before");
        check_nothing_is_malformed(&server, "rumormill_rejected_total")
    })
}

/// Sends calls, opens and requests, and gives up most of them, so that their cancels are sent too.
async fn call_forever(node: rumormill::Node, to: NodeId) {
    let mut ticks = interval(SHORT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let call = node.call_bytes(to, "load/1", [7; 4000]).timeout(SHORT).into_future();
        let open = node.open(to, "load/1").timeout(SHORT).into_future();
        drop(tokio::join!(call, open, node.request(to, "load", SHORT)));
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
