//! Random operations of clients at a broker and at its hub, none of which may end the uplink.
//!
//! `SEED=7` repeats one seed, and `SEED_FACTOR=5` runs five times as many.

use std::env;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_broker::Limits;
use rumormill_testkit::{quick_or_full, soon};
use rumormill_transport_api::Addr;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::hub::{Hub, Leaf, sync};
use crate::nats::{
    accounts::write_as,
    raw_client::{RawClient, any_topic},
};

#[tokio::test(flavor = "multi_thread")]
async fn no_client_ends_the_uplink() {
    let Some(hub) = Hub::with(USERS, "").await else { return };
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let all = 0..quick_or_full(1, SEEDS) * number("SEED_FACTOR").unwrap_or(1);
    let seeds = number("SEED").map_or(all, |seed| seed..seed + 1);
    let mut leaves = Vec::new();
    let mut folders = Vec::new();
    for user in ["all", "denied", "allowed"] {
        let folder = TempDir::new().expect("a folder");
        let auth = write_as(folder.path(), "auth", format!("user {user} secret"), 0o600);
        let leaf =
            Leaf::start(any_topic(Limits::default()), &hub.leaves, &format!("?{auth}")).await;
        leaves.push(leaf.attached().await);
        folders.push(folder);
    }
    for seed in seeds {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut clients = Vec::new();
        for addr in leaves.iter().map(|leaf| &leaf.addr).chain([&hub.clients]) {
            clients.push((addr, RawClient::with(addr, "").await));
        }
        for _ in 0..ROUNDS {
            for (addr, client) in &mut clients {
                let is_at_hub = **addr == hub.clients;
                let ops: Vec<_> = (0..OPS).flat_map(|_| operation(&mut rng, is_at_hub)).collect();
                run(addr, client, &ops).await;
            }
        }
        drop(clients);
        for leaf in &leaves {
            sync(&leaf.addr, &hub.clients).await;
            sync(&hub.clients, &leaf.addr).await;
            let stats = leaf.stats();
            assert_eq!((stats.attachments, stats.failures), (1, 0), "SEED={seed}: {stats:?}");
        }
    }
    for stats in leaves.iter().map(Leaf::stats) {
        assert!(stats.sent > 0 && stats.received > 0, "{stats:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn more_groups_than_fit_into_a_line_end_no_uplink() {
    let Some(hub) = Hub::start().await else { return };
    let leaf = hub.leaf().await;
    let groups = |subject: &str| -> String {
        (0..80).map(|number| format!("SUB {subject} {number:g>4000} {number}\r\n")).collect()
    };
    let mut at_hub = RawClient::with(&hub.clients, &groups("up")).await;
    let mut at_leaf = leaf.nats(&groups("down")).await;
    sync(&leaf.addr, &hub.clients).await;
    sync(&hub.clients, &leaf.addr).await;
    leaf.nats("PUB up 0\r\n\r\n").await;
    RawClient::with(&hub.clients, "PUB down 0\r\n\r\n").await;
    assert_eq!(at_hub.message().await.0, "up");
    for _ in 0..80 {
        assert_eq!(at_leaf.message().await.0, "down");
    }
    let stats = leaf.stats();
    assert_eq!((stats.failures, stats.dropped.too_large), (0, 1));
}

/// Sends operations, and waits until they are handled. A client that is cut connects again.
async fn run(addr: &Addr, client: &mut RawClient, ops: &[u8]) {
    let (mut reader, mut writer) = tokio::io::split(&mut client.stream);
    let ops = [ops, b"PING\r\n"].concat();
    let pong = async {
        let mut received = Vec::new();
        while !received.windows(6).any(|window| window == b"PONG\r\n") {
            received.drain(..received.len().saturating_sub(5));
            reader.read_buf(&mut received).await.ok().filter(|len| *len > 0)?;
        }
        Some(())
    };
    let (_, pong) = soon(async { tokio::join!(writer.write_all(&ops), pong) }).await;
    if pong.is_none() {
        *client = RawClient::with(addr, "").await;
    }
}

fn operation(rng: &mut StdRng, is_at_hub: bool) -> Vec<u8> {
    let subject = subject(rng);
    let sid = rng.random_range(0..40).to_string();
    let parts: &[&[u8]] = match rng.random_range(0..10) {
        0..2 => &[b"SUB ", &subject, b" ", sid.as_bytes(), b"\r\n"],
        2..4 => &[b"SUB ", &subject, b" ", pick(rng, WORDS), b" ", sid.as_bytes(), b"\r\n"],
        4..6 => &[b"UNSUB ", sid.as_bytes(), pick(rng, &[b"", b"", b" 2"]), b"\r\n"],
        _ => return message(rng, &subject, is_at_hub),
    };
    parts.concat()
}

fn message(rng: &mut StdRng, subject: &[u8], is_at_hub: bool) -> Vec<u8> {
    let mut reply_to = match rng.random_range(0..3) {
        0 => self::subject(rng),
        1 => pick(rng, WORDS).into(),
        _ => Vec::new(),
    };
    if is_at_hub {
        // With wildcards here, its own clients can crash nats-server 2.9.
        reply_to.retain(|byte| !b"*>".contains(byte));
    }
    let headers = pick(rng, HEADERS);
    let len = *[0, 0, 1, 1, 10, 10, 100, 3_000].choose(rng).expect("a length");
    let (name, lengths) = match headers.len() {
        0 => ("PUB ", format!(" {len}\r\n")),
        headers_len => ("HPUB ", format!(" {headers_len} {}\r\n", headers_len + len)),
    };
    let payload = vec![b'x'; len];
    [name.as_bytes(), subject, b" ", &reply_to, lengths.as_bytes(), headers, &payload, b"\r\n"]
        .concat()
}

fn subject(rng: &mut StdRng) -> Vec<u8> {
    let mut levels = vec![pick(rng, PREFIXES)];
    for _ in 0..rng.random_range(0..3) {
        let words = if rng.random_ratio(1, 4) { WORDS } else { PLAIN_WORDS };
        levels.push(pick(rng, words));
    }
    levels.join(&b'.')
}

fn pick(rng: &mut StdRng, all: &[&'static [u8]]) -> &'static [u8] {
    all.choose(rng).expect("a choice")
}

const SEEDS: u64 = 3;
const ROUNDS: usize = 8;
const OPS: usize = 40;
const USERS: &str = r#"no_auth_user: all, authorization { timeout: 30, users: [
    { user: all, password: secret },
    { user: denied, password: secret, permissions: {
        publish: { deny: ["a.b", "b.>", "*.*.a"] }, subscribe: { deny: ["a.a", "b.*", "b.b.b a"] } } },
    { user: allowed, password: secret, permissions: {
        publish: ["sync.*", "a.>", "_INBOX.>"], subscribe: ["sync.*", "*.a", "$KV.a.b", "b.> b"] } } ] }"#;
const PREFIXES: &[&[u8]] = &[
    b"a",
    b"a",
    b"a",
    b"b",
    b"b",
    b"*",
    b">",
    b"_INBOX",
    b"$KV",
    b"$OBJ",
    b"$O",
    b"$JS.API",
    b"$JS.ACK",
    b"$JS.API.DIRECT.GET",
    b"$JS.API.CONSUMER.CREATE",
    b"$JSC",
    b"$NRG",
    b"$SYS",
    b"$LDS",
    b"$MQTT",
    b"_R_",
    b"_GR_",
    b"_GR_.abcdef.ghijkl",
    b"_GR_.abcdef.ghijklmn",
    b"$GR.abcd",
    b"_RUMORMILL.BROKER",
];
const PLAIN_WORDS: &[&[u8]] = &[b"a", b"a", b"b", b"*", b">"];
const WORDS: &[&[u8]] = &[
    b"a",
    b"b",
    b"+",
    b"|",
    b"1",
    b"a@b",
    b"a*",
    b"\"",
    b"'",
    b"_sys_",
    b"a\x0cb",
    b"\x0c",
    b"a\x0b",
    b"\0",
    b"\xff",
    b"\xc3\xa4",
    b"a\xc2\xa0b",
    b"\xc2\x85",
    b".",
    &[b'l'; 900],
];
const HEADERS: &[&[u8]] = &[
    b"",
    b"",
    b"",
    b"NATS/1.0\r\nA: b\r\n\r\n",
    b"NATS/1.0 503\r\n\r\n",
    b"NATS/1.0\r\nNats-Trace-Dest: b.a\r\n\r\n",
    b"NATS/1.0\r\nNats-Trace-Dest: a.a\r\nNats-Trace-Only: true\r\n\r\n",
    b"no headers",
];
