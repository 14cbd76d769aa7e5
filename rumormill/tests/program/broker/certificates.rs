//! Brokers and clients that prove names by certificates.

use std::{fs, process::Command, time::Duration};

use rumormill::{
    admin::{AdminAddr, Client},
    identity::Timestamp,
};
use rumormill_testkit::soon;

use super::{Folder, stop, subscriber};
use crate::program::{
    authority::{Authority, CertifiedPeer},
    process::{ProcessOutput, run},
};

fn config(broker: &CertifiedPeer) -> String {
    let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| broker.file(name));
    format!(
        "[server]\nlisten = [\"tls://127.0.0.1:0\", \"quic://127.0.0.1:0\"]\n\
         ca = \"{ca}\"\ncert = \"{cert}\"\nkey = \"{key}\"\n\
         [[topics]]\nname = \"bills\"\npublish = [\"name:billing.example\"]\n"
    )
}

fn publish(client: &CertifiedPeer, addr: &str) -> ProcessOutput {
    // The broker has a certificate for this name.
    let addr = addr.replace("127.0.0.1", "localhost");
    client.run(&["pub", "bills", "a bill", "--ack", "--broker", &addr])
}

#[test]
fn a_topic_admits_the_holder_of_a_name() {
    let (authority, folder) = (Authority::new(), Folder::new());
    let broker = authority.admit("localhost");
    let (billing, other) = (authority.admit("billing.example"), authority.admit("other.example"));
    let file = folder.write("broker.toml", &config(&broker));
    let checked = run(&["config", "check", &file]);
    assert_eq!((checked.code, &*checked.stderr), (Some(0), "the configuration is valid\n"));
    let (broker, tls) = folder.broker(&["--config", &file]);
    for addr in [tls, broker.address()] {
        assert_eq!(publish(&billing, &addr).code, Some(0), "{addr}");
        let refused = publish(&other, &addr);
        assert_eq!(refused.code, Some(1), "{addr}");
        assert!(refused.stderr.contains("message refused"), "{refused:?}");
    }
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn clients_learn_which_certificate_is_missing() {
    let (authority, folder) = (Authority::new(), Folder::new());
    let files = authority.admit("localhost");
    let file = folder.write("broker.toml", &config(&files));
    let (broker, tls) = folder.broker(&["--config", &file]);
    let stranger = Authority::new().admit("billing.example");
    for addr in [tls, broker.address()] {
        let without = run(&["pub", "bills", "a bill", "--broker", &addr]);
        let reason = "the broker asks for a certificate: --ca, --cert, --key\n";
        let expected = format!("error: no broker could be reached: {addr}: {reason}");
        assert!(without.code == Some(1) && without.stderr.ends_with(&expected), "{without:?}");
        let foreign = publish(&stranger, &addr);
        let reason = ": no authority in --ca has signed its certificate\n";
        assert!(foreign.code == Some(1) && foreign.stderr.ends_with(reason), "{foreign:?}");
    }
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn a_reload_reads_the_certificates_again() {
    let [first, second] = [Authority::new(), Authority::new()];
    let (files, folder) = (first.admit("localhost"), Folder::new());
    let (old, new) = (first.admit("billing.example"), second.admit("billing.example"));
    let file = folder.write("broker.toml", &config(&files));
    let (broker, addr) = folder.broker(&["--config", &file]);
    assert_eq!((publish(&old, &addr).code, publish(&new, &addr).code), (Some(0), Some(1)));

    let next = second.admit("localhost");
    for name in ["ca.pem", "cert.pem", "key.pem"] {
        fs::copy(next.file(name), files.file(name)).expect("a copy");
    }
    let reloaded = run(&["reload", "--admin", &folder.path("admin.sock")]);
    assert_eq!(reloaded.code, Some(0), "{reloaded:?}");
    assert_eq!((publish(&old, &addr).code, publish(&new, &addr).code), (Some(1), Some(0)));
    assert_eq!(stop(broker).code, Some(0));
}

#[test]
fn a_subscriber_reconnects_with_its_renewed_files() {
    let [first, second] = [Authority::new(), Authority::new()];
    let folder = Folder::new();
    let of_broker = first.admit("127.0.0.1");
    let (broker, addr) =
        folder.broker(&["--config", &folder.write("broker.toml", &config(&of_broker))]);
    let client = first.admit("billing.example");
    let [ca, cert, key] = FILES.map(|name| client.file(name));
    let sub = subscriber(&addr, &["bills", "--ca", &ca, "--cert", &cert, "--key", &key]);

    let renewed = second.admit("billing.example");
    fs::copy(renewed.file("cert.pem"), &cert).expect("a copy");
    stop(broker);
    let of_broker = second.admit("127.0.0.1");
    let config = config(&of_broker).replace("tls://127.0.0.1:0", &addr);
    let (_broker, _) = folder.broker(&["--config", &folder.write("broker.toml", &config)]);
    let warning = sub.wait_for_stderr(|line| line.contains("the earlier certificate stays in use"));
    assert!(warning.contains("the certificate of another key"), "{warning}");
    for name in FILES {
        fs::copy(renewed.file(name), client.file(name)).expect("a copy");
    }
    sub.wait_for_stderr(|line| line.contains("connected to"));
}

/// Returns the metric of the end of a broker's certificate.
async fn expiry(folder: &Folder) -> u64 {
    let admin = Client::new(AdminAddr::Socket(folder.path("admin.sock").into()));
    let page = admin.get("/metrics").await.expect("a page");
    let mut lines = str::from_utf8(&page).expect("text").lines();
    let sample =
        lines.find_map(|line| line.strip_prefix("rumormill_certificate_expiry_timestamp_seconds "));
    sample.expect("a sample").parse().expect("a number")
}

#[tokio::test]
async fn each_certificate_from_a_file_has_the_metric_and_the_warning() {
    let authority = rumormill_testkit::Authority::generate();
    // This hub never replies, so the uplink never gets to a handshake.
    let hub = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let uplink = format!("tls://{}", hub.local_addr().expect("an address"));
    for (flag, addr) in [
        ("--listen", "nats://127.0.0.1:0"),
        ("--listen", "wss://127.0.0.1:0"),
        ("--listen", "wt://127.0.0.1:0"),
        ("--uplink", &uplink),
    ] {
        let folder = Folder::new();
        let now = Timestamp::now().0;
        let issue = |start| authority.issue_from("localhost", start, Duration::from_secs(90 * DAY));
        authority.write(folder.0.path(), "localhost");
        issue(now - 89 * DAY).write(folder.0.path());
        let [ca, cert, key] = FILES.map(|name| folder.path(name));
        let addr = format!("{addr}?ca={ca}&cert={cert}&key={key}");
        let (broker, _) =
            folder.broker(&["--topic", "a", "--listen", "tcp://127.0.0.1:0", flag, &addr]);
        broker.wait_for_stderr(|line| {
            line.contains("certificate expires at") && line.contains(&cert)
        });
        assert_eq!(expiry(&folder).await, now + DAY, "{addr}");

        let renewed = issue(now);
        folder.write("cert.pem", &renewed.pem);
        broker.wait_for_stderr(|line| line.contains("the earlier certificate stays in use"));
        assert_eq!(expiry(&folder).await, now + DAY, "{addr} has no key for the new certificate");
        renewed.write(folder.0.path());
        soon(async { while expiry(&folder).await == now + DAY {} }).await;
        assert_eq!(expiry(&folder).await, now + 90 * DAY, "{addr}");
    }
}

#[tokio::test]
async fn a_renewed_certificate_is_used_once_it_is_valid() {
    let authority = rumormill_testkit::Authority::generate();
    let folder = Folder::new();
    authority.write(folder.0.path(), "localhost");
    let [ca, cert, key] = FILES.map(|name| folder.path(name));
    let files = ["--ca", &ca, "--cert", &cert, "--key", &key];
    let (broker, _) =
        folder.broker(&[&["--topic", "a", "--listen", "tls://127.0.0.1:0"][..], &files].concat());
    let start = Timestamp::now().0 + 5;
    authority.issue_from("localhost", start, Duration::from_secs(DAY)).write(folder.0.path());
    broker.wait_for_stderr(|line| line.contains("reloaded"));
    assert_eq!(expiry(&folder).await, start + DAY);
}

#[test]
fn a_reload_that_a_certificate_has_failed_is_repeated_after_its_renewal() {
    let files = Authority::new().admit("localhost");
    let folder = Folder::new();
    let (broker, _) = folder.broker(&["--config", &folder.write("broker.toml", &config(&files))]);
    let cert = fs::read(files.file("cert.pem")).expect("a file");
    fs::write(files.file("cert.pem"), "").expect("a file");
    broker.wait_for_stderr(|line| line.contains("the earlier certificate stays in use"));
    folder.write(
        "broker.toml",
        &(config(&files).replace("billing", "other") + "max_message_size = 999\n"),
    );
    broker.wait_for_stderr(|line| line.contains("in force now: topics.bills.publish"));
    fs::write(files.file("cert.pem"), cert).expect("a file");
    broker.wait_for_stderr(|line| line.contains("reloaded") && line.contains("max_message"));
}

#[cfg(unix)]
#[tokio::test]
async fn a_failed_reload_is_repeated_after_a_link_is_swapped_back() {
    for flags in [
        "--listen tls://127.0.0.1:0 --ca LINK/ca.pem --cert LINK/cert.pem --key LINK/key.pem",
        "--listen wss://127.0.0.1:0?cert=LINK/cert.pem&key=LINK/key.pem",
        "--listen nats://127.0.0.1:0?cert=LINK/cert.pem&key=LINK/key.pem",
    ] {
        let [folder, good, empty] = [(); 3].map(|()| Folder::new());
        rumormill_testkit::Authority::generate().write(good.0.path(), "localhost");
        let point_to = |target: &Folder| {
            std::os::unix::fs::symlink(target.0.path(), folder.path("next")).expect("a link");
            fs::rename(folder.path("next"), folder.path("link")).expect("a rename");
        };
        point_to(&good);
        let flags = format!("--topic a {}", flags.replace("LINK", &folder.path("link")));
        let (broker, _) = folder.broker(&Vec::from_iter(flags.split(' ')));
        let admin = Client::new(AdminAddr::Socket(folder.path("admin.sock").into()));
        point_to(&empty);
        admin.post("/reload", "").await.expect_err("there is no certificate");
        point_to(&good);
        broker.wait_for_stderr(|line| line.contains("reloaded"));
    }
}

#[tokio::test]
async fn reloads_do_not_repeat_the_warning_of_an_overdue_certificate() {
    let authority = rumormill_testkit::Authority::generate();
    let folder = Folder::new();
    authority.write(folder.0.path(), "localhost");
    let start = Timestamp::now().0 - 89 * DAY;
    authority.issue_from("localhost", start, Duration::from_secs(90 * DAY)).write(folder.0.path());
    let [ca, cert, key] = FILES.map(|name| folder.path(name));
    let files = ["--ca", &ca, "--cert", &cert, "--key", &key];
    let (broker, _) =
        folder.broker(&[&["--topic", "a", "--listen", "tls://127.0.0.1:0"][..], &files].concat());
    let admin = Client::new(AdminAddr::Socket(folder.path("admin.sock").into()));
    for _ in 0..3 {
        // A scrape logs the warning if it is due.
        expiry(&folder).await;
        admin.post("/reload", "").await.expect("a reload");
    }
    let log = stop(broker).stderr;
    assert_eq!(log.matches("certificate expires at").count(), 1, "{log}");
}

/// Replaces the files of a peer by a self-signed certificate with algorithms that only OpenSSL has.
fn sign_with_openssl(peer: &CertifiedPeer, curve: &str, hash: &str) {
    let output = Command::new("openssl")
        .args(["req", "-x509", "-nodes", "-subj", "/CN=localhost", hash])
        .args(["-newkey", "ec", "-pkeyopt", &format!("ec_paramgen_curve:{curve}")])
        .args(["-addext", "subjectAltName=DNS:localhost", "-addext", "basicConstraints=CA:FALSE"])
        .args(["-keyout", &peer.file("key.pem"), "-out", &peer.file("cert.pem")])
        .output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
}

#[test]
fn an_unsupported_algorithm_is_named_with_those_that_work() {
    if let Err(error) = Command::new("openssl").arg("version").output() {
        return rumormill_testkit::skip(format!("openssl cannot be run: {error}"));
    }
    let assert_names = |output: ProcessOutput, algorithm| {
        let is_named =
            [algorithm, "P-384", "Ed25519", "RSA"].iter().all(|name| output.stderr.contains(name));
        assert!(is_named && output.code != Some(0), "{output:?}");
    };
    let authority = Authority::new();
    let [usual, unusual] = ["localhost"; 2].map(|name| authority.admit(name));
    let folder = Folder::new();
    sign_with_openssl(&unusual, "P-521", "-sha256");
    assert_names(
        run(&["config", "check", &folder.write("broker.toml", &config(&unusual))]),
        "P-521",
    );

    sign_with_openssl(&unusual, "P-256", "-sha512");
    fs::copy(unusual.file("cert.pem"), usual.file("ca.pem")).expect("a copy");
    for (server, client) in [(&unusual, &usual), (&usual, &unusual)] {
        let (broker, tls) =
            folder.broker(&["--config", &folder.write("broker.toml", &config(server))]);
        for addr in [tls, broker.address()] {
            assert_names(publish(client, &addr), "ECDSA-SHA512");
        }
        stop(broker);
    }
}

const FILES: [&str; 3] = ["ca.pem", "cert.pem", "key.pem"];
const DAY: u64 = 86_400;
