//! Tests of how secrets, tickets and keys reach a node from the builder and the other sources.

use std::fs;

use rumormill_endpoint::{Secret, seal::Cluster};

use super::*;
use crate::{
    config::{Error, Files, IssuerKey},
    tickets::ticket_to_text,
};

fn load(flags: &[String], environment: &[(&str, &str)]) -> Result<Loaded, Error> {
    let flags = [flags, &["node.cluster=c".into()]].concat();
    let environment = environment.iter().map(|(name, it)| (name.into(), it.into())).collect();
    Loaded::load(
        &Sources { file: None, environment, flags },
        &Default::default(),
        &Registry::linked().unwrap(),
    )
}

fn admits(one: &Loaded, other: &Loaded) -> bool {
    let Files { key, ticket, .. } = &other.files;
    one.files.admission.admit(&Cluster::named("c"), key.node(), ticket, 0).is_ok()
}

#[test]
fn a_secret_comes_from_a_key_a_variable_a_file_or_the_builder() {
    let (secret, folder) = (Secret::generate(), tempfile::tempdir().unwrap());
    let (text, file) = (secret.reveal(), folder.path().join("secret"));
    let second = Secret::generate();
    fs::write(&file, format!("\u{feff}# new\r\n{text}\r\n\r\n{}", second.reveal())).unwrap();
    let builder = |secret| Node::builder("c", Admission::secret(secret));
    let all = [
        load(&[format!("admission.secret_file={}", file.display())], &[]).unwrap(),
        load(&[format!("admission.secrets={text}")], &[]).unwrap(),
        load(&[], &[("RUMORMILL_SECRET", &text)]).unwrap(),
        builder(secret.clone()).load().unwrap(),
        builder(secret).settings(|settings| settings.relay = false).load().unwrap(),
    ];
    let of_second = builder(second).load().unwrap();
    for (index, one) in all.iter().enumerate() {
        assert!(all.iter().all(|other| admits(one, other)), "{index}");
        assert_eq!(admits(one, &of_second), index == 0);
        assert!(!format!("{one:?}{:?}", one.settings()).contains(&text[9..30]));
    }
}

#[test]
fn errors_show_no_secret() {
    let text = Secret::generate().reveal();
    for (flag, expected) in [
        (format!("admission.secrets={}", &text[..50]), "cut short or mistyped"),
        ("admission.secrets=hunter2".into(), "`rumormill secret` prints one"),
        (format!("admission.secret_file={text}"), "cannot be read"),
        (format!("admission={text}"), "write \"open\""),
        (format!("join={text}"), "is a secret or an invitation"),
        (format!("join=tcp://{text}:7946"), "is a secret or an invitation"),
        (format!("node.name={}", &text[..60]), "is a secret or an invitation"),
        (format!("node.tags=key={text}"), "is a secret or an invitation"),
        (format!("node.identity={text}"), "is a secret or an invitation"),
        (format!("discover={text}"), "discover is (hidden)"),
        (text.clone(), "has no value"),
    ] {
        let error = load(&[flag], &[]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(!error.contains(&text[9..20]) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn the_option_for_a_file_of_secrets_overrides_the_variable() {
    let (old, new) = (Secret::generate().reveal(), Secret::generate().reveal());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("secret");
    fs::write(&file, &new).unwrap();
    let flags = [format!("admission.secret_file={}", file.display())];
    let both = load(&flags, &[("RUMORMILL_SECRET", &old)]).unwrap();
    let of = |secret| load(&[], &[("RUMORMILL_SECRET", secret)]).unwrap();
    assert!(admits(&both, &of(&new)) && admits(&of(&new), &both));
    assert!(!admits(&both, &of(&old)));
}

#[test]
fn permissive_admission_needs_a_ticket_to_move_to() {
    let flags = ["admission=open".into(), "admission.permissive=true".into()];
    let error = load(&flags, &[]).unwrap_err().to_string();
    assert!(error.contains("set admission.secret_file"), "{error}");
}

#[test]
fn a_secret_excludes_open_admission() {
    let secret = [("RUMORMILL_SECRET", &*Secret::generate().reveal())];
    let error = load(&["admission=open".into()], &secret).unwrap_err().to_string();
    assert!(error.contains("but admission.secrets is set, too"), "{error}");
}

#[test]
fn a_pasted_ticket_names_its_node() {
    let (issuer, key) = (IssuerKey::new(SecretKey::generate(), "c"), SecretKey::generate());
    let ticket = issuer.sign(&IssuerKey::ticket_for(key.node(), "web", u64::MAX));
    let (text, folder) = (ticket_to_text(&ticket).unwrap(), tempfile::tempdir().unwrap());
    let file = folder.path().join("ticket");
    fs::write(&file, format!("{text}\r\n")).unwrap();
    for value in [text, file.display().to_string()] {
        let builder = Node::builder("c", Admission::tickets([issuer.id()]));
        let builder = builder.identity(key.clone()).name("db").set("node.ticket", value);
        let loaded = builder.load().unwrap();
        assert_eq!((&loaded.files.ticket, &*loaded.settings.node.name), (&ticket, "web"));
    }
}

#[tokio::test]
async fn a_state_directory_keeps_the_key() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("new/state");
    let builder = || Node::builder("c", Admission::Open).state_dir(&dir);
    builder().load().unwrap();
    assert!(!dir.exists(), "loading writes nothing");
    let first = builder().start().await.unwrap();
    assert_eq!(first.operator().reload(&builder().load().unwrap()).await.unwrap(), []);
    assert_eq!(builder().start().await.unwrap().id(), first.id());
    fs::write(dir.join("version"), "2\n").unwrap();
    let error = builder().start().await.unwrap_err().to_string();
    assert!(error.contains("has the format '2'"), "{error}");
}
