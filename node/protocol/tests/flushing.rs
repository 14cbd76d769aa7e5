//! Which task writes the frames of calls, and how many calls share one.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::Endpoint;
use rumormill_protocol::{CallError, ErrorKind, Protocol};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

type Call = Pin<Box<dyn Future<Output = Result<Bytes, CallError<Bytes>>> + Send>>;

/// Makes enough calls, one after the other, for the handler to count as quick.
async fn warm_up(a: &Peer, b: &Peer) {
    b.serve(echo("echo/1", Duration::ZERO));
    for _ in 0..40 {
        begin(a, b, "warm").await.unwrap();
    }
}

/// Returns a call that was polled once. No other task has run meanwhile.
fn begin(a: &Peer, b: &Peer, request: &str) -> Call {
    let mut call = a.protocols.call_bytes(b.id, "echo/1", request).into_future();
    assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    call
}

fn frames_out(peer: &Peer) -> u64 {
    frames_of(&peer.endpoint)
}

fn frames_of(endpoint: &Endpoint) -> u64 {
    endpoint.snapshot().transports.iter().map(|transport| transport.frames_out).sum()
}

#[tokio::test(start_paused = true)]
async fn a_single_caller_writes_its_request_and_further_ones_share_a_frame() {
    let (a, b) = pair(&network(), "stream").await;
    warm_up(&a, &b).await;
    let requests = frames_out(&a);
    let replies = frames_out(&b);
    let calls: Vec<_> = (0..9).map(|_| begin(&a, &b, "hi")).collect();
    assert_eq!(frames_out(&a), requests + 1);
    for call in calls {
        assert_eq!(call.await.unwrap(), "hi");
    }
    assert_eq!(frames_out(&a), requests + 2);
    assert!(frames_out(&b) <= replies + 2);
}

#[tokio::test(start_paused = true)]
async fn the_replies_of_a_batch_share_a_frame() {
    let (a, b) = pair(&network(), "stream").await;
    let frames = async |endpoint: Arc<Endpoint>, _, _| Ok(frames_of(&endpoint).to_string().into());
    b.serve(Protocol::bytes("echo/1", b.endpoint.clone(), frames));
    for _ in 0..40 {
        begin(&a, &b, "warm").await.unwrap();
    }
    let before = frames_out(&b);
    let calls: Vec<_> = (0..4).map(|_| begin(&a, &b, "hi")).collect();
    for call in calls {
        assert_eq!(call.await.unwrap(), before.to_string());
    }
    assert_eq!(frames_out(&b), before + 1);
}

#[tokio::test(start_paused = true)]
async fn each_request_of_a_frame_reaches_its_own_protocol() {
    let (a, b) = pair(&network(), "stream").await;
    warm_up(&a, &b).await;
    for name in ["one/1", "two/1"] {
        b.serve(Protocol::bytes(name, name, async |name, _, _| Ok(name.into())));
    }
    let before = frames_out(&a);
    let names = ["one/1", "one/1", "one/1", "two/1", "unknown/1", "unknown/1", "one/1"];
    let calls =
        names.map(|name| tokio::spawn(a.protocols.call_bytes(b.id, name, "").into_future()));
    for (name, call) in names.into_iter().zip(calls) {
        let expected = match name {
            "unknown/1" => Err(Some(ErrorKind::UnknownProtocol)),
            served => Ok(served.into()),
        };
        assert_eq!(call.await.unwrap().map_err(|error| error.kind()), expected);
    }
    assert!(frames_out(&a) <= before + 2, "the requests have not shared a frame");
}

#[tokio::test(start_paused = true)]
async fn a_paused_endpoint_writes_nothing_for_a_caller() {
    let network = network();
    let a = Peer::start_with(&network, 1, "stream", "8MiB", Some(1)).await;
    let b = Peer::start(&network, 2, "stream").await;
    a.add(&b);
    warm_up(&a, &b).await;
    let before = frames_out(&a);
    a.endpoint.pause_tasks();
    let call = begin(&a, &b, "hi");
    pause(SECOND).await;
    assert_eq!(frames_out(&a), before);
    a.endpoint.resume_tasks();
    assert_eq!(call.await.unwrap(), "hi");
}

#[tokio::test(start_paused = true)]
async fn the_conn_finishes_a_write_for_which_its_caller_does_not_wait() {
    let network = network();
    let a = Peer::start(&network, 1, "stream").await;
    let mut b = Peer::start_with(&network, 2, "stream", "1KiB", None).await;
    a.add(&b);
    warm_up(&a, &b).await;
    // A message fills the window of the transport, while a reply is on its way.
    let earlier = begin(&a, &b, "earlier");
    pause(3 * MS).await;
    a.endpoint.sender(b.id).unwrap().try_send(vec![7; 2000]).unwrap();
    earlier.await.unwrap();

    let before = frames_out(&a);
    let handled = || b.protocols.stats().served["echo/1"].ok;
    let handled_before = handled();
    drop(begin(&a, &b, "dropped"));
    assert_eq!(frames_out(&a), before, "the transport has no room");
    assert_eq!(begin(&a, &b, "later").await.unwrap(), "later");
    assert_eq!(handled(), handled_before + 2, "the dropped call was sealed, so it has to leave");
    assert_eq!(b.inbox.as_mut().unwrap().recv().await.unwrap().bytes.len(), 2000);
    assert_eq!(a.endpoint.snapshot().transports[0].dialled, 1);
}

#[tokio::test(start_paused = true)]
async fn a_conn_that_a_caller_has_written_to_still_times_out() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    warm_up(&a, &b).await;
    // The write loop waits without a deadline for an ack, and the caller's next request follows a frame.
    pause(10 * SECOND).await;
    b.endpoint.sender(a.id).unwrap().try_send("hello").unwrap();
    pause(10 * MS).await;
    network.partition_both("h1", "h2");
    let before = frames_out(&a);
    let _call = begin(&a, &b, "hi");
    assert_eq!(frames_out(&a), before + 1);
    pause(7 * SECOND).await;
    assert_eq!(a.endpoint.internals().live_session(b.id), None);
}
