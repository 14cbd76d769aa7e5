//! A build has the transports of its cargo features. For others, the error names the feature.

use rumormill::RegistryError;

#[test]
fn the_transports_are_those_of_the_features() {
    let registry = rumormill::registry().unwrap();
    let expected = TRANSPORTS.iter().filter(|(_, is_on)| *is_on).map(|(scheme, _)| *scheme);
    assert!(registry.schemes().eq(expected), "{registry:?}");
}

#[test]
fn the_sources_are_those_of_the_features() {
    let sources = [
        ("exec", cfg!(feature = "discover-exec")),
        ("file", cfg!(feature = "discover-file")),
        ("kubernetes", cfg!(feature = "discover-kubernetes")),
        ("mdns", cfg!(feature = "discover-mdns")),
        ("srv", cfg!(feature = "discover-srv")),
    ];
    let linked = rumormill::discovery::Factory::linked();
    for (scheme, is_on) in sources {
        assert_eq!(linked.iter().any(|factory| factory.scheme == scheme), is_on, "{scheme}");
    }
}

#[test]
fn error_for_a_disabled_transport_names_its_feature() {
    let registry = rumormill::registry().unwrap();
    for (scheme, _) in TRANSPORTS.iter().filter(|(scheme, is_on)| !is_on && *scheme != OTHER_SYSTEM)
    {
        let error = registry.transport(scheme).unwrap_err();
        let RegistryError::Unknown { feature, .. } = &error else { panic!("{error}") };
        assert_eq!(*feature, Some(*scheme), "{error}");
    }
}

#[test]
fn error_for_a_transport_of_another_system_names_one_of_this() {
    let error = rumormill::registry().unwrap().transport(OTHER_SYSTEM).unwrap_err();
    assert!(matches!(error, RegistryError::OtherSystem { .. }), "{error}");
    let expected =
        if cfg!(unix) { "it needs Windows; use 'unix'" } else { "it needs Unix; use 'pipe'" };
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn every_feature_is_a_transport_of_this_table() {
    let manifest = include_str!("../Cargo.toml");
    let (_, features) = manifest.split_once("[features]\n").unwrap();
    let (features, _) = features.split_once("\n[").unwrap();
    let names = features.lines().filter_map(|line| Some(line.split_once(" = ")?.0));
    let names = names.filter(|name| !LAYERS.contains(name) && !name.starts_with("discover-"));
    assert!(names.eq(TRANSPORTS.iter().map(|(name, _)| *name)));
}

/// Every transport of this crate, sorted, and whether its feature is on.
const TRANSPORTS: &[(&str, bool)] = &[
    ("dtls", cfg!(feature = "dtls")),
    ("mem", cfg!(feature = "mem")),
    ("pipe", cfg!(all(feature = "pipe", windows))),
    ("quic", cfg!(feature = "quic")),
    ("stdio", cfg!(feature = "stdio")),
    ("tcp", cfg!(feature = "tcp")),
    ("tls", cfg!(feature = "tls")),
    ("udp", cfg!(feature = "udp")),
    ("unix", cfg!(all(feature = "unix", unix))),
    ("ws", cfg!(feature = "ws")),
    ("wss", cfg!(feature = "wss")),
    ("wt", cfg!(feature = "wt")),
];

/// The transport that this system lacks.
const OTHER_SYSTEM: &str = if cfg!(unix) { "pipe" } else { "unix" };

/// Every other feature of this crate.
const LAYERS: &[&str] = &[
    "default",
    "admin",
    "aws-lc-rs",
    "broker",
    "cli",
    "compression",
    "demo",
    "endpoint",
    "gossip",
    "identity",
    "keys",
    "nats",
    "nats-tls",
    "node",
    "pool",
    "postgres",
    "ring",
    "serde",
    "sqlite",
    "stream",
    "testing",
    "tower",
    "typed",
];
