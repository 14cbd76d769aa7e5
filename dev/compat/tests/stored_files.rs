//! The keys, tickets, revocations, configurations and accounts of the first releases are still read.
//!
//! `stored_files/fixtures/README.md` says what the files hold.
#![cfg(unix)]

use std::{
    error::Error,
    fs::{self, Permissions},
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use rumormill::{
    broker::{Broker, Config},
    config::{Loaded, Sources},
    endpoint::{Admission, Revocations, Ticket, Tickets},
    identity::{PublicKey, SecretKey},
};
use rumormill_endpoint::seal::Cluster;
use tempfile::{NamedTempFile, tempdir};
use tokio::task::spawn_blocking;

#[test]
fn every_key_of_a_node_is_known() -> Outcome {
    check_config("v0_1/node.toml", |sources| {
        Loaded::load(&sources, &Default::default(), &rumormill::registry()?)?;
        Ok(())
    })
}

#[test]
fn every_key_of_a_broker_is_known() -> Outcome {
    check_config("v0_1/broker.toml", |sources| {
        sources.load_broker(&rumormill::registry()?)?;
        Ok(())
    })
}

#[test]
fn a_ticket_admits_the_node_with_its_key() -> Outcome {
    let node = SecretKey::load(private_copy("v0_1/node.key")?)?.node();
    let signed = fs::read(fixture("v0_1/node.ticket"))?;
    let (ticket, _) = Ticket::unverified(&signed)?;
    assert_eq!((&*ticket.name, ticket.serial, ticket.not_after), ("one", 5, 2_000_000_000));
    let admission = Admission::Tickets(Tickets::by([issuer()?]).into());
    admission.admit(&Cluster::named("test"), node, &signed, ticket.not_after - 1)?;
    Ok(())
}

#[test]
fn a_revocation_list_has_the_signature_of_its_issuer() -> Outcome {
    let signed = fs::read(fixture("v0_1/revocations"))?;
    let list = Revocations::open(&Cluster::named("test"), &signed, &[issuer()?])?;
    assert_eq!((list.version, list.serials), (1, [5, 6].into()));
    Ok(())
}

#[tokio::test]
async fn a_file_of_accounts_admits_its_nats_clients_and_no_others() -> Outcome {
    let accounts = private_copy("v0_2/nats.auth")?;
    let broker = Broker::start(rumormill::registry()?.into(), None, Config::default())?;
    let addr = format!("nats://127.0.0.1:0?auth={}", accounts.path().display());
    let addr = broker.listen(&addr.parse()?).await?;
    for (credentials, expected) in [
        (r#"{"verbose":false,"auth_token":"5xJq8vT2mWc4"}"#, "PONG"),
        (r#"{"verbose":false,"user":"billing","pass":"hR7nK3pZs9Ld"}"#, "PONG"),
        (r#"{"verbose":false,"user":"billing","pass":"wrong"}"#, "-ERR"),
    ] {
        let host = addr.rest().to_owned();
        let reply = spawn_blocking(move || nats_ping(&host, credentials)).await??;
        assert!(reply.starts_with(expected), "{credentials}: {reply}");
    }
    Ok(())
}

/// Loads a file in which each key that has a default is set to that.
fn check_config(name: &str, load: impl Fn(Sources) -> Outcome) -> Outcome {
    let text = fs::read_to_string(fixture(name))?;
    let is_key = |rest: &&str| rest.starts_with(char::is_alphabetic);
    let set = |line| str::strip_prefix(line, "#").filter(is_key).unwrap_or(line);
    let lines: Vec<&str> = text.lines().map(set).collect();
    let directory = tempdir()?;
    let path = directory.path().join("config.toml");
    fs::write(&path, lines.join("\n"))?;
    load(Sources { file: Some(path), ..Sources::default() })
}

fn issuer() -> Outcome<PublicKey> {
    let node = SecretKey::load(private_copy("v0_1/issuer.key")?)?.node();
    Ok(PublicKey::of(node).ok_or("the id is no key")?)
}

/// Connects as a NATS client, and returns the line that follows `INFO`.
fn nats_ping(host: &str, credentials: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(host)?;
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    stream.write_all(format!("CONNECT {credentials}\r\nPING\r\n").as_bytes())?;
    BufReader::new(stream).lines().nth(1).transpose().map(Option::unwrap_or_default)
}

/// Copies a file for its owner alone, since git keeps no modes and a secret must not be readable by others.
fn private_copy(name: &str) -> Outcome<NamedTempFile> {
    let file = NamedTempFile::new()?;
    fs::copy(fixture(name), &file)?;
    fs::set_permissions(&file, Permissions::from_mode(0o600))?;
    Ok(file)
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored_files/fixtures").join(name)
}

type Outcome<T = ()> = Result<T, Box<dyn Error>>;
