//! What a node says of a certificate that its peers would refuse, and which one it uses.

use std::{fs, time::Duration};

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, SanType,
};
use rumormill::identity::Timestamp;
use rumormill_identity::read_certificates;
use rumormill_testkit::{Authority, Warnings, until};

use super::{Files, builder, join_and_call, listening, paths};

const NAME: &str = "a.nodes.example";
const SPIFFE_ID: &str = "spiffe://corp/orders";

type Edit = fn(&mut CertificateParams);

fn only_for(params: &mut CertificateParams, purpose: ExtendedKeyUsagePurpose) {
    params.extended_key_usages = vec![purpose];
}

fn uri(text: &str) -> SanType {
    SanType::URI(text.try_into().unwrap())
}

#[test]
fn the_check_of_the_configuration_names_what_peers_would_refuse() {
    let authority = Authority::generate();
    let files = Files::new(&authority, NAME);
    let warning = |listens: bool| {
        let builder = files.required();
        let builder = if listens { builder.listen("tls://127.0.0.1:0") } else { builder };
        builder.load().unwrap().warnings().iter().map(ToString::to_string).collect::<String>()
    };
    assert_eq!(warning(true), "");
    let cases: [(Edit, _); 4] = [
        (|it| only_for(it, ExtendedKeyUsagePurpose::ServerAuth), "usage clientAuth"),
        (|it| it.subject_alt_names.clear(), "no DNS name and no URI"),
        (|it| it.subject_alt_names = vec![uri(SPIFFE_ID)], "outside of tls.names"),
        (|it| only_for(it, ExtendedKeyUsagePurpose::ClientAuth), "usage serverAuth"),
    ];
    for (edit, problem) in cases {
        authority.issue_with(NAME, edit).write(files.0.path());
        let warning = warning(true);
        assert!(warning.contains("tls.cert") && warning.contains(problem), "{warning}");
    }
    assert_eq!(warning(false), "", "a client needs only clientAuth");
    files.trust(&[&Authority::generate()]);
    assert!(warning(false).contains("no authority"));
}

#[tokio::test]
async fn a_refused_renewal_waits_until_the_old_certificate_expires() {
    let warnings = Warnings::capture();
    let authority = Authority::generate();
    let [own, peer] = [(); 2].map(|()| Files::new(&authority, NAME));
    authority.issue_lasting(NAME, Duration::from_secs(15)).write(own.0.path());
    let node = listening(own.required(), "tls").await;
    let old_end = node.operator().certificate_expires().unwrap();
    let other = listening(peer.required(), "tls").await;

    authority
        .issue_with(NAME, |it| only_for(it, ExtendedKeyUsagePurpose::ServerAuth))
        .write(own.0.path());
    until(|| !warnings.find(&["stays in use", "clientAuth"]).is_empty()).await;
    node.operator().join(&other.addresses()[0]).await.unwrap();
    until(|| node.operator().certificate_expires().unwrap() > old_end).await;
    assert!(Timestamp::now() > old_end);
}

#[tokio::test]
async fn an_authority_is_removed_although_the_certificate_cannot_be_read() {
    let [old, new] = [(); 2].map(|()| Authority::generate());
    let [own, peer] = [&new, &old].map(|it| Files::new(it, NAME));
    [&own, &peer].iter().for_each(|files| files.trust(&[&old, &new]));
    let node = listening(own.required(), "tls").await;
    let _member = join_and_call(peer.required(), &node).await.unwrap();
    fs::write(paths(own.0.path()).cert, "damaged").unwrap();
    own.trust(&[&new]);
    until(|| !node.endpoint().peers().iter().any(|peer| peer.is_connected)).await;
}

#[tokio::test]
async fn only_the_svid_of_a_workload_proves_a_spiffe_id() {
    let warnings = Warnings::capture();
    let authority = Authority::generate();
    let with = |edit: Edit| {
        let files = Files::new(&authority, NAME);
        let certificate = authority.issue_with(NAME, |params| {
            params.subject_alt_names = vec![uri(SPIFFE_ID)];
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            params.is_ca = IsCa::ExplicitNoCa;
            edit(params);
        });
        certificate.write(files.0.path());
        (builder().mutual_tls(paths(files.0.path()), &[SPIFFE_ID]), files, certificate.pem)
    };
    let (listener, own, _) = with(|_| ());
    let cases: [(Edit, _); 5] = [
        (|_| (), true),
        (|it| it.subject_alt_names.push(uri("spiffe://corp/mail")), false),
        (|it| it.key_usages.push(KeyUsagePurpose::KeyCertSign), false),
        (|it| it.key_usages.push(KeyUsagePurpose::CrlSign), false),
        (|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), false),
    ];
    let cases = cases.map(|(edit, is_accepted)| (with(edit), is_accepted));
    // A peer may otherwise show a certificate of tls.ca as its own.
    fs::write(paths(own.0.path()).ca, authority.certificate().pem.clone() + &cases[4].0.2).unwrap();
    let node = listening(listener, "tls").await;
    for (index, ((dialer, _files, _), is_accepted)) in cases.into_iter().enumerate() {
        assert_eq!(join_and_call(dialer, &node).await.is_ok(), is_accepted, "{index}");
    }
    assert!(!warnings.find(&["a peer's certificate", "more than one URI"]).is_empty());
}

#[tokio::test]
async fn a_node_with_an_invalid_svid_does_not_accept_its_next_name_instead() {
    let authority = Authority::generate();
    let [own, of_peer] = [(); 2].map(|()| Files::new(&authority, NAME));
    let uris = [SPIFFE_ID, "spiffe://corp/mail"].map(uri);
    authority.issue_with(NAME, |params| params.subject_alt_names.extend(uris)).write(own.0.path());
    let node = listening(builder().mutual_tls(paths(own.0.path()), &[]), "tls").await;
    join_and_call(builder().mutual_tls(paths(of_peer.0.path()), &[]), &node).await.unwrap_err();
}

#[test]
fn an_appended_authority_is_read_without_a_newline_before_it_and_with_a_bom() {
    let authorities = [(); 2].map(|()| Authority::generate().certificate().clone());
    let file = tempfile::NamedTempFile::new().unwrap();
    for between in ["", "\n\u{feff}", "\u{feff}"] {
        let [old, new] = authorities.each_ref().map(|it| it.pem.trim_end());
        fs::write(&file, [old, between, new].concat()).unwrap();
        assert_eq!(read_certificates(file.path()).unwrap(), authorities.clone().map(|it| it.der));
    }
}

#[test]
fn errors_name_the_key_or_the_order_of_the_chain() {
    let authority = Authority::generate();
    let files = Files::new(&authority, NAME);
    let paths = paths(files.0.path());
    let error = || rumormill::transport::with_causes(&files.builder().load().unwrap_err());
    let own = fs::read_to_string(&paths.cert).unwrap();
    fs::write(&paths.cert, authority.certificate().pem.clone() + &own).unwrap();
    assert!(error().contains("tls.cert") && error().contains("wrong order"), "{}", error());

    // A key of P-256 in PKCS #8 without its public half, whose secret is all zeros but for one bit.
    let bare = "MEECAQAwEwYHKoZIzj0CAQYIKoZIzj0DAQcEJzAlAgEBBCAAAAAAAAAAAAAAAAAA\nAAAAAAAAAAAAAAAAAAAAAAAAAQ==";
    fs::write(
        &paths.key,
        format!("-----BEGIN PRIVATE KEY-----\n{bare}\n-----END PRIVATE KEY-----\n"),
    )
    .unwrap();
    assert!(error().contains("tls.key") && error().contains("public half"), "{}", error());
}
