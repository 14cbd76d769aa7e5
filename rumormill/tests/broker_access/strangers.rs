//! Clients that are not local, although their connections come from the loopback.

use rumormill::{
    Addr,
    broker::{Access, Broker, Client, ClientConfig, Principal, Routing, TopicConfig},
    identity::SecretKey,
};
use rumormill_testkit::{in_namespaces, soon};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpSocket, TcpStream},
};

use super::{
    connect, is_admitted, listen, may_publish, may_subscribe, nats_subscribe, next_payload, start,
};

/// Starts a proxy that dials from the loopback, and sends `prefix` first. Returns its address.
async fn proxy(to: &Addr, prefix: &'static str) -> Addr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = format!("{}://{}", to.scheme(), listener.local_addr().unwrap());
    let to = to.rest().parse().unwrap();
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let mut server = socket.connect(to).await.unwrap();
        server.write_all(prefix.as_bytes()).await.unwrap();
        copy_bidirectional(&mut client, &mut server).await
    });
    addr.parse().unwrap()
}

/// Returns an address for one client that seems to be on another machine.
async fn remote(broker: &Broker) -> Addr {
    let addr = listen(broker, "tcp://127.0.0.1:0?proxy_protocol=127.0.0.1").await;
    proxy(&addr, "PROXY TCP4 192.0.2.7 127.0.0.1 1 1\r\n").await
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
async fn a_list_admits_the_trusted_clients_beside_its_keys() {
    let key = SecretKey::generate();
    let listing = |clients: &[Principal]| TopicConfig {
        subscribe: Access::Only(clients.into()),
        ..TopicConfig::default()
    };
    let listed = Principal::Node(key.node());
    let dead_letter = Some("failed".parse().unwrap());
    let jobs =
        TopicConfig { routing: Routing::Queue, dead_letter, ..listing(&[Principal::Trusted]) };
    let broker = start([
        ("both.>", listing(&[Principal::Trusted, listed.clone()])),
        ("*.key", listing(&[listed])),
        ("*.trusted", listing(&[Principal::Trusted])),
        ("trusted.>", listing(&[Principal::Trusted])),
        ("jobs", jobs),
        ("failed", open()),
    ]);
    let local = listen(&broker, "tcp://127.0.0.1:0").await;
    let clients = [
        connect(&local, None).await,
        connect(&local, Some(&key)).await,
        connect(&remote(&broker).await, Some(&key)).await,
        connect(&remote(&broker).await, Some(&SecretKey::generate())).await,
    ];
    for (topic, expected) in [
        ("both.a", [true, true, true, false]),
        ("both.key", [false, true, true, false]),
        ("both.trusted", [true, true, false, false]),
        ("trusted.key", [false, true, false, false]),
        ("failed", [true, true, false, false]),
    ] {
        for (index, client) in clients.iter().enumerate() {
            assert_eq!(may_subscribe(client, topic).await, expected[index], "{topic} {index}");
        }
    }
}

#[test]
fn a_client_is_local_only_if_it_has_dialled_the_loopback() {
    in_namespaces("ip link set lo up\nip addr add 10.0.0.1/32 dev lo", || {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let broker = start([("events", TopicConfig::default())]);
            let tcp = listen(&broker, "tcp://0.0.0.0:0").await;
            let nats = listen(&broker, "nats://0.0.0.0:0").await;
            let monitor = listen(&broker, "nats+http://0.0.0.0:0").await;
            for (host, is_local) in [("127.0.0.1", true), ("10.0.0.1", false)] {
                let sidecar = async |to: &Addr| {
                    proxy(&to.to_string().replace("0.0.0.0", host).parse().unwrap(), "").await
                };
                let client = connect(&sidecar(&tcp).await, None).await;
                assert_eq!(may_subscribe(&client, "events").await, is_local, "{host}");
                let replies = nats_subscribe(&sidecar(&nats).await, None, "").await;
                assert_eq!(is_admitted(&replies), is_local, "{host}");
                let status = status_of(&sidecar(&monitor).await, "/connz", "Host: localhost").await;
                assert_eq!(status == "200", is_local, "{host}");
            }
        });
    });
}

#[tokio::test]
async fn no_client_of_a_listener_for_browsers_or_of_a_listed_proxy_is_local() {
    let broker = start([("events", TopicConfig::default()), ("public", open())]);
    for scheme in ["ws", "wss", "wt"] {
        let addr = listen(&broker, &format!("{scheme}://127.0.0.1:0")).await;
        let credentials = SecretKey::generate().credentials().into();
        let registry = rumormill::registry().unwrap().with_credentials(credentials);
        let client = Client::connect(registry.into(), [addr], ClientConfig::default());
        let client = soon(client).await.unwrap();
        assert!(!may_subscribe(&client, "events").await, "{scheme}");
        assert!(may_subscribe(&client, "public").await, "{scheme}");
    }
    let nats = listen(&broker, "nats+ws://127.0.0.1:0").await;
    let replies = nats_subscribe(&nats, Some(""), "").await;
    assert!(!is_admitted(&replies) && replies.contains("--open"), "{replies}");
    for prefix in ["PROXY TCP4 127.0.0.1 127.0.0.1 1 1\r\n", "PROXY UNKNOWN\r\n"] {
        for scheme in ["tcp", "ws"] {
            let addr = format!("{scheme}://127.0.0.1:0?proxy_protocol=127.0.0.1");
            let client = connect(&proxy(&listen(&broker, &addr).await, prefix).await, None).await;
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
        ("", "/healthz", "Host: rebound.example:8222", "200"),
        ("?open=true", "/connz", "Host: rebound.example:8222", "200"),
    ] {
        let addr = listen(&broker, &format!("nats+http://127.0.0.1:0{options}")).await;
        assert_eq!(status_of(&addr, path, header).await, status, "{options} {path} {header}");
    }
}

async fn status_of(monitor: &Addr, path: &str, header: &str) -> String {
    let mut stream = TcpStream::connect(monitor.rest()).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\n{header}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    soon(stream.read_to_string(&mut response)).await.unwrap();
    response[9..12].into()
}
