//! Tests that a closed endpoint leaves no task, no descriptor and no socket file.
//!
//! The test runs in a process of its own, since it counts the resources of the whole process.
#![cfg(unix)]

use std::{fs, path::Path, sync::Arc, time::Duration};

use rumormill_endpoint::{Admission, Class, Config, Endpoint, Inboxes};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_conformance::run_alone;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep_until, timeout},
};

/// How an endpoint ends.
#[derive(Clone, Copy, Debug)]
enum End {
    Closed(Duration),
    /// The future of `close` is dropped before it is ready.
    Cancelled,
    Dropped,
}

fn start(seed: u8) -> (Endpoint, Inboxes) {
    let registry = Registry::of([
        rumormill_transport_tcp::FACTORY,
        rumormill_transport_udp::FACTORY,
        rumormill_transport_unix::FACTORY,
    ])
    .expect("three schemes");
    let config = Config::new("closing", Admission::Open);
    Endpoint::start(Arc::new(registry), SecretKey::from_bytes(&[seed; 32]), config)
        .expect("a good config")
}

/// Ends two endpoints while messages are queued on both sides and a request has no reply yet.
async fn run(at: &str, end: End) {
    let ((a, _ia), (b, mut ib)) = (start(1), start(2));
    let bound = b.listen(&at.parse().expect("an address")).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![bound]).expect("room");
    a.send(b.node(), Class::Gossip, "first").expect("room");
    ib.gossip.recv().await.expect("it arrives");
    for _ in 0..100 {
        a.send(b.node(), Class::Bulk, vec![7; 10_000]).expect("room");
        b.send(a.node(), Class::Gossip, "back").expect("room");
    }
    let request =
        timeout(Duration::from_millis(5), a.request(b.node(), "?", Duration::from_secs(9)));
    assert!(request.await.is_err(), "no reply is sent");
    for endpoint in [a, b] {
        finish(endpoint, end).await;
    }
}

async fn finish(endpoint: Endpoint, end: End) {
    match end {
        End::Closed(deadline) => {
            let closed = timeout(deadline + Duration::from_secs(30), endpoint.close(deadline));
            let report = closed.await.expect("it ends");
            for class in report.snapshot.classes {
                assert_eq!(class.in_flight(), 0, "{end:?}: {class:?}");
            }
        }
        End::Cancelled => {
            // This polls `close` once: it has begun, and waits for its tasks.
            drop(timeout(Duration::ZERO, endpoint.close(Duration::from_secs(9))).await);
        }
        End::Dropped => drop(endpoint),
    }
}

fn descriptors() -> usize {
    fs::read_dir("/proc/self/fd").expect("linux").count()
}

fn resources() -> (usize, usize) {
    (Handle::current().metrics().num_alive_tasks(), descriptors())
}

/// Waits until there are no more tasks, descriptors and files than before.
async fn wait_until_released(before: (usize, usize), what: &str, files: &Path) {
    let deadline = Instant::now() + Duration::from_secs(10);
    while resources() != before || 0 < fs::read_dir(files).expect("it is there").count() {
        let left: Vec<_> = fs::read_dir(files).expect("it is there").flatten().collect();
        assert!(
            Instant::now() < deadline,
            "{what}: {:?} instead of {before:?}, {left:?}",
            resources()
        );
        sleep_until(Instant::now() + Duration::from_millis(1)).await;
    }
}

async fn check_all_ends(files: &Path) {
    let unix = format!("unix://{}/b.sock", files.display());
    for at in ["tcp://127.0.0.1:0", "udp://127.0.0.1:0", &unix] {
        let before = resources();
        for end in [
            End::Closed(Duration::from_secs(5)),
            End::Closed(Duration::ZERO),
            End::Cancelled,
            End::Dropped,
        ] {
            run(at, end).await;
            wait_until_released(before, &format!("{at}, {end:?}"), files).await;
        }
    }
}

#[test]
fn an_endpoint_leaves_nothing_behind() {
    if !Path::new("/proc/self/fd").exists() {
        return rumormill_testkit::skip("there is no /proc to count descriptors");
    }
    run_alone(concat!(module_path!(), "::an_endpoint_leaves_nothing_behind"), check);
}

fn check() {
    let files = std::env::temp_dir().join(format!("rumormill-closing-{}", std::process::id()));
    fs::create_dir(&files).expect("a directory of our own");
    for threads in [1, 2] {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(check_all_ends(&files));
    }
    fs::remove_dir(&files).expect("nothing is in it");
}
