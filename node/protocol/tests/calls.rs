//! Calls, and each of their errors.

use std::time::Duration;

use bytes::Bytes;
use rumormill_protocol::{CallError, Caller, ErrorKind, Protocol, Protocols, ServeError};
use rumormill_transport_api::NodeId;
use rumormill_transport_mem::Network;
use tokio::{task::JoinSet, time::Instant};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

#[tokio::test(start_paused = true)]
async fn a_handler_learns_its_caller_and_its_deadline() {
    for delivery in ["stream", "datagram"] {
        let (a, b) = pair(&network(), delivery).await;
        b.serve(Protocol::bytes("who/1", (), async |(), caller: Caller, _| {
            Ok(format!("{} {}", caller.node(), caller.time_left().as_secs()).into())
        }));
        for from in [&a, &b] {
            let reply = from.protocols.call_bytes(b.id, "who/1", "").timeout(7_500 * MS).await;
            assert_eq!(reply.unwrap(), format!("{} 7", from.id));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_calls_its_caller() {
    let (a, b) = pair(&network(), "stream").await;
    a.serve(echo("echo/1", MS));
    let back = async |protocols: Protocols, caller: Caller, bytes: Bytes| {
        protocols.call_bytes(caller.node(), "echo/1", bytes).await.map_err(|_| Bytes::new())
    };
    b.serve(Protocol::bytes("back/1", b.protocols.clone(), back).concurrency(1));
    assert_eq!(a.protocols.call_bytes(b.id, "back/1", "hi").await.unwrap(), "hi");
}

#[tokio::test(start_paused = true)]
async fn errors_say_whether_the_handler_may_have_run() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::bytes("odd/1", (), async |(), _, bytes: Bytes| match &*bytes {
        b"fail" => Err("no".into()),
        b"panic" => panic!("as the test asks"),
        b"long" => Ok(vec![0; 11 << 20].into()),
        b"hang" => std::future::pending().await,
        _ => Ok(bytes),
    }));
    b.serve(echo("closed/1", MS).allow(|_| false));
    b.serve(Protocol::streams("stream/1", (), async |(), _| ()));
    let cases = [
        (b.id, "odd/1", b"panic".to_vec(), ErrorKind::Panicked, true),
        (b.id, "odd/1", b"long".to_vec(), ErrorKind::InvalidReply, true),
        (b.id, "odd/1", b"hang".to_vec(), ErrorKind::Timeout, true),
        (b.id, "odd/1", vec![0; 11 << 20], ErrorKind::TooLarge, false),
        (b.id, "closed/1", Vec::new(), ErrorKind::Denied, false),
        (b.id, "other/1", Vec::new(), ErrorKind::UnknownProtocol, false),
        (b.id, "stream/1", Vec::new(), ErrorKind::UnknownProtocol, false),
        (b.id, &"x".repeat(300), Vec::new(), ErrorKind::UnknownProtocol, false),
        (NodeId([9; 32]), "odd/1", Vec::new(), ErrorKind::Unreachable, false),
    ];
    for (to, name, request, kind, may_have_run) in cases {
        let error = a.protocols.call_bytes(to, name, request).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_run()), (Some(kind), may_have_run), "{error}");
        assert!(error.to_string().contains(&to.to_string()), "{error}");
    }
    let failed = a.protocols.call_bytes(b.id, "odd/1", "fail").await;
    assert_eq!(failed, Err(CallError::Failed("no".into())));
    assert_eq!(a.protocols.call_bytes(b.id, "odd/1", "fine").await.unwrap(), "fine");
    let stats = b.protocols.stats();
    let odd = &stats.served["odd/1"];
    assert_eq!([odd.ok, odd.failed, odd.panicked, odd.invalid, odd.expired], [1; 5]);
    assert_eq!((odd.running, stats.unknown, stats.served.len()), (0, 2, 3));
    assert_eq!(a.protocols.stats().errors[&ErrorKind::UnknownProtocol], 3);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_no_route_carries_is_unreachable() {
    let (a, b) = pair(&network(), "stream").await;
    b.endpoint.close(SECOND).await;
    let error = a.protocols.call_bytes(b.id, "echo/1", "").timeout(60 * SECOND).await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::Unreachable));
}

#[tokio::test(start_paused = true)]
async fn a_call_ends_when_its_peer_restarts_or_its_node_closes() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    b.serve(echo("slow/1", 100 * SECOND));
    let (id, start) = (b.id, Instant::now());
    let call = || a.protocols.call_bytes(id, "slow/1", "").timeout(99 * SECOND).into_future();
    let (restarted, b) = tokio::join!(call(), async {
        pause(SECOND).await;
        drop(b);
        pause(SECOND).await;
        let b = Peer::start(&network, 2, "stream").await;
        b.add(&a);
        b.serve(echo("slow/1", 100 * SECOND));
        b.protocols.call_bytes(a.id, "none/1", "").await.unwrap_err();
        b
    });
    assert_eq!(restarted.unwrap_err().kind(), Some(ErrorKind::PeerRestarted));
    let (closed, _) = tokio::join!(call(), async {
        pause(SECOND).await;
        a.endpoint.close(MS).await
    });
    assert_eq!(closed.unwrap_err().kind(), Some(ErrorKind::Closed));
    assert!(start.elapsed() < 5 * SECOND && b.protocols.stats().served["slow/1"].running == 1);
}

#[tokio::test(start_paused = true)]
async fn names_are_checked_added_and_removed() {
    let a = Peer::start(&network(), 1, "stream").await;
    for name in ["", "a b", "ä", "rumormill/x", &"x".repeat(65)] {
        let error = a.protocols.serve(echo(name, MS)).unwrap_err();
        assert!(matches!(error, ServeError::InvalidName { .. }), "{error}");
    }
    a.serve(echo("a/1", MS));
    assert!(matches!(a.protocols.serve(echo("a/1", MS)), Err(ServeError::Duplicate { .. })));
    assert!(a.protocols.stop_serving("a/1") && !a.protocols.stop_serving("a/1"));
    let error = a.protocols.call_bytes(a.id, "a/1", "").await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::UnknownProtocol));
    a.protocols.close();
    assert_eq!(a.protocols.serve(echo("a/1", MS)), Err(ServeError::Closed));
}

#[tokio::test(start_paused = true)]
async fn among_quick_calls_one_that_waits_or_panics_holds_up_no_other() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::bytes("mixed/1", (), async |(), _, bytes: Bytes| {
        match &bytes[..] {
            b"wait" => pause(SECOND).await,
            b"hang" => pause(60 * SECOND).await,
            b"panic" => panic!("as the test asks"),
            _ => (),
        }
        Ok(bytes)
    }));
    let call = |text| a.protocols.call_bytes(b.id, "mixed/1", text).timeout(2 * SECOND);
    for _ in 0..100 {
        call("").await.unwrap();
    }
    let start = Instant::now();
    let timed = async |text| {
        let reply = call(text).await.map_err(|error| error.kind());
        (reply, start.elapsed().as_secs())
    };
    let replies = tokio::join!(timed("wait"), timed("hang"), timed("panic"), timed("quick"));
    let failed = |kind, seconds| (Err(Some(kind)), seconds);
    assert_eq!((replies.0, replies.3), ((Ok("wait".into()), 1), (Ok("quick".into()), 0)));
    assert_eq!(
        (replies.1, replies.2),
        (failed(ErrorKind::Timeout, 2), failed(ErrorKind::Panicked, 0))
    );
    pause(SECOND).await;
    let stats = &b.protocols.stats().served["mixed/1"];
    assert_eq!((stats.ok, stats.panicked, stats.expired, stats.running), (102, 1, 1, 0));
}

/// Only tokio's default runtime runs a woken task before those that were ready earlier.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn concurrent_calls_share_frames() {
    let (a, b) = pair(&Network::new(7), "stream").await;
    b.serve(echo("echo/1", Duration::ZERO));
    let mut callers = JoinSet::new();
    for _ in 0..64 {
        let (protocols, to) = (a.protocols.clone(), b.id);
        callers.spawn(async move {
            for _ in 0..20 {
                protocols.call_bytes(to, "echo/1", "").timeout(600 * SECOND).await.unwrap();
            }
        });
    }
    callers.join_all().await;
    let frames = [a, b].map(|peer| peer.endpoint.snapshot().transports[0].frames_out);
    assert!(frames.iter().all(|frames| *frames < 64 * 20 / 4), "{frames:?}");
}

#[tokio::test(start_paused = true)]
async fn the_advice_for_a_long_request_or_reply_fits_its_limit() {
    for delivery in ["datagram", "stream"] {
        let (a, b) = pair(&network(), delivery).await;
        let long = Bytes::from(vec![0; a.endpoint.max_message() + 1]);
        b.serve(Protocol::bytes("long/1", long.clone(), async |long, _, _| Ok(long)));
        for (request, what) in [(Bytes::new(), "reply"), (long, "request")] {
            let error =
                a.protocols.call_bytes(b.id, "long/1", request).await.unwrap_err().to_string();
            assert!(error.contains(&format!("the {what} is too long")), "{error}");
            assert!(error.contains("raise endpoint.max_message"), "{error}");
        }
    }
}
