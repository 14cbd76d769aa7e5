//! Accounts of NATS clients, and their access to topics.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, time::Duration};

use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};
use ed25519_dalek::{Signer, SigningKey};
use rumormill_broker::{
    Access, Config, GroupPermission, Limits, Principal, TopicConfig, nats::check_addr,
};
use rumormill_transport_api::{NodeId, with_causes};
use tempfile::TempDir;

use super::raw_client::{RawClient, any_topic, config, publish, start};

/// Replaces the file of accounts. Returns the options that name it.
fn write(folder: &Path, bytes: impl AsRef<[u8]>, mode: u32) -> String {
    format!("?{}", write_as(folder, "auth", bytes, mode))
}

/// Replaces the file of an option in one step. Returns the option with its value.
pub(super) fn write_as(folder: &Path, option: &str, bytes: impl AsRef<[u8]>, mode: u32) -> String {
    let (path, beside) = (folder.join(option), folder.join("beside"));
    fs::write(&beside, bytes).expect("a file");
    fs::set_permissions(&beside, fs::Permissions::from_mode(mode)).expect("our own file");
    fs::rename(beside, &path).expect("a file in its place");
    format!("{option}={}", path.display())
}

fn login(user: &str, password: &str) -> String {
    format!("CONNECT {{\"verbose\":false,\"user\":\"{user}\",\"pass\":\"{password}\"}}\r\n")
}

/// The example of NATS's documentation.
const NKEY: &str = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4";

fn key_of_nkey() -> SigningKey {
    let seed = BASE32_NOPAD.decode(b"SUACSSL3UAHUDXKFSNVUZRF5UHPMWZ6BFDTJ7M6USDXIEDNPPQYYYCU3VY");
    SigningKey::try_from(&seed.expect("base32")[2..34]).expect("a key")
}

/// Returns the CONNECT that proves [`NKEY`] on the conn of `client`.
fn nkey_login(client: &RawClient) -> String {
    let info: serde_json::Value = serde_json::from_str(&client.info[5..]).expect("JSON");
    let signature = key_of_nkey().sign(info["nonce"].as_str().expect("a nonce").as_bytes());
    let signature = BASE64URL_NOPAD.encode(&signature.to_bytes());
    format!("CONNECT {{\"nkey\":\"{NKEY}\",\"sig\":\"{signature}\"}}\r\n")
}

pub(super) fn only_for(client: Principal) -> Config {
    let access = Access::Only(vec![client]);
    config([(
        "a",
        TopicConfig { publish: access.clone(), subscribe: access, ..TopicConfig::default() },
    )])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_admits_a_user_by_name() {
    let folder = TempDir::new().expect("a folder");
    let options = write(folder.path(), "\u{feff}user alice one\r\nuser bob two'\r\n", 0o600);
    let (_test, addr) = start(only_for(Principal::Name("alice".into())), &options).await;
    let ops = format!("SUB a 1\r\n{}", publish("a", "x"));
    let (mut alice, mut bob) = (RawClient::open(&addr).await, RawClient::open(&addr).await);
    assert_eq!(alice.exchange(&(login("alice", "one") + &ops)).await, "MSG a 1 1\r\nx\r\n");
    let refused = bob.exchange(&(login("bob", "two'") + &ops)).await;
    assert_eq!(refused.matches("Permissions Violation").count(), 2, "{refused}");
    // A later CONNECT proves nothing.
    assert_eq!(bob.exchange(&(login("alice", "") + &ops)).await, refused);
    assert_eq!(alice.exchange("").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_the_name_of_the_hub_has_none_of_its_permissions() {
    let folder = TempDir::new().expect("a folder");
    let options = write(folder.path(), "user Uplink one", 0o600);
    let (_test, addr) = start(only_for(Principal::Name("uplink".into())), &options).await;
    let ops = format!("{}SUB a 1\r\n{}", login("Uplink", "one"), publish("a", "x"));
    let refused = RawClient::open(&addr).await.exchange(&ops).await;
    assert_eq!(refused.matches("Permissions Violation").count(), 2, "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_a_permission_for_a_group_gets_messages_only_in_that_group() {
    let folder = TempDir::new().expect("a folder");
    let options = write(folder.path(), "anonymous guest\n", 0o600);
    let closed = TopicConfig { subscribe: Access::Only(Vec::new()), ..TopicConfig::default() };
    let topics = config([(">", TopicConfig::default()), ("a.*", closed)]);
    let (test, addr) = start(topics.clone(), &options).await;
    let permission = GroupPermission::new(Principal::Name("guest".into()), "g");
    let mut with_group = topics.clone();
    with_group.topics.get_mut("a.*").expect("an entry").groups.push(permission);
    test.broker.reload(with_group).expect("a valid change");
    let mut guest = RawClient::with(&addr, "SUB a.x g 1\r\nSUB > 2\r\nSUB > h 3\r\n").await;
    let refusal =
        |end| format!("-ERR 'Permissions Violation for Subscription to \"a.x\"{end}'\r\n");
    assert_eq!(guest.exchange("SUB a.x 4\r\n").await, refusal(""));
    assert_eq!(guest.exchange("SUB a.x h 4\r\n").await, refusal(" using queue \"h\""));
    // Only the long message begins a topic.
    for payload in ["short", &"long".repeat(1_000), "short"] {
        let expected = format!("MSG a.x 1 {}\r\n{payload}\r\n", payload.len());
        assert_eq!(guest.exchange(&publish("a.x", payload)).await, expected);
    }
    test.broker.reload(topics).expect("a valid change");
    let ended = guest.line().await;
    assert!(ended.contains("Permissions Violation for Subscription to \"a.x\""), "{ended}");
    assert_eq!(guest.exchange(&publish("a.x", "x")).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_nkey_proves_the_node_of_its_key_for_one_conn() {
    let node = Principal::Node(NodeId(key_of_nkey().verifying_key().to_bytes()));
    let (_test, addr) = start(only_for(node), "").await;
    let mut client = RawClient::open(&addr).await;
    let connect = nkey_login(&client);
    assert_eq!(client.exchange(&format!("{connect}SUB a 1\r\n")).await, "+OK\r\n+OK\r\n");
    let mut replaying = RawClient::open(&addr).await;
    replaying.send(&connect).await;
    assert_eq!(replaying.rest().await, "-ERR 'Authorization Violation'\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proven_nkey_has_to_be_listed() {
    let folder = TempDir::new().expect("a folder");
    let other = NodeId(SigningKey::from_bytes(&[7; 32]).verifying_key().to_bytes()).to_string();
    for (listed, reply) in [(NKEY, "+OK\r\n"), (&other, "-ERR 'Authorization Violation'\r\n")] {
        let options = write(folder.path(), format!("nkey {listed}\n"), 0o600);
        let (_test, addr) = start(any_topic(Limits::default()), &options).await;
        let mut client = RawClient::open(&addr).await;
        client.send(&nkey_login(&client)).await;
        assert_eq!(client.line().await, reply);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_credentials_is_the_anonymous_user() {
    let folder = TempDir::new().expect("a folder");
    let options = write(folder.path(), "anonymous guest\n", 0o600);
    let (_test, addr) = start(only_for(Principal::Name("guest".into())), &options).await;
    RawClient::with(&addr, "SUB a 1\r\n").await;
    let mut wrong = RawClient::open(&addr).await;
    wrong.send(&login("guest", "guess")).await;
    assert_eq!(wrong.rest().await, "-ERR 'Authorization Violation'\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_stays_when_its_password_is_replaced_by_a_hash_of_it() {
    let folder = TempDir::new().expect("a folder");
    let options = write(folder.path(), "user alice U*U\nuser bob two\n", 0o600);
    let (_test, addr) = start(any_topic(Limits::default()), &options).await;
    let (mut alice, mut bob) = (RawClient::open(&addr).await, RawClient::open(&addr).await);
    alice.exchange(&login("alice", "U*U")).await;
    bob.exchange(&login("bob", "two")).await;
    let hash = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
    write(folder.path(), format!("user alice {hash}\nuser bob {hash}\n"), 0o600);
    assert_eq!(bob.rest().await, "-ERR 'Authorization Violation'\r\n");
    assert_eq!(RawClient::open(&addr).await.exchange(&login("alice", "U*U")).await, "");
    assert_eq!(alice.exchange("").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_whose_account_is_removed_is_cut() {
    let folder = TempDir::new().expect("a folder");
    let options = write(folder.path(), "user alice one\nuser bob two\n", 0o600);
    let (_test, addr) = start(any_topic(Limits::default()), &options).await;
    let (mut alice, mut bob) = (RawClient::open(&addr).await, RawClient::open(&addr).await);
    alice.exchange(&login("alice", "one")).await;
    bob.exchange(&login("bob", "two")).await;
    write(folder.path(), "user alice one\nuser carol three\n", 0o600);
    assert_eq!(bob.rest().await, "-ERR 'Authorization Violation'\r\n");
    assert_eq!(alice.exchange("").await, "");
    assert_eq!(RawClient::open(&addr).await.exchange(&login("carol", "three")).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_has_to_show_its_credentials_in_time() {
    let folder = TempDir::new().expect("a folder");
    let limits = Limits { handshake: Duration::from_millis(200), ..Limits::default() };
    let (_test, addr) = start(any_topic(limits), &write(folder.path(), "token t", 0o600)).await;
    assert_eq!(RawClient::open(&addr).await.rest().await, "-ERR 'Authentication Timeout'\r\n");
}

#[test]
fn an_address_that_cannot_be_used_names_the_cause() {
    let folder = TempDir::new().expect("a folder");
    let check = |options: &str, wanted: &str| {
        let addr = format!("nats://127.0.0.1:0{options}").parse().expect("an address");
        let error = with_causes(&check_addr(&addr).expect_err(wanted));
        assert!(error.contains(wanted), "{error}");
    };
    check(&write(folder.path(), "token t", 0o644), "chmod 600");
    check(&write(folder.path(), "# none\n", 0o600), "lists no client");
    check(&write(folder.path(), b"\xff\xfe#\0", 0o600), "lists no client");
    check(&write(folder.path(), b"token \xe4", 0o600), "not in UTF-8");
    check(&write(folder.path(), "token t\n\npassword p", 0o600), "auth: line 3 is none of");
    check("?auth=", "is empty");
    check("?cert=a.pem", "cert needs it");
    check("?tls_first=true", "tls_first and tls_min need it");
    check("?tls_first=1h", "a duration from 1ms to 2s");
    check("?tls_min=1.1", "neither 1.2 nor 1.3");
    check("?token=secret", "auth");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wildcard_over_a_closed_subject_gets_the_open_ones() {
    let folder = TempDir::new().expect("a folder");
    let options = write(folder.path(), "user alice one\nuser bob two\n", 0o600);
    let subscribe = Access::Only(vec![Principal::Name("alice".into())]);
    let secret = TopicConfig { subscribe, ..TopicConfig::default() };
    let topics = config([("ev.>", TopicConfig::default()), ("*.secret", secret)]);
    let (_test, addr) = start(topics, &options).await;
    let (mut alice, mut bob) = (RawClient::open(&addr).await, RawClient::open(&addr).await);
    assert_eq!(bob.exchange(&(login("bob", "two") + "SUB ev.* 1\r\nSUB ev.* g 2\r\n")).await, "");
    assert_eq!(alice.exchange(&(login("alice", "one") + "SUB ev.* g 1\r\n")).await, "");
    // Single short messages go directly, and the others through their topic.
    for (payload, count) in
        [("x".into(), 1), ("x".into(), 1), ("x".into(), 8), ("x".repeat(3_000), 2)]
    {
        let got = alice.exchange(&publish("ev.secret", &payload).repeat(count)).await;
        assert_eq!(got.matches("MSG ev.secret").count(), count);
    }
    alice.exchange(&format!("UNSUB 1\r\n{}", publish("ev.open", "x"))).await;
    let got = bob.exchange("").await;
    assert_eq!((got.matches("MSG ").count(), got.matches("MSG ev.open").count()), (2, 2), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quote_in_a_denied_subject_is_escaped() {
    let (_test, addr) = start(only_for(Principal::Uid(7)), "").await;
    let error = RawClient::with(&addr, "").await.exchange(&publish(r#"a"b\"#, "x")).await;
    assert_eq!(error.trim_end(), r#"-ERR 'Permissions Violation for Publish to "a\"b\\"'"#);
}
