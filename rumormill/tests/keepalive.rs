//! Nodes probe idle TCP connections before a firewall forgets them, and the option for that has two spellings.
#![cfg(feature = "default")]

use std::fs;

use rumormill::{
    Addr, Admission, Node,
    config::{Loaded, Sources},
};

#[tokio::test]
async fn keepalive_is_20_seconds_unless_it_is_set() {
    let builder = Node::builder("c", Admission::Open).listen("tcp://127.0.0.1:0");
    let node = builder.set("transports.ws.keepalive", "30s").start().await.expect("a node");
    for (scheme, expected) in
        [("tcp", Some("20s")), ("tls", Some("20s")), ("ws", Some("30s")), ("udp", None)]
    {
        let context = node.operator().registry().context(scheme).expect("a transport");
        assert_eq!(context.options.get("keepalive"), expected, "{scheme}");
    }
}

#[tokio::test]
async fn each_transport_lists_keepalive_and_accepts_keep_alive() {
    for scheme in ["quic", "tcp", "tls", "ws", "wss"] {
        for name in ["keepalive", "keep_alive"] {
            let builder = |value: &str| {
                let listen = format!("{scheme}://127.0.0.1:0?{name}={value}");
                Node::builder("c", Admission::Open).listen(listen)
            };
            // Only a transport that reads the value can refuse it.
            let error = builder("1ms").start().await.expect_err("it is too short").to_string();
            assert!(error.contains(&format!("option '{name}' is '1ms'")), "{error}");

            let builder = builder("7s").set(&format!("transports.{scheme}.{name}"), "5s");
            let node = builder.start().await.expect("a node");
            let registry = node.operator().registry();
            let options = registry.context(scheme).expect("a transport").options;
            assert_eq!(options.iter().collect::<Vec<_>>(), [(name, "5s")], "{scheme}");
            let factory = registry.factories().find(|factory| factory.scheme == scheme);
            let listed = factory.expect("a transport").options.iter().any(|spec| spec.name == name);
            assert_eq!(listed, name == "keepalive", "{scheme}");
        }
    }
}

#[test]
fn one_spelling_overrides_the_other_but_not_in_the_same_place() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("node.toml");
    let load = |options: &str, environment| {
        let text = format!("node.cluster = 'c'\nadmission = 'open'\n[transports.tcp]\n{options}");
        fs::write(&file, text).expect("a file");
        let sources = Sources { file: Some(file.clone()), environment, ..Sources::default() };
        Loaded::load(&sources, &Default::default(), &rumormill::registry().expect("transports"))
    };
    let variable = ("RUMORMILL__TRANSPORTS__TCP__KEEP_ALIVE".into(), "7s".into());
    let loaded = load("keepalive = '5s'", vec![variable]).expect("it is valid");
    assert_eq!(loaded.to_settings().transports["tcp"].get("keepalive"), Some("7s"));

    for (options, expected) in [
        ("keepalive = '5s'\nkeep_alive = '7s'", ":5: transports.tcp.keep_alive is set twice"),
        ("backlog = 1\nkeep_alive = '1ms'", ":5: transports.tcp.keep_alive: option 'keep_alive'"),
    ] {
        let error = load(options, Vec::new()).expect_err("it is wrong").to_string();
        assert!(error.contains(expected), "{error}");
    }
    let twice = "tcp://127.0.0.1:1?keepalive=5s&keep_alive=7s".parse::<Addr>();
    assert!(twice.expect_err("it is ambiguous").to_string().contains("twice"));
}

#[test]
fn a_change_of_value_and_spelling_is_one_difference() {
    let settings = |name: &str, value: &str| {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("node.toml");
        let text =
            format!("node.cluster = 'c'\nadmission = 'open'\ntransports.quic.{name} = '{value}'");
        fs::write(&file, text).expect("a file");
        let sources = Sources { file: Some(file), ..Sources::default() };
        Loaded::load(&sources, &Default::default(), &rumormill::registry().expect("transports"))
            .expect("it is valid")
            .to_settings()
    };
    let old = settings("keep_alive", "5s");
    assert!(old.change_to(&settings("keepalive", "5s")).is_empty());
    let refused = old.change_to(&settings("keepalive", "6s")).into_live().expect_err("a restart");
    assert_eq!(refused.keys, ["transports.quic.keepalive".into()]);
}
