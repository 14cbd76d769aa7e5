//! Mutual TLS between nodes, as docs/operate/mutual-tls.md describes it.
#![cfg(all(feature = "default", unix))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod issuers;
mod own_certificate;
#[cfg(target_os = "linux")]
mod steps;
mod trust;

use std::{fs, path::Path, time::Duration};

use rumormill::{
    Admission, Node, NodeBuilder, Preset, Protocol, Target,
    config::Tls,
    identity::PkiFiles,
    transport::{Expect, PeerIdentity},
};
use rumormill_testkit::{Authority, KeyType, Warnings, soon, until};
use tempfile::TempDir;

/// The three files of a node.
struct Files(TempDir);

impl Files {
    fn new(authority: &Authority, name: &str) -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        authority.write(files.0.path(), name);
        files
    }

    fn builder(&self) -> NodeBuilder {
        builder().mutual_tls(paths(self.0.path()), &["*.nodes.example"])
    }

    fn required(&self) -> NodeBuilder {
        self.builder().set("tls.required", true)
    }

    fn trust(&self, authorities: &[&Authority]) {
        let pem: String = authorities.iter().map(|it| &*it.certificate().pem).collect();
        fs::write(paths(self.0.path()).ca, pem).unwrap();
    }
}

fn paths(folder: &Path) -> PkiFiles {
    let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|file| folder.join(file));
    PkiFiles { ca, cert, key }
}

fn builder() -> NodeBuilder {
    let echo = Protocol::bytes("echo/1", (), async |(), _caller, request| Ok(request));
    Node::builder("mutual", Admission::Open).preset(Preset::Local).serve(echo)
}

async fn listening(builder: NodeBuilder, scheme: &str) -> Node {
    builder.listen(format!("{scheme}://127.0.0.1:0")).start().await.unwrap()
}

/// Joins `listener`, and calls it. Returns why that fails.
async fn join_and_call(dialer: NodeBuilder, listener: &Node) -> Result<Node, String> {
    let node = dialer.start().await.unwrap();
    let joined = soon(node.operator().join(&listener.addresses()[0])).await;
    joined.map_err(|error| format!("{error:?}"))?;
    assert_eq!(soon(node.call_bytes(listener.id(), "echo/1", "hi")).await.unwrap(), "hi");
    Ok(node)
}

#[tokio::test]
async fn members_and_clients_with_certificates_call_each_other() {
    let authority = Authority::generate();
    let [a, b] = ["a.nodes.example", "b.nodes.example"].map(|name| Files::new(&authority, name));
    for scheme in schemes() {
        let first = listening(a.required(), scheme).await;
        let second = join_and_call(b.required(), &first).await.unwrap();
        assert_eq!(soon(first.call_bytes(second.id(), "echo/1", "hi")).await.unwrap(), "hi");
        let client = b.required().join_all(first.addresses()).start_client().await.unwrap();
        assert_eq!(soon(client.call_bytes(first.id(), "echo/1", "hi")).await.unwrap(), "hi");
        builder().join_all(first.addresses()).start_client().await.unwrap_err();
    }
}

#[tokio::test]
async fn both_sides_say_whose_certificate_is_wrong_and_why() {
    const REFUSED: &str = "refused the certificate of a peer";
    const WAS_REFUSED: &str = "a peer has refused our certificate";
    let authority = Authority::generate();
    let good = Files::new(&authority, "a.nodes.example");
    let misnamed = Files::new(&authority, "a.other.example");
    let foreign = Files::new(&Authority::generate(), "a.nodes.example");
    foreign.trust(&[&authority]);
    let expired = Files::new(&authority, "a.nodes.example");
    authority.issue(&["a.nodes.example"], 2020, KeyType::P256).write(expired.0.path());
    // A node does not start with an expired certificate, so this one gets it past that check.
    let with_expired = || {
        let PkiFiles { ca, cert, key } = paths(expired.0.path());
        let mut tls = Tls::default();
        (tls.ca, tls.cert, tls.key) = (Some(ca), Some(cert), Some(key));
        let registry = rumormill::registry().unwrap();
        tls.configure(&registry).unwrap();
        builder().registry(registry)
    };
    let cases: [(&dyn Fn() -> NodeBuilder, _, _); 3] = [
        (&|| misnamed.builder(), "no name in its certificate", "no name in our certificate"),
        (&|| foreign.builder(), "no authority that this side", "authority of our certificate"),
        (&with_expired, "expired", "our certificate has expired"),
    ];
    for scheme in schemes() {
        for (wrong, found, told) in cases {
            for (listener, dialer, logged, returned) in [
                (good.builder(), wrong(), [REFUSED, found], told),
                (wrong(), good.builder(), [WAS_REFUSED, told], found),
            ] {
                let warnings = Warnings::capture();
                let listener = listening(listener, scheme).await;
                let error = join_and_call(dialer, &listener).await.unwrap_err();
                assert!(error.contains(returned), "{scheme}: {error}");
                until(|| !warnings.find(&[logged[0], logged[1], "127.0.0.1"]).is_empty()).await;
                let has_name = !warnings.find(&["a.other.example"]).is_empty();
                assert_eq!(has_name, found.contains("no name"), "{:?}", warnings.all());
            }
        }
    }
}

#[tokio::test]
async fn a_node_warns_of_its_own_certificate_if_its_authorities_refuse_that() {
    let files = Files::new(&Authority::generate(), "a.nodes.example");
    for is_foreign in [false, true] {
        if is_foreign {
            files.trust(&[&Authority::generate()]);
        }
        let warnings = Warnings::capture();
        let _node = listening(files.builder(), "tls").await;
        assert_eq!(!warnings.find(&["will refuse the certificate"]).is_empty(), is_foreign);
    }
}

#[tokio::test]
async fn nodes_with_and_without_certificates_refuse_each_other_over_tls() {
    let authority = Authority::generate();
    let files = Files::new(&authority, "a.nodes.example");
    // With Ed25519, the peer takes the certificate for that of a node.
    for key_type in [KeyType::P256, KeyType::Ed25519] {
        authority.issue(&["a.nodes.example"], 4000, key_type).write(files.0.path());
        for scheme in schemes() {
            let warnings = Warnings::capture();
            let certified = listening(files.builder(), scheme).await;
            let error = join_and_call(builder(), &certified).await.unwrap_err();
            assert!(error.contains("certificate"), "{scheme}: {error}");
            until(|| !warnings.find(&["certificate", "127.0.0.1"]).is_empty()).await;
            assert_eq!(certified.endpoint().snapshot().links.accepted, 0, "{scheme}");

            let plain = listening(builder(), scheme).await;
            let addr = plain.addresses()[0].clone().without_options();
            let error = soon(certified.operator().join(&addr)).await.unwrap_err();
            assert!(format!("{error:?}").contains("certificate"), "{scheme}: {error:?}");
        }
    }
}

#[tokio::test]
async fn a_certificate_proves_no_node_id_even_with_a_key_like_that_of_a_node() {
    let authority = Authority::generate();
    let files = Files::new(&authority, "a.nodes.example");
    authority.issue(&["a.nodes.example"], 4000, KeyType::Ed25519).write(files.0.path());
    for scheme in schemes() {
        let node = listening(files.required(), scheme).await;
        let registry = node.operator().registry();
        let target = |expect| Target { expect, ..Target::new(node.addresses()[0].clone()) };
        let conn = soon(registry.dial(&target(Expect::Any))).await.unwrap();
        assert_eq!(conn.info.proof, Some(PeerIdentity::Name("a.nodes.example".into())));
        soon(registry.dial(&target(Expect::Node(node.id())))).await.unwrap_err();
        soon(registry.dial(&target(Expect::Name("b.nodes.example".into())))).await.unwrap_err();
    }
}

#[tokio::test]
async fn without_names_only_the_first_name_of_the_own_certificate_is_accepted() {
    let authority = Authority::generate();
    let [own, other] = ["orders.example", "mail.example"].map(|name| {
        let files = Files::new(&authority, name);
        authority.issue(&[name, "localhost"], 4000, KeyType::P256).write(files.0.path());
        files
    });
    let with = |files: &Files, names| builder().mutual_tls(paths(files.0.path()), names);
    let node = listening(with(&own, &[]), "tls").await;
    join_and_call(with(&own, &[]), &node).await.unwrap();
    let error = join_and_call(with(&other, &["*"]), &node).await.unwrap_err();
    assert!(error.contains("no name in our certificate"), "{error}");
}

#[tokio::test]
async fn an_authority_is_replaced_without_a_restart() {
    for scheme in schemes() {
        let [old, new] = [(); 2].map(|()| Authority::generate());
        let [own, of_old] = [(); 2].map(|()| Files::new(&old, "a.nodes.example"));
        let of_new = Files::new(&new, "b.nodes.example");
        of_old.trust(&[&old, &new]);
        of_new.trust(&[&old, &new]);
        let node = listening(own.required(), scheme).await;
        let earlier = join_and_call(of_old.required(), &node).await.unwrap();
        join_and_call(of_new.required(), &node).await.unwrap_err();

        own.trust(&[&old, &new]);
        soon(async { while join_and_call(of_new.required(), &node).await.is_err() {} }).await;

        let former = node.operator().certificate_expires().unwrap();
        own.trust(&[&new]);
        new.issue_lasting("a.nodes.example", Duration::from_hours(1)).write(own.0.path());
        until(|| node.operator().certificate_expires().unwrap() < former).await;
        join_and_call(of_new.required(), &node).await.unwrap();
        join_and_call(of_old.required(), &node).await.unwrap_err();
        until(|| !earlier.endpoint().peers().iter().any(|peer| peer.is_connected)).await;
        // A peer that has had a session resumes none.
        let target = Target::new(node.addresses()[0].clone());
        let trial = async {
            let mut conn = earlier.operator().registry().dial(&target).await?;
            Ok(rumormill::Reader::recv(&mut conn.reader, &mut Vec::new()).await?)
        };
        let error: rumormill::RegistryError = soon(trial).await.unwrap_err();
        assert!(error.to_string().contains("authority of our certificate"), "{error}");
    }
}

#[tokio::test]
async fn a_node_that_requires_certificates_uses_no_other_transport() {
    let files = Files::new(&Authority::generate(), "a.nodes.example");
    for (key, addr) in [
        ("listen", "udp://127.0.0.1:0"),
        ("listen", "unix:///run/a.sock"),
        ("join", "tcp://127.0.0.1:1"),
        ("join", "wss://127.0.0.1:1?ca=system"),
    ] {
        let error = files.required().set(key, addr).load().unwrap_err().to_string();
        assert!(error.contains("has no mutual TLS, but tls.required is true"), "{addr}: {error}");
    }
    let error = builder().set("tls.required", true).load().unwrap_err().to_string();
    assert!(error.contains("set tls.ca, tls.cert and tls.key"), "{error}");
    let error = files.builder().set("tls.names", "a*.example").load().unwrap_err().to_string();
    assert!(error.contains("is no DNS name or URI"), "{error}");

    let plain = listening(builder(), "tcp").await;
    let error = join_and_call(files.required(), &plain).await.unwrap_err();
    assert!(error.contains("tls.required"), "{error}");
    assert_eq!(plain.endpoint().snapshot().links.accepted, 0);
}

#[tokio::test]
async fn a_relay_serves_only_if_it_requires_certificates_itself() {
    let files = Files::new(&Authority::generate(), "a.nodes.example");
    // Neither of the two listens, so only a relay connects them.
    let relay = listening(files.required(), "tls").await;
    let a = join_and_call(files.required(), &relay).await.unwrap();
    let b = join_and_call(files.required(), &relay).await.unwrap();
    soon(async {
        while a.call_bytes(b.id(), "echo/1", "hi").await.is_err() {
            tick().await
        }
    })
    .await;

    let relay = listening(files.builder().listen("tcp://127.0.0.1:0"), "tls").await;
    let plain = listening(builder(), "tcp").await;
    soon(plain.operator().join(&relay.addresses()[0])).await.unwrap();
    let strict = files.required().join(&relay.addresses()[1]).start().await.unwrap();
    for (from, to) in [(&strict, &plain), (&plain, &strict)] {
        soon(from.wait_for_members(|all| all.iter().any(|it| it.node == to.id()))).await;
        let call = from.call_bytes(to.id(), "echo/1", "hi").timeout(Duration::from_secs(3));
        call.await.unwrap_err();
    }
    assert_eq!(strict.endpoint().snapshot().links.accepted, 0);
}

#[tokio::test]
async fn a_hosted_broker_does_not_ask_for_the_certificates_of_nodes() {
    let files = Files::new(&Authority::generate(), "a.nodes.example");
    let hosting = files.required().set("broker.listen", "tls://127.0.0.1:0").set("topics", "t");
    let node = listening(hosting, "tls").await;
    let key = rumormill::identity::SecretKey::generate();
    let registry = rumormill::registry().unwrap().with_credentials(key.credentials().into());
    let conn = soon(registry.dial(&node.operator().broker_addresses()[0].clone().into())).await;
    assert_eq!(conn.unwrap().info.proof, Some(PeerIdentity::Node(node.id())));
}

async fn tick() {
    tokio::time::sleep_until(tokio::time::Instant::now() + Duration::from_millis(20)).await;
}

fn schemes() -> Vec<&'static str> {
    let registry = rumormill::registry().unwrap();
    ["tls", "quic", "wss", "wt"].into_iter().filter(|scheme| registry.contains(scheme)).collect()
}
