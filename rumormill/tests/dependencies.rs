//! Each feature compiles only the crates that it needs, by the output of `cargo tree`.

use std::{collections::BTreeSet, process::Command};

#[test]
fn transports_alone_bring_no_cryptography() {
    for features in ["tcp", "pool,tcp,unix", "cli,tcp", "cli,mem,tcp,udp,unix"] {
        let found: Vec<_> = packages(features).into_iter().filter(encrypts).collect();
        assert!(found.is_empty(), "{features}: {found:?}");
    }
}

#[test]
fn nodes_and_brokers_bring_no_tls_no_quic_and_no_certificate() {
    for features in ["keys", "node,tcp,udp", "broker,tcp", "admin,broker,cli,mem,node,tcp,udp,unix"]
    {
        let found = packages(features).into_iter().filter(|it| has_word(it, WORDS_OF_TLS));
        assert_eq!(found.collect::<Vec<_>>(), [], "{features}");
    }
}

#[test]
fn identity_alone_brings_tls_as_in_the_first_release() {
    assert!(packages("identity").iter().any(|package| package.name == "rustls"));
}

#[test]
fn crates_are_compiled_in_one_version() {
    for features in ["node,tcp,udp", "broker,tcp", "tcp"] {
        let packages: Vec<_> = packages(features).into_iter().collect();
        let twice = packages.windows(2).filter(|pair| pair[0].name == pair[1].name);
        let twice: Vec<_> = twice.filter(|pair| !TWO_VERSIONS.contains(&&*pair[0].name)).collect();
        assert!(twice.is_empty(), "{features}: {twice:?}");
    }
}

#[test]
fn tls_and_quic_share_one_rustls_and_one_provider() {
    for features in ["ring,tls", "quic,ring", "cli,mem,quic,ring,tcp,tls,udp,unix"] {
        let packages = packages(features);
        let count = |name: &str| packages.iter().filter(|package| package.name == name).count();
        assert_eq!((count("rustls"), count("ring")), (1, 1), "{features}: {packages:?}");
        let others = packages.iter().filter(|p| p.name.starts_with("aws-lc")).count();
        assert_eq!(others, 0, "{features}: {packages:?}");
    }
}

/// With both, a program's own `ClientConfig::builder()` panics.
#[test]
fn each_provider_is_the_only_one_of_rustls_and_quinn() {
    // That source is the only user of TLS without the feature `identity`.
    for features in [WITH_TLS, "discover-kubernetes"] {
        for provider in PROVIDERS {
            assert_eq!(providers(&format!("{features},{provider}")), [provider], "{features}");
        }
    }
    assert_eq!(providers(WITH_TLS), [""; 0]);
    assert_eq!(providers("default"), ["ring"]);
}

#[test]
fn a_provider_alone_brings_nothing() {
    assert_eq!(packages("aws-lc-rs,node,ring,tcp"), packages("node,tcp"));
}

#[test]
fn the_tests_of_the_workspace_do_not_compile_aws_lc() {
    assert!(!tree(&["--workspace", "--edges", "all"]).contains("aws-lc"));
}

#[test]
fn quic_and_tls_do_not_bring_each_other() {
    let has = |features, name: &str| packages(features).iter().any(|package| package.name == name);
    assert!(has("quic", "quinn") && !has("quic", "tokio-rustls"));
    assert!(has("tls", "tokio-rustls") && !has("tls", "quinn"));
}

#[test]
fn only_endpoint_brings_blake3() {
    let has = |features, name: &str| packages(features).iter().any(|package| package.name == name);
    assert!(has("endpoint", "blake3") && !has("endpoint", "quinn"));
    assert!(!has("cli,mem,quic,tcp,tls,udp,unix", "blake3"));
}

#[test]
fn only_admin_brings_hyper() {
    let has = |features, name: &str| packages(features).iter().any(|package| package.name == name);
    assert!(has("admin", "hyper") && !has("admin", "h2") && !has("cli,node,tcp", "hyper"));
}

#[test]
fn the_default_features_bring_no_code_for_tests() {
    let tree = tree(&["--edges", "normal,build,features"]);
    assert!(tree.contains("rumormill-transport-faulty"), "{tree}");
    for name in ["rumormill-transport-conformance", "test-util"] {
        assert!(!tree.contains(name), "{name}: {tree}");
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Package {
    name: String,
    version: String,
}

/// Returns the crates that are compiled for a program that depends on this crate with these
/// features.
fn packages(features: &str) -> BTreeSet<Package> {
    let tree = tree(&["--no-default-features", "--features", features, "--edges", "normal,build"]);
    let package = |line: &str| {
        let mut words = line.split(' ').map(String::from);
        Some(Package { name: words.next()?, version: words.next()? })
    };
    let packages: BTreeSet<_> = tree.lines().filter_map(package).collect();
    assert!(packages.iter().any(|package| package.name == "tokio"), "{tree}");
    packages
}

/// Returns the providers that a build with these features turns on in the crates for TLS and QUIC.
fn providers(features: &str) -> Vec<&'static str> {
    let options = ["--no-default-features", "--features", features, "--edges", "normal"];
    let tree = tree(&[&options[..], &["--format", "{lib} {f}"]].concat());
    let mut found = BTreeSet::new();
    for (name, features) in tree.lines().filter_map(|line| line.split_once(' ')) {
        if ["quinn", "quinn_proto", "rustls", "tokio_rustls", "webpki"].contains(&name) {
            found.extend(PROVIDERS.into_iter().filter(|provider| features.contains(provider)));
        }
    }
    found.into_iter().collect()
}

/// Returns what `cargo tree` prints for this crate with these options.
fn tree(options: &[&str]) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    cargo.args(["tree", "--locked", "--color", "never", "--package", "rumormill"]);
    let output = cargo.args(["--prefix", "none"]).args(options).output();
    let output = output.expect("cargo runs, since it runs this test");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("names are UTF-8")
}

fn encrypts(package: &Package) -> bool {
    has_word(package, WORDS_OF_TLS) || has_word(package, WORDS_OF_KEYS)
}

fn has_word(package: &Package, words: &[&str]) -> bool {
    // This crate only sends and receives datagrams, several in a system call.
    let is_exempt = package.name == "quinn-udp";
    !is_exempt && package.name.split(['-', '_']).any(|word| words.contains(&word))
}

const PROVIDERS: [&str; 2] = ["aws-lc-rs", "ring"];
/// The features that need a provider.
const WITH_TLS: &str = "discover-kubernetes,dtls,identity,nats-tls,quic,tls,wss,wt";
/// Words in the names of crates for TLS, QUIC and certificates.
const WORDS_OF_TLS: &[&str] = &[
    "aws", "openssl", "pki", "quic", "quinn", "rcgen", "rustls", "tls", "webpki", "x509", "yasna",
];
/// Words in the names of crates that sign, or read and write keys.
const WORDS_OF_KEYS: &[&str] =
    &["blake3", "dalek", "der", "ed25519", "endpoint", "identity", "pem", "pkcs8", "ring", "spki"];
/// Crates that others need in two versions: curve25519-dalek-derive has an older syn than tokio and
/// thiserror, and ring an older getrandom than rand.
const TWO_VERSIONS: &[&str] = &["getrandom", "syn"];
