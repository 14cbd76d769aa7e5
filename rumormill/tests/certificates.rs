//! Certificates whose files are renewed while a program runs.
#![cfg(all(feature = "default", unix))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod open_conns;

use std::{fs, os::unix::fs::symlink, path::PathBuf, sync::Arc, time::Duration};

use rumormill::{
    Node, Registry, Secret,
    endpoint::pool::{Idempotency, Limits, Pool},
    identity::{PkiFiles, SecretKey, Timestamp, tls::LiveCredentials},
    transport::{self, PeerIdentity, Reader, Target, Writer, serve},
};
use rumormill_testkit::{Authority, Certificate, soon};
use tempfile::TempDir;

/// A mounted secret of Kubernetes: each file is a link into `..data`, which is a link that an update swaps.
struct Volume(TempDir);

impl Volume {
    fn new(authority: &Authority, name: &str) -> Self {
        let volume = Self(tempfile::tempdir().unwrap());
        volume.update(authority, name);
        for file in ["ca.pem", "cert.pem", "key.pem"] {
            symlink(format!("..data/{file}"), volume.path(file)).unwrap();
        }
        volume
    }

    fn update(&self, authority: &Authority, name: &str) {
        let version = tempfile::tempdir_in(&self.0).unwrap().keep();
        authority.write(&version, name);
        symlink(version, self.path("..data_tmp")).unwrap();
        fs::rename(self.path("..data_tmp"), self.path("..data")).unwrap();
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn registry(&self) -> Arc<Registry> {
        let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|file| self.path(file));
        let files = PkiFiles { ca, cert, key };
        let credentials = LiveCredentials::from_files(&files, &SecretKey::generate()).unwrap();
        let registry = rumormill::registry().unwrap();
        registry.configure_secure(|context| credentials.add_to(context)).unwrap();
        registry.into()
    }
}

/// Returns the name that the client proves to a new listener; `None` if either side refuses the other.
async fn proven_name(
    client: &Arc<Registry>,
    server: &Registry,
    scheme: &str,
    options: &str,
) -> Option<String> {
    let listener =
        server.listen(&format!("{scheme}://127.0.0.1:0").parse().unwrap()).await.unwrap();
    let server = serve(listener, transport::Limits::default(), |info, _| {
        let Some(PeerIdentity::Name(name)) = &info.proof else { panic!("{info:?}") };
        std::future::ready(Some(name.to_string().into()))
    });
    let target = Target::new(format!("{}{options}", server.addr()).parse().unwrap());
    let reply = soon(request(client, &target)).await?;
    Some(String::from_utf8(reply).unwrap())
}

async fn request(client: &Arc<Registry>, target: &Target) -> Option<Vec<u8>> {
    // A pool makes no requests over datagrams.
    if target.addr.scheme() == "dtls" {
        let mut conn = client.dial(target).await.ok()?;
        conn.writer.send(&mut ["who am I?"].into_iter().collect()).await.ok()?;
        let mut replies = Vec::new();
        conn.reader.recv(&mut replies).await.ok()?;
        return Some(replies.concat());
    }
    let pool = Pool::new(client.clone(), Limits::default());
    pool.request(target, "who am I?", Idempotency::Idempotent, DAY).await.ok().map(Vec::from)
}

#[tokio::test]
async fn a_swapped_link_renews_certificate_and_authority_over_each_transport() {
    let mut cases = vec![("tls", false), ("quic", false), ("wss", false), ("wss", true)];
    cases.extend(cfg!(feature = "dtls").then_some(("dtls", false)));
    for (scheme, has_ca_option) in cases {
        let old = Authority::generate();
        let of_client = Volume::new(&old, "old.example");
        let of_server = Volume::new(&old, "127.0.0.1");
        let client = of_client.registry();
        let server = of_server.registry();
        let ca_option = format!("?ca={}", of_client.path("ca.pem").display());
        let name =
            || proven_name(&client, &server, scheme, if has_ca_option { &ca_option } else { "" });
        assert_eq!(name().await.as_deref(), Some("old.example"), "{scheme}");

        let new = Authority::generate();
        of_client.update(&new, "new.example");
        assert_eq!(name().await, None, "{scheme} still trusts the old authority");
        of_server.update(&new, "127.0.0.1");
        // Unlike a dial, a listener does not wait for a check of its files.
        soon(async { while name().await.is_none() {} }).await;
        assert_eq!(name().await.as_deref(), Some("new.example"), "{scheme}");
    }
}

/// Returns files with `own` as the certificate, and `trusted` as the only authority.
fn trusting(own: &Certificate, trusted: &Certificate) -> Volume {
    let volume = Volume(tempfile::tempdir().unwrap());
    own.write(volume.0.path());
    fs::write(volume.path("ca.pem"), &trusted.pem).unwrap();
    volume
}

#[tokio::test]
async fn both_sides_may_show_the_certificate_that_the_other_has_as_its_authority() {
    let [server, client, other] = ["127.0.0.1", "client.example", "127.0.0.1"]
        .map(|name| Certificate::of_openssl(&[name], Authority::FAR_FUTURE));
    let mut schemes = vec!["tls", "quic", "wss"];
    schemes.extend(cfg!(feature = "dtls").then_some("dtls"));
    for (case, of_client, of_server, expected) in [
        ("named", trusting(&client, &server), trusting(&server, &client), Some("client.example")),
        ("another server", trusting(&client, &other), trusting(&server, &client), None),
        ("another client", trusting(&client, &server), trusting(&server, &other), None),
        ("another name", trusting(&client, &client), trusting(&client, &client), None),
    ] {
        for scheme in &schemes {
            let name = proven_name(&of_client.registry(), &of_server.registry(), scheme, "").await;
            assert_eq!(name.as_deref(), expected, "{case} over {scheme}");
        }
    }
}

#[tokio::test]
async fn a_web_server_may_show_the_certificate_in_the_option_ca() {
    let credentials = SecretKey::generate().credentials().into();
    let registry = rumormill::registry().unwrap().with_credentials(credentials);
    for (name, is_accepted) in [("127.0.0.1", true), ("other.example", false)] {
        let folder = tempfile::tempdir().unwrap();
        Certificate::of_openssl(&[name], Authority::FAR_FUTURE).write(folder.path());
        let folder = folder.path().display();
        for scheme in ["wss", "wt"] {
            let addr =
                format!("{scheme}://127.0.0.1:0?cert={folder}/cert.pem&key={folder}/key.pem");
            let listener = registry.listen(&addr.parse().unwrap()).await.unwrap();
            let server =
                serve(listener, transport::Limits::default(), |_, it| std::future::ready(Some(it)));
            let addr = format!("{}?ca={folder}/cert.pem", server.addr().for_peers());
            let dialled = soon(registry.dial(&Target::new(addr.parse().unwrap()))).await;
            assert_eq!(dialled.is_ok(), is_accepted, "{name} over {scheme}");
        }
    }
}

#[tokio::test]
async fn unusable_files_keep_the_earlier_certificate_in_use() {
    let authority = Authority::generate();
    let files = Volume::new(&authority, "old.example");
    let of_server = Volume::new(&authority, "127.0.0.1");
    let client = files.registry();
    let server = of_server.registry();
    let name = async || proven_name(&client, &server, "tls", "").await.unwrap();

    let new = authority.issue_lasting("new.example", DAY);
    for (pem, problem) in
        [("", "empty"), (&new.pem[..200], "half written"), (&new.pem, "mismatched")]
    {
        fs::write(files.path("cert.pem"), pem).unwrap();
        assert_eq!(name().await, "old.example", "{problem}");
    }
    authority.issue_from("later.example", Timestamp::now().0 + 3600, DAY).write(files.0.path());
    assert_eq!(name().await, "old.example", "not valid yet");
    new.write(files.0.path());
    assert_eq!(name().await, "new.example");
}

#[tokio::test]
async fn a_node_reports_when_the_certificate_of_its_listener_ends() {
    let folder = tempfile::tempdir().unwrap();
    let now = Timestamp::now().0;
    Authority::generate().issue_from("localhost", now, DAY).write(folder.path());
    let addr =
        format!("wss://127.0.0.1:0?cert={0}/cert.pem&key={0}/key.pem", folder.path().display());
    let node = Node::builder("test", Secret::generate()).listen(&addr).start().await.unwrap();
    let end = now + DAY.as_secs();
    assert_eq!(node.operator().certificate_expires(), Some(Timestamp(end)));
    assert!(node.prometheus().contains(&format!("certificate_expiry_timestamp_seconds {end}\n")));
}

const DAY: Duration = Duration::from_secs(86_400);
