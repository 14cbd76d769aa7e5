//! Credentials, TLS, and which subjects cross.

use rumormill_broker::{Access, Limits, Principal, TopicConfig};
use rumormill_testkit::until;

use super::hub::{Hub, Leaf, sync};
use crate::nats::{
    accounts::write_as,
    raw_client::{RawClient, any_topic, config, publish},
};

async fn leaf_with(hub: &Hub, auth: &str) -> Leaf {
    let option = write_as(hub.folder.path(), "auth", auth, 0o600);
    Leaf::start(any_topic(Limits::default()), &hub.leaves, &format!("?{option}")).await
}

/// Publishes to some subjects, and returns those that a subscriber at the other server gets.
async fn crossing(from: &mut RawClient, to: &mut RawClient, subjects: &[&str]) -> Vec<String> {
    let all = subjects.iter().chain(&["t.end"]).map(|subject| publish(subject, ""));
    from.send(&all.collect::<String>()).await;
    let mut crossed = Vec::new();
    loop {
        match to.message().await.0 {
            subject if subject == "t.end" => return crossed,
            subject => crossed.push(subject),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_port_or_password_is_reported_with_its_cure() {
    let users = "authorization { user: broker, password: right, timeout: 30 }";
    let Some(hub) = Hub::with("", users).await else { return };
    let at_clients = Leaf::start(any_topic(Limits::default()), &hub.clients, "").await;
    at_clients.problem("this is a port for NATS clients").await;
    let leaf = leaf_with(&hub, "user broker wrong").await;
    leaf.problem("has refused the credentials").await;
    write_as(hub.folder.path(), "auth", "\u{feff}user broker right\r\n", 0o600);
    assert_eq!(leaf.attached().await.stats().problem, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_nkey_admits_a_broker() {
    let nkey = "UCFIRY65OQE7DFP5KLNS2PF2LVZMUZYJX4OZIEQ36N2IQANUB5XVZ45L";
    let users = format!("authorization {{ users: [{{ nkey: {nkey} }}] }}");
    let Some(hub) = Hub::with(&users, "").await else { return };
    let unknown = "SUAAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAT6EE";
    leaf_with(&hub, unknown).await.problem("credentials").await;
    let seed = "SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY";
    leaf_with(&hub, seed).await.attached().await;
}

#[cfg(feature = "nats-tls")]
#[tokio::test(flavor = "multi_thread")]
async fn tls_verifies_the_hub_and_is_never_left_out() {
    let folder = tempfile::TempDir::new().expect("a folder");
    let [own, other] = [(); 2].map(|()| rumormill_testkit::Certificate::self_signed("127.0.0.1"));
    let write = |name, text: String| write_as(folder.path(), name, &text, 0o600);
    let files = [write("cert", own.pem.clone()), write("key", own.key_pem.clone())];
    let [cert, key] = files.each_ref().map(|option| option.split_once('=').expect("a path").1);
    let tls = format!("tls {{ cert_file: \"{cert}\", key_file: \"{key}\", timeout: 30 }}");
    let Some(hub) = Hub::with("", &tls).await else { return };
    let options = format!("?{}", write("ca", other.pem.clone()));
    let leaf = Leaf::start(any_topic(Limits::default()), &hub.leaves, &options).await;
    leaf.problem("TLS has failed").await;
    write("ca", own.pem.clone());
    sync(&leaf.attached().await.addr, &hub.clients).await;
    let Some(plain) = Hub::start().await else { return };
    Leaf::start(any_topic(Limits::default()), &plain.leaves, &options)
        .await
        .problem("no TLS")
        .await;
}

#[cfg(feature = "nats-tls")]
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_admits_a_broker_and_a_missing_one_is_reported_with_its_cure() {
    let folder = tempfile::TempDir::new().expect("a folder");
    // It is its own authority, and both ends show it.
    let own = rumormill_testkit::Certificate::self_signed("127.0.0.1");
    let write = |name, text: String| write_as(folder.path(), name, &text, 0o600);
    let files = [
        write("ca", own.pem.clone()),
        write("cert", own.pem.clone()),
        write("key", own.key_pem.clone()),
    ];
    let [ca, cert, key] = files.each_ref().map(|option| option.split_once('=').expect("a path").1);
    let paths = format!("ca_file: \"{ca}\", cert_file: \"{cert}\", key_file: \"{key}\"");
    let tls = format!("tls {{ {paths}, verify: true, timeout: 30 }}");
    let Some(mut hub) = Hub::with("", &tls).await else { return };
    let start = async |options: &[String]| {
        let options = format!("?{}", options.join("&"));
        Leaf::start(any_topic(Limits::default()), &hub.leaves, &options).await
    };
    start(&files[..1]).await.problem("in the options cert and key").await;
    start(&files).await.attached().await;

    // A renewal that is half written does not keep the broker from connecting again.
    let of_leaf = tempfile::TempDir::new().expect("a folder");
    let write_cert = |text: &str| write_as(of_leaf.path(), "cert", text, 0o600);
    let leaf =
        start(&[files[0].clone(), write_cert(&own.pem), files[2].clone()]).await.attached().await;
    write_cert(&own.pem[..200]);
    hub.kill();
    until(|| leaf.stats().hub.is_none()).await;
    hub.restart().await;
    leaf.attached().await;
}

/// A resumed handshake would accept a hub whose certificate has expired since the first one.
#[cfg(feature = "nats-tls")]
#[tokio::test(flavor = "multi_thread")]
async fn each_handshake_checks_the_certificate_of_the_hub() {
    use rumormill_testkit::{Certificate, soon};
    use tokio::{io::AsyncWriteExt, net::TcpListener};
    use tokio_rustls::{
        TlsAcceptor,
        rustls::{
            HandshakeKind, NamedGroup, ServerConfig,
            pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        },
    };

    let own = Certificate::self_signed("127.0.0.1");
    let chain = vec![CertificateDer::from_pem_slice(own.pem.as_bytes()).expect("a certificate")];
    let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).expect("a key");
    let server = ServerConfig::builder_with_provider(rumormill_identity::tls::provider());
    let server = server.with_safe_default_protocol_versions().expect("versions");
    let server = server.with_no_client_auth().with_single_cert(chain, key).expect("a server");
    let acceptor = TlsAcceptor::from(std::sync::Arc::new(server));
    let hub = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let addr = format!("nats://{}", hub.local_addr().expect("it is bound"));
    let folder = tempfile::TempDir::new().expect("a folder");
    let options = format!("?tls_first=true&{}", write_as(folder.path(), "ca", &own.pem, 0o600));
    let addr = addr.parse().expect("an address");
    let _leaf = Leaf::start(any_topic(Limits::default()), &addr, &options).await;
    for _ in 0..2 {
        let (stream, _) = soon(hub.accept()).await.expect("a conn");
        let mut tls = soon(acceptor.accept(stream)).await.expect("a handshake");
        assert_ne!(tls.get_ref().1.handshake_kind(), Some(HandshakeKind::Resumed));
        let group = tls.get_ref().1.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!(group, Some(NamedGroup::X25519MLKEM768));
        // The broker reads the session tickets before this end.
        tls.shutdown().await.expect("it is open");
    }
}

#[cfg(feature = "nats-tls")]
#[tokio::test(flavor = "multi_thread")]
async fn a_hub_may_show_the_certificate_of_its_authority_if_that_is_valid_for_it() {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    let key = KeyPair::generate().expect("a key");
    let authority = |host: &str, year| {
        let mut params = CertificateParams::new([host.into()]).expect("a name");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = date_time_ymd(year, 1, 1);
        params.self_signed(&key).expect("a certificate").pem()
    };
    let [valid, other] = [4096, 4095].map(|year| authority("127.0.0.1", year));
    let expired = authority("127.0.0.1", 2001);
    let misnamed = authority("hub.example", 4096);
    for (shown, trusted, problem) in [
        (&valid, &valid, None),
        (&valid, &other, Some("UnknownIssuer")),
        (&expired, &expired, Some("expired")),
        (&misnamed, &misnamed, Some("not valid for name")),
    ] {
        let folder = tempfile::TempDir::new().expect("a folder");
        let write = |name, text: &str| write_as(folder.path(), name, text, 0o600);
        let files = [write("cert", shown), write("key", &key.serialize_pem())];
        let [cert, key] = files.each_ref().map(|it| it.split_once('=').expect("a path").1);
        let tls = format!("tls {{ cert_file: \"{cert}\", key_file: \"{key}\", timeout: 30 }}");
        let Some(hub) = Hub::with("", &tls).await else { return };
        let options = format!("?{}", write("ca", trusted));
        let leaf = Leaf::start(any_topic(Limits::default()), &hub.leaves, &options).await;
        match problem {
            Some(problem) => leaf.problem(problem).await,
            None => drop(leaf.attached().await),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn options_and_the_access_of_topics_decide_what_crosses() {
    let Some(hub) = Hub::start().await else { return };
    let only = |name: &str| {
        let access = Access::Only(vec![Principal::Name(name.into())]);
        TopicConfig { publish: access.clone(), subscribe: access, ..TopicConfig::default() }
    };
    let topics = config([
        (">", TopicConfig::default()),
        ("t.queue", TopicConfig::queue()),
        ("t.closed", TopicConfig { publish: Access::Anybody, ..only("alice") }),
        ("t.guarded", TopicConfig { subscribe: Access::Anybody, ..only("alice") }),
        ("t.listed", TopicConfig { publish: Access::Anybody, ..only("uplink") }),
    ]);
    let options = "?import=sync.*,t.*&deny_import=t.out&deny_export=t.in";
    let leaf = Leaf::start(topics, &hub.leaves, options).await.attached().await;
    let mut at_hub = RawClient::with(&hub.clients, "SUB t.> 1\r\n").await;
    sync(&leaf.addr, &hub.clients).await;
    let subjects = ["t.in", "t.out", "t.queue", "t.closed", "t.listed"];
    let exported = crossing(&mut leaf.nats("").await, &mut at_hub, &subjects).await;
    assert_eq!(exported, ["t.out", "t.listed"]);

    let mut at_leaf = leaf.nats("SUB t.> 1\r\n").await;
    sync(&hub.clients, &leaf.addr).await;
    let subjects = ["t.in", "t.out", "t.a.b", "t.queue", "t.guarded"];
    assert_eq!(crossing(&mut at_hub, &mut at_leaf, &subjects).await, ["t.in"]);
    until(|| leaf.stats().dropped.refused == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_permissions_and_the_limit_of_the_hub_hold_and_end_no_conn() {
    let settings = r#"max_payload: 100, no_auth_user: all, authorization { timeout: 30, users: [
        { user: all, password: unused },
        { user: broker, password: secret, permissions: {
            publish: { deny: ["t.in"] }, subscribe: { deny: ["t.out"] } } } ] }"#;
    let Some(hub) = Hub::with(settings, "").await else { return };
    let leaf = leaf_with(&hub, "user broker secret").await.attached().await;
    let mut at_hub = RawClient::with(&hub.clients, "SUB t.> 1\r\n").await;
    sync(&leaf.addr, &hub.clients).await;
    let mut publisher = leaf.nats(&publish("t.long", &"x".repeat(101))).await;
    assert!(publisher.info.contains("\"max_payload\":100"), "{}", publisher.info);
    assert_eq!(crossing(&mut publisher, &mut at_hub, &["t.in", "t.out"]).await, ["t.out"]);

    let mut at_leaf = leaf.nats("SUB t.out 1\r\nSUB t.* 2\r\n").await;
    sync(&hub.clients, &leaf.addr).await;
    assert_eq!(crossing(&mut at_hub, &mut at_leaf, &["t.in", "t.out"]).await, ["t.in"]);
    let dropped = leaf.stats().dropped;
    assert_eq!((dropped.denied, dropped.too_large, dropped.away), (1, 1, 0));
}
