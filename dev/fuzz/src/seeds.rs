//! The inputs that a fuzzer begins with, made by our own encoders.

mod members;

use rumormill_gossip::pack;
use rumormill_identity::SecretKey;
use rumormill_transport_api::Addr;

use crate::{
    endpoints::{DATAGRAMS, ENDPOINT_DIALS, WITH_NONCE},
    messages,
};

/// An input, the name of the target that it is for, and a name of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seed {
    /// The name of the target.
    pub target: &'static str,
    /// The name of the file in the folder of the target.
    pub name: String,
    /// The input.
    pub input: Vec<u8>,
}

/// Returns all seeds.
pub fn seeds() -> Vec<Seed> {
    let mut seeds = Vec::new();
    let mut add = |target, name: &str, input: Vec<u8>| {
        seeds.push(Seed { target, name: name.replace(' ', "-"), input });
    };
    let vectors = vectors();
    for (name, bytes) in &vectors {
        // Each decoder is for some of them, and has to refuse the others.
        for target in
            ["broker_frames", "frames", "handshakes", "protocols", "states", "tickets", "tree"]
        {
            add(target, name, bytes.clone());
        }
        if name == "signed message" {
            add("signed_messages", name, bytes.clone());
        }
        if name == "compressed bytes" {
            add("compression", name, bytes.clone());
        }
        if name.starts_with("search ") {
            add("search", name, bytes[1..].to_vec());
        }
        if name.starts_with("shard ") {
            add("shards", name, bytes.clone());
        }
        if name.starts_with("codec ") {
            add("codecs", name, bytes.clone());
        }
    }
    add("codecs", "too deep postcard", vec![1; 20_000]);
    add("codecs", "deepest postcard", [&[1; 127][..], &[0, 0]].concat());
    add(
        "codecs",
        "deepest message pack",
        [&b"\x81\xa3One".repeat(127)[..], b"\x81\xa4Leaf\xa0"].concat(),
    );
    add("codecs", "claimed length", b"\x02\xff\xff\x03\x00\x00".into());
    add("codecs", "endless options", b"\x81\xa5Count\x01".into());
    for (name, bytes) in vectors.iter().filter(|(name, _)| name.starts_with("list ")) {
        add("client_lists", name, bytes.clone());
    }
    for mode in 0..=ENDPOINT_DIALS | DATAGRAMS | WITH_NONCE {
        let all = vectors.iter().map(|(_, bytes)| &bytes[..]);
        add("endpoints", &format!("vectors-{mode}"), [vec![mode], messages::join(all)].concat());
    }
    for (name, text) in ADDRESSES {
        add("addresses", name, text.as_bytes().to_vec());
        let packed = text.parse::<Addr>().ok().and_then(|addr| pack(&addr));
        add("addresses", &format!("packed-{name}"), packed.unwrap_or_default().to_vec());
    }
    add("client_hellos", "with-cookie", with_cookie());
    let key = SecretKey::from_bytes(&[1; 32]);
    add("certificates", "node", key.credentials().chain.concat());
    add("key_files", "certificate", key.certificate_pem().into());
    add("key_files", "key", KEY.into());
    add("framing", "messages", b"\x03\0\0\0\0\0\0\0\x01a\0\0\0\x05rumor".to_vec());
    add("framing", "cut", b"\xff\0\0\0\x05rum".to_vec());
    add("framing", "too-long", b"\0\0\0\0\x01a\xff\xff\xff\xff".to_vec());
    let frames = b"\x05\x82\x85\x01\x02\x03\x04stopp\x89\x80\0\0\0\0\x02\x80\0\0\0\0\x80\x81\0\0\0\0a\x88\x80\0\0\0\0";
    add("proxy_headers", "version-1", b"PROXY TCP4 192.0.2.1 10.0.0.1 7 80\r\nGET".to_vec());
    add("web_sockets", "frames", frames.to_vec());
    add("web_sockets", "too-long", b"\0\x82\xff\0\0\0\0\xff\xff\xff\xff\0\0\0\0".to_vec());
    add("web_sockets", "request", [b"\0", UPGRADE].concat());
    add("hub_ops", "session", HUB_SESSION.into());
    add("nats_ops", "session", NATS_SESSION.into());
    add("nats_ops", "request", UPGRADE.into());
    add("nats_ops", "frames", frames[1..].to_vec());
    for (name, body) in RELAYED {
        let head = [b"R\x02", &[2; 32][..], &7_u64.to_be_bytes()].concat();
        add("relay", name, [&head, *body].concat());
    }
    for (name, input) in members::messages() {
        add("gossip", &name, input);
    }
    seeds
}

/// Returns the second ClientHello of a dialer over DTLS 1.3, whose extensions are a version, the cookie and
/// padding.
fn with_cookie() -> Vec<u8> {
    let extensions =
        [&[0, 43, 0, 3, 2, 0xfe, 0xfc, 0, 44, 0, 34, 0, 32][..], &[9; 32], &[0, 21, 0, 2, 0, 0]];
    let extensions = extensions.concat();
    let start =
        [&[0xfe, 0xfd][..], &[7; 32], &[0, 0, 0, 2, 0x13, 1, 1, 0, 0, extensions.len() as u8]];
    let body = [start.concat(), extensions].concat();
    let len = body.len() as u8;
    let message = [&[1, 0, 0, len, 0, 1, 0, 0, 0, 0, 0, len][..], &body].concat();
    let record = [22, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 1, 0, message.len() as u8];
    [&record[..], &message].concat()
}

/// Returns the test vectors of docs/reference/wire.md by name.
fn vectors() -> Vec<(String, Vec<u8>)> {
    let page = include_str!("../../../docs/reference/wire.md");
    let rows = page.lines().filter_map(|line| line.split_once(": "));
    rows.filter_map(|(name, hex)| Some((name.to_owned(), bytes_of(hex)?))).collect()
}

fn bytes_of(hex: &str) -> Option<Vec<u8>> {
    let (digits, []) = hex.as_bytes().as_chunks::<2>() else { return None };
    let byte = |pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
    digits.iter().map(|pair| byte(pair)).collect()
}

/// The key of 32 times `01`, as `openssl genpkey -algorithm ed25519` would write it.
const KEY: &str = "-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB
-----END PRIVATE KEY-----
";

const ADDRESSES: &[(&str, &str)] = &[
    ("ipv4", "tcp://127.0.0.1:7946?keepalive=10s&nodelay=true"),
    ("ipv6", "quic://[::1]:7946"),
    ("link-local", "tls://[fe80::1%eth0]:80"),
    ("mem", "mem://a?delivery=datagram"),
    ("name", "udp://node.example:7946"),
    ("node", "node1qyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqsnp67e9"),
    ("socket-file", "unix:///run/a%3Fb%20c.sock?mode=0660"),
];

const NATS_SESSION: &str = "CONNECT {}\r\nSUB a.* q 1\r\nPUB a.b r 2\r\nhi\r\n\
    HPUB a.c 12 13\r\nNATS/1.0\r\n\r\nx\r\nUNSUB 1 2\r\nPING\r\nPONG\r\n";

/// The request of a browser.
const UPGRADE: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\nOrigin: http://127.0.0.1\r\nConnection: Upgrade\r\n\
    Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
    Sec-WebSocket-Protocol: rumormill\r\n\r\n";
/// A body of each kind, by docs/reference/wire.md.
const RELAYED: &[(&str, &[u8])] = &[
    ("open", b"\x01"),
    ("accept", b"\x02"),
    ("data", b"\x03\0\0\0\0\0\0\0\x05some bytes"),
    ("end", b"\x04\0\0\0\0\0\0\0\x07"),
    ("ack", b"\x05\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x08"),
    ("close", b"\x06\x03"),
    ("unknown", b"\x4d\x01\x02"),
];
const HUB_SESSION: &[u8] = b"INFO {\"max_payload\":9,\"leafnode_urls\":[\"a:1\"],\"import\":{\"deny\":[\"a q\"]}}\r\n\
    LS+ a.> q 2\r\nLS- a\r\nPING\r\nLMSG a | q r 1\r\nx\r\nHMSG a + b q 12 13\r\nNATS/1.0\r\n\r\nx\r\n\
    LMSG i $JS.ACK.S.C.1.2.3.4.5@a 0\r\n\r\n-ERR 'No'\r\n";
