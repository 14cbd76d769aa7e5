//! Nodes that require mutual TLS form a cluster over the transport.

use std::{fs, path::Path, time::Duration};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rumormill::{Admission, Node, identity::PkiFiles};
use tempfile::{NamedTempFile, TempDir};
use tokio::time::{interval, timeout};
use transport_mtls as _;

type Authority = CertifiedIssuer<'static, KeyPair>;

#[tokio::test]
async fn only_nodes_with_an_accepted_name_join() {
    let authority = authority();
    let (alice, _files) = start(&authority, "alice.nodes.example").await;
    let (bob, _files) = start(&authority, "bob.nodes.example").await;
    let (stranger, _files) = start(&authority, "mail.example").await;
    assert_eq!(bob.operator().join(&alice.addresses()[0]).await.unwrap(), alice.id());
    stranger.operator().join(&alice.addresses()[0]).await.unwrap_err();
}

#[tokio::test]
async fn a_conn_ends_when_the_authority_is_removed() {
    let old = authority();
    let (alice, files) = start(&old, "alice.nodes.example").await;
    let (bob, _files) = start(&old, "bob.nodes.example").await;
    bob.operator().join(&alice.addresses()[0]).await.unwrap();

    write_files(files.path(), &authority(), "alice.nodes.example");
    let mut ticks = interval(Duration::from_millis(100));
    let parted = async {
        while alice.endpoint().peers().iter().any(|peer| peer.is_connected) {
            ticks.tick().await;
        }
    };
    timeout(Duration::from_secs(60), parted).await.unwrap();
}

async fn start(authority: &Authority, name: &str) -> (Node, TempDir) {
    let folder = TempDir::new().unwrap();
    let files = write_files(folder.path(), authority, name);
    let builder = Node::builder("example", Admission::Open).mutual_tls(files, &["*.nodes.example"]);
    (builder.listen("mtls://127.0.0.1:0").start().await.unwrap(), folder)
}

fn authority() -> Authority {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "authority");
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn write_files(folder: &Path, authority: &Authority, name: &str) -> PkiFiles {
    let key = KeyPair::generate().unwrap();
    let cert = CertificateParams::new([name.into()]).unwrap().signed_by(&key, authority).unwrap();
    let [ca, cert, key] =
        [("ca", authority.pem()), ("cert", cert.pem()), ("key", key.serialize_pem())].map(
            |(name, pem)| {
                // Only its owner can read a temporary file, as a key requires.
                let file = NamedTempFile::new_in(folder).unwrap();
                fs::write(&file, pem).unwrap();
                file.persist(folder.join(name)).unwrap();
                folder.join(name)
            },
        );
    PkiFiles { ca, cert, key }
}
