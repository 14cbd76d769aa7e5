//! Clients that are not local, although their connections come from the loopback.

use rumormill::{
    Addr,
    broker::{Access, Broker, Principal, TopicConfig},
    identity::SecretKey,
};
use rumormill_testkit::soon;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::{
    connect, is_admitted, listen, may_publish, may_subscribe, nats_subscribe, next_payload, start,
};

/// Starts a proxy that sends `prefix` first, or puts `header` into the request. Returns its address.
async fn proxy(to: &Addr, prefix: &'static str, header: &'static str) -> Addr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = format!("{}://{}", to.scheme(), listener.local_addr().unwrap());
    let to = to.rest().to_owned();
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut first = prefix.as_bytes().to_vec();
        while !header.is_empty() && !first.ends_with(b"HTTP/1.1\r\n") {
            first.push(client.read_u8().await.unwrap());
        }
        first.extend(header.as_bytes());
        let mut server = TcpStream::connect(to).await.unwrap();
        server.write_all(&first).await.unwrap();
        copy_bidirectional(&mut client, &mut server).await
    });
    addr.parse().unwrap()
}

/// Returns an address for one client that seems to be on another machine.
async fn remote(broker: &Broker) -> Addr {
    let addr = listen(broker, "tcp://127.0.0.1:0?proxy_protocol=127.0.0.1").await;
    proxy(&addr, "PROXY TCP4 192.0.2.7 127.0.0.1 1 1\r\n", "").await
}

fn open() -> TopicConfig {
    TopicConfig { publish: Access::Anybody, subscribe: Access::Anybody, ..TopicConfig::default() }
}

#[tokio::test]
async fn a_stranger_gets_only_the_topics_that_name_it_or_anybody() {
    let key = SecretKey::generate();
    let listed = Access::Only(vec![Principal::Node(key.node())]);
    let failing_to = |name: &str, subscribe| TopicConfig {
        dead_letter: Some(name.parse().unwrap()),
        subscribe,
        ..TopicConfig::queue()
    };
    let broker = start([
        ("events", TopicConfig::default()),
        ("orders.>", TopicConfig::default()),
        ("orders.public", open()),
        ("public.>", open()),
        ("*.wages", TopicConfig::default()),
        ("*.mine", TopicConfig { publish: listed.clone(), subscribe: listed.clone(), ..open() }),
        ("jobs", failing_to("shown", Access::default())),
        ("shown", open()),
        ("open-jobs", failing_to("hidden", Access::Anybody)),
        ("hidden", TopicConfig::default()),
        ("my-jobs", failing_to("my-failed", listed.clone())),
        ("my-other-jobs", failing_to("shared", listed)),
        ("other-jobs", failing_to("shared", Access::default())),
        ("shared", TopicConfig::default()),
        ("my-failed", TopicConfig::default()),
    ]);
    let stranger = connect(&remote(&broker).await, Some(&key)).await;
    for (topic, publishes, subscribes) in [
        ("events", false, false),
        ("orders.new", false, false),
        ("orders.public", true, true),
        ("orders.mine", true, true),
        ("public.news", true, true),
        ("public.wages", false, false),
        ("jobs", false, false),
        ("shown", true, true),
        ("open-jobs", false, true),
        ("hidden", false, false),
        ("my-failed", false, true),
        ("shared", false, false),
    ] {
        let may = (may_publish(&stranger, topic).await, may_subscribe(&stranger, topic).await);
        assert_eq!(may, (publishes, subscribes), "{topic}");
    }
    let local = listen(&broker, "tcp://127.0.0.1:0").await;
    assert!(may_subscribe(&connect(&local, Some(&key)).await, "shared").await);
    assert!(!may_subscribe(&connect(&local, None).await, "shared").await);
    assert!(!may_subscribe(&stranger, "orders.eu.*").await);
    let refusal = stranger.subscribe_to("events").group("g").await.unwrap_err().to_string();
    assert!(refusal.contains("\"anybody\"") && refusal.contains("--open"), "{refusal}");
}

#[tokio::test]
async fn a_stranger_in_the_group_of_a_local_client_gets_only_open_topics() {
    let broker = start([(">", TopicConfig::default()), ("public", open())]);
    let local = connect(&listen(&broker, "tcp://127.0.0.1:0").await, None).await;
    let stranger = connect(&remote(&broker).await, None).await;
    let mut of_stranger = stranger.subscribe_to(">").group("g").await.unwrap();
    assert_eq!(local.publish_to("wages", "early").await.unwrap().subscribers, 0);
    let mut of_local = local.subscribe_to(">").group("g").await.unwrap();
    for _ in 0..10 {
        local.publish_to("wages", "secret").await.unwrap();
        assert_eq!(next_payload(&mut of_local).await, "secret");
    }
    of_local.unsubscribe().await;
    assert_eq!(local.publish_to("wages", "late").await.unwrap().subscribers, 0);
    local.publish_to("public", "news").await.unwrap();
    assert_eq!(next_payload(&mut of_stranger).await, "news");
}

#[tokio::test]
async fn a_client_behind_a_proxy_or_on_a_foreign_page_is_not_local() {
    let broker = start([("events", TopicConfig::default())]);
    for (origins, header, is_local) in [
        ("", "Cookie: a=b\r\n", true),
        ("", "Forwarded: for=192.0.2.7\r\n", false),
        ("", "x-forwarded-for: 127.0.0.1\r\n", false),
        ("", "X-Real-IP: 192.0.2.7\r\n", false),
        ("?origins=https://a.example", "Origin: https://a.example\r\n", true),
        ("?origins=*", "Origin: http://localhost:3000\r\n", true),
        ("?origins=*", "Origin: https://a.example\r\n", false),
    ] {
        let ws = listen(&broker, &format!("ws://127.0.0.1:0{origins}")).await;
        let client = connect(&proxy(&ws, "", header).await, None).await;
        assert_eq!(may_subscribe(&client, "events").await, is_local, "{header}");
        let nats = listen(&broker, &format!("nats+ws://127.0.0.1:0{origins}")).await;
        let replies = nats_subscribe(&nats, Some(header), "").await;
        assert_eq!((is_admitted(&replies), replies.contains("--open")), (is_local, !is_local));
    }
    for prefix in ["PROXY TCP4 127.0.0.1 127.0.0.1 1 1\r\n", "PROXY UNKNOWN\r\n"] {
        for scheme in ["tcp", "ws"] {
            let addr = format!("{scheme}://127.0.0.1:0?proxy_protocol=127.0.0.1");
            let client =
                connect(&proxy(&listen(&broker, &addr).await, prefix, "").await, None).await;
            assert!(!may_publish(&client, "events").await, "{scheme} {prefix}");
        }
    }
}

#[tokio::test]
async fn only_local_requests_get_the_list_of_clients() {
    let broker = start([("events", TopicConfig::default())]);
    for (options, path, header, status) in [
        ("", "/connz", "Host: 127.0.0.1:8222", "200"),
        ("", "/connz", "Host: rebound.example:8222", "403"),
        ("", "/connz", "X-Forwarded-For: 192.0.2.7", "403"),
        ("", "/healthz", "X-Forwarded-For: 192.0.2.7", "200"),
        ("?open=true", "/connz", "X-Forwarded-For: 192.0.2.7", "200"),
    ] {
        let addr = listen(&broker, &format!("nats+http://127.0.0.1:0{options}")).await;
        let mut stream = TcpStream::connect(addr.rest()).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\n{header}\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        soon(stream.read_to_string(&mut response)).await.unwrap();
        assert_eq!(&response[9..12], status, "{options} {request}");
    }
}
