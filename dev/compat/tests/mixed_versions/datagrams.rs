//! A node that gets requests over udp without a break is rolled back.

use std::time::Duration;

use rumormill::{Admission, NodeId, Preset};
use tempfile::tempdir;
use tokio::{
    runtime,
    sync::watch,
    task::{JoinSet, spawn_blocking},
    time::{MissedTickBehavior, interval, timeout},
};

use super::{
    DEADLINE, Outcome, UDP,
    long_messages::check_nothing_is_malformed,
    node::Node,
    programs::{Programs, Version},
};

/// Requests of each size have their replies before and after, and the released node refuses nothing.
pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let folder = folder.path().join("server");
    let server = Node::create(programs, Version::Current, &folder, UDP, None)?;
    runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
        let caller = builder.listen(UDP).join(&server.addr).start().await?;
        let id: NodeId = server.id.parse()?;
        let replies = watch::Sender::new([0; LENS.len()]);
        let mut load = JoinSet::new();
        for index in 0..LENS.len() {
            load.spawn(request_forever(caller.clone(), id, index, replies.clone()));
        }
        wait_for_replies(&replies).await?;
        let session = caller.endpoint().internals().live_session(id);

        let replace = || server.replace().map_err(|error| error.to_string());
        let server = spawn_blocking(replace).await??;
        caller.operator().join(&server.addr.parse()?).await?;
        wait_for_replies(&replies).await?;
        assert_ne!(caller.endpoint().internals().live_session(id), session);
        assert!(load.try_join_next().is_none(), "a reply was wrong");
        check_nothing_is_malformed(&server, "rumormill_rejected_total")
    })
}

/// Sends requests of one length, and counts their replies. Those under way during the rollback may fail.
async fn request_forever(
    node: rumormill::Node,
    to: NodeId,
    index: usize,
    replies: watch::Sender<[u32; LENS.len()]>,
) {
    let mut ticks = interval(Duration::from_millis(2));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for number in (0..=u8::MAX).cycle() {
        ticks.tick().await;
        let request = vec![number; LENS[index]];
        if let Ok(reply) = node.request(to, request.clone(), Duration::from_secs(5)).await {
            assert!(reply == request, "the reply is another one");
            replies.send_modify(|counts| counts[index] += 1);
        }
    }
}

/// Waits for 20 further replies of each length.
async fn wait_for_replies(replies: &watch::Sender<[u32; LENS.len()]>) -> Outcome {
    replies.send_replace([0; LENS.len()]);
    let mut counts = replies.subscribe();
    let enough = counts.wait_for(|counts| counts.iter().all(|count| *count >= 20));
    if timeout(DEADLINE, enough).await.is_err() {
        return Err(
            format!("requests of {LENS:?} bytes had {:?} replies", *replies.borrow()).into()
        );
    }
    Ok(())
}

const LENS: [usize; 4] = [200, 1300, 5000, 100_000];
