//! Calls that wait and bodies that arrive slowly, each with a healthy caller beside them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_protocol::Protocol;
use rumormill_state::Placement;
use rumormill_testkit::soon;
use tokio::{
    io::{AsyncWriteExt, DuplexStream},
    time::{Instant, sleep_until, timeout},
};

use super::{
    Fixture,
    conns::{request, start},
    tokens::{MemoryServer, TokenFiles, status},
};
use crate::{
    Node,
    admin_api::{
        limiter::Limiter,
        served::{Offer, Reporter, Served},
    },
};

impl Fixture {
    /// Checks that a call of another protocol succeeds.
    pub(super) async fn assert_healthy_call(&self) {
        self.node.serve(quick("healthy/1")).unwrap();
        let path = format!("/call?protocol=healthy/1&deadline=1m&to={}", self.node.id());
        self.client.post(&path, "").await.unwrap();
    }
}

impl MemoryServer {
    /// Checks that calls of another protocol neither fail nor wait.
    pub(super) async fn assert_healthy_call(&self) {
        self.node.serve(quick("healthy/1")).unwrap();
        self.assert_served(&format!("protocol=healthy/1&to={}", self.node.id())).await;
    }

    /// Checks that a short and a long call neither fail nor wait.
    async fn assert_served(&self, query: &str) {
        for len in [0, 1 << 20] {
            let mut conn = self.call(query, len).await;
            assert_eq!(timeout(SECOND / 4, status(&mut conn)).await.unwrap(), "200");
        }
    }

    async fn call(&self, query: &str, len: usize) -> DuplexStream {
        let head = call_head(query, &format!("Content-Length: {len}\r\n"));
        self.send(&(head + &"x".repeat(len))).await
    }

    /// Sends the first chunk of a call of `a/1`.
    async fn begin_upload(&self, len: usize) -> DuplexStream {
        let head = call_head("protocol=a/1&among=&deadline=5s", "Transfer-Encoding: chunked\r\n");
        self.send(&format!("{head}{len:x}\r\n{}\r\n", "x".repeat(len))).await
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_for_the_worker_of_one_owner_leave_permits_and_room_to_another() {
    let files = TokenFiles::new();
    let healthy = files.builder().listen("mem://healthy-owner").serve(quick("a/1"));
    let healthy = healthy.start().await.unwrap();
    let vacant = files.builder().join_all(healthy.addresses()).start().await.unwrap();
    let served = Served::new();
    served.report_health(&vacant, Reporter::Other, 3600 * SECOND);
    let offer = Offer { protocol: "a/1".into(), concurrency: 1, ..Offer::default() };
    drop(served.serve(&vacant, offer).unwrap());
    let owners = vacant.owners(Placement::new("a").partitions(64));
    let table = soon(owners.wait_for(|table| table.members().len() == 2)).await.unwrap();
    let query = |node: &Node| {
        let key = (0..1000).find(|key| table.owners(key.to_string()) == [node.id()]).unwrap();
        format!("protocol=a/1&deadline=20s&placement=a&key={key}")
    };
    for (count, len) in [(1100, 0), (14, 8 << 20)] {
        let server = MemoryServer::of(vacant.clone()).await;
        assert_eq!(status(&mut server.call(&query(&healthy), 1 << 20).await).await, "200");
        let mut waiting = Vec::new();
        for _ in 0..count {
            waiting.push(server.call(&query(&vacant), len).await);
        }
        sleep_until(Instant::now() + SECOND).await;
        server.assert_served(&query(&healthy)).await;
        assert!(timeout(SECOND, status(&mut waiting[0])).await.is_err(), "it waits for a worker");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_uploads_take_only_the_room_of_what_has_arrived() {
    let server = start().await;
    server.node.serve(quick("a/1")).unwrap();
    let announced = call_head("protocol=a/1&among=", "Content-Length: 8000000\r\n");
    let mut stalled = Vec::new();
    let mut uploads = Vec::new();
    for _ in 0..100 {
        stalled.push(server.send(&(announced.clone() + &"x".repeat(80_000))).await);
        uploads.push(server.begin_upload(150_000).await);
    }
    sleep_until(Instant::now() + 7 * SECOND).await;
    server.assert_served("protocol=a/1&among=").await;
    for upload in &mut uploads {
        upload.write_all(LAST_CHUNK).await.unwrap();
        assert_eq!(status(upload).await, "200");
    }
}

#[tokio::test(start_paused = true)]
async fn uploads_that_exceed_the_room_together_do_not_wait_for_each_other() {
    let server = start().await;
    server.node.serve(quick("a/1")).unwrap();
    let mut uploads = Vec::new();
    for _ in 0..40 {
        uploads.push(server.begin_upload(3 << 20).await);
    }
    sleep_until(Instant::now() + SECOND).await;
    server.assert_healthy_call().await;
    for upload in &mut uploads {
        upload.write_all(LAST_CHUNK).await.unwrap();
    }
    for upload in &mut uploads {
        assert_eq!(status(upload).await, "200");
    }
}

#[tokio::test(start_paused = true)]
async fn long_bodies_wait_for_room_while_short_ones_and_other_protocols_pass() {
    let server = start().await;
    let begun = Arc::new(AtomicUsize::new(0));
    let slow = Protocol::bytes("a/1", begun.clone(), async |begun, _, request: Bytes| {
        if request.len() > 1000 {
            begun.fetch_add(1, Relaxed);
            sleep_until(Instant::now() + 20 * SECOND).await;
        }
        Ok(Bytes::new())
    });
    server.node.serve(slow).unwrap();
    let mut calls = Vec::new();
    for _ in 0..9 {
        calls.push(server.call("protocol=a/1&among=&deadline=1m", 8 << 20).await);
    }
    sleep_until(Instant::now() + SECOND).await;
    assert_eq!(status(&mut server.call("protocol=a/1&among=", 8 << 20).await).await, "503");
    assert_eq!(status(&mut server.call("protocol=a/1&among=", 1000).await).await, "200");
    server.assert_healthy_call().await;
    assert_eq!(begun.load(Relaxed), 8);
    for call in &mut calls {
        assert_eq!(status(call).await, "200");
    }
}

#[test]
fn destinations_that_are_stuck_leave_a_part_free_and_give_all_back() {
    let limiter = Limiter::new(500);
    for (destinations, expected) in [(1, 500), (9, 900), (99, 990), (1, 500)] {
        let names = (0..2000).map(|number| (number % destinations).to_string());
        let mut permits: Vec<_> = names.map(|name| limiter.permit(&name)).collect();
        permits.retain_mut(|permit| permit.try_resize(1));
        assert_eq!(permits.len(), expected);
        let half = (1000 - expected) / 2;
        assert!(limiter.permit("healthy").try_resize(half));
        assert!(!limiter.permit("healthy").try_resize(half + 1));
    }
}

#[test]
fn long_bodies_for_many_stuck_members_leave_room_to_other_members_and_protocols() {
    let limiter = Limiter::new(64 << 20);
    for members in [1, 2, 3, 16, 200] {
        for len in [4 << 20, 8 << 20, 10 << 20] {
            let names = (0..400).map(|number| format!("a/1 to {}", number % members));
            let mut permits: Vec<_> = names.map(|name| limiter.permit(&name)).collect();
            permits.retain_mut(|permit| permit.try_resize(len));
            assert!(permits.len() * len <= 96 << 20);
            assert!(limiter.permit("a/1 to healthy").try_resize(1 << 20));
            assert!(limiter.permit("b/1 to healthy").try_resize(16 << 20));
        }
    }
}

pub(super) fn quick(name: &str) -> Protocol {
    Protocol::bytes(name, (), async |(), _, _| Ok(Bytes::new()))
}

fn call_head(query: &str, headers: &str) -> String {
    request(&format!("POST /call?{query} HTTP/1.1"), headers)
}

const LAST_CHUNK: &[u8] = b"0\r\n\r\n";
const SECOND: Duration = Duration::from_secs(1);
