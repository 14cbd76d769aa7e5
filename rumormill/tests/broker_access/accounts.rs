//! Accounts hold for all listeners of a broker.

use rumormill::{
    broker::{Access, TopicConfig},
    identity::SecretKey,
};
use rumormill_testkit::soon;
use tempfile::TempDir;

use super::{
    connect, is_admitted, listen, may_publish, may_subscribe, nats_subscribe, start, write_accounts,
};

const BILLING: &str = r#","user":"billing","pass":"one""#;

#[tokio::test]
async fn listeners_from_before_and_after_the_accounts_refuse_local_clients() {
    let folder = TempDir::new().unwrap();
    let open = TopicConfig { publish: Access::Anybody, ..TopicConfig::default() };
    let broker = start([("events", TopicConfig::default()), ("tips", open)]);
    let tcp = listen(&broker, "tcp://127.0.0.1:0").await;
    let earlier = listen(&broker, "nats://127.0.0.1:0").await;
    let mut events = connect(&tcp, None).await.subscribe_to("events").await.unwrap();
    assert!(is_admitted(&nats_subscribe(&earlier, None, "").await));

    let auth = write_accounts(&folder, "auth", "user billing one");
    listen(&broker, &format!("nats://127.0.0.1:0?{auth}")).await;
    assert!(soon(events.next()).await.is_none());
    let later = listen(&broker, "nats+ws://127.0.0.1:0").await;
    for (addr, headers) in [(&earlier, None), (&later, Some(""))] {
        let replies = nats_subscribe(addr, headers, "").await;
        assert!(replies.contains("\"auth_required\":true"), "{replies}");
        assert!(replies.contains("Authorization Violation"), "{replies}");
        assert!(is_admitted(&nats_subscribe(addr, headers, BILLING).await));
    }
    let unix = listen(&broker, &format!("unix://{}/socket", folder.path().display())).await;
    for addr in [tcp, unix] {
        let client = connect(&addr, Some(&SecretKey::generate())).await;
        assert!(!may_subscribe(&client, "events").await && !may_publish(&client, "events").await);
        assert!(may_publish(&client, "tips").await);
    }
}

#[tokio::test]
async fn a_key_in_the_file_admits_a_client_until_its_line_is_removed() {
    let (folder, key) = (TempDir::new().unwrap(), SecretKey::generate());
    let broker = start([("events", TopicConfig::default())]);
    let auth = write_accounts(&folder, "auth", &format!("nkey {}", key.node()));
    listen(&broker, &format!("nats://127.0.0.1:0?{auth}")).await;
    let client = connect(&listen(&broker, "tcp://127.0.0.1:0").await, Some(&key)).await;
    assert!(may_publish(&client, "events").await);
    let mut events = client.subscribe_to("events").await.unwrap();
    write_accounts(&folder, "auth", "");
    assert!(soon(events.next()).await.is_none());
    assert!(!may_publish(&client, "events").await);
}

#[tokio::test]
async fn a_listener_with_a_file_admits_only_that_and_one_without_admits_all_but_the_anonymous() {
    let folder = TempDir::new().unwrap();
    let broker = start([("events", TopicConfig::default())]);
    let first = write_accounts(&folder, "first", "user billing one");
    let second = write_accounts(&folder, "second", "token two\nanonymous guest");
    for (options, expected) in [
        (format!("?{first}"), [true, false, false]),
        (format!("?{second}"), [false, true, true]),
        (String::new(), [true, true, false]),
    ] {
        let addr = listen(&broker, &format!("nats://127.0.0.1:0{options}")).await;
        for (login, expected) in [BILLING, r#","auth_token":"two""#, ""].into_iter().zip(expected) {
            let replies = nats_subscribe(&addr, None, login).await;
            assert_eq!(is_admitted(&replies), expected, "{options} {login}");
        }
    }
}
