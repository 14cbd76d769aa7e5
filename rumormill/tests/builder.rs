//! The builder of nodes, as a first program uses it.
#![cfg(all(feature = "node", feature = "tcp", feature = "udp"))]

use std::{fs, time::Duration};

use rumormill::{
    Admission, Node, NodeBuilder, Preset, Registry, StartError, endpoint::Class,
    identity::SecretKey,
};
use tokio::time::timeout;

#[tokio::test]
async fn two_nodes_meet_and_exchange_a_request() {
    let first = local().name(" first ").listen("tcp://127.0.0.1:0").listen("udp://127.0.0.1:0");
    let (first, mut inbox) = first.start_with_inbox().await.unwrap();
    assert_eq!((first.addresses().len(), &*first.name()), (2, " first "));
    // A builder can move to another task.
    let second = tokio::spawn(local().join(&first.addresses()[0]).start()).await.unwrap().unwrap();
    timeout(TIMEOUT, second.ready()).await.unwrap();
    let serve = async {
        let request = inbox.recv().await.unwrap();
        assert!(request.is_request());
        first.reply(&request, "pong").unwrap();
    };
    let (reply, ()) = tokio::join!(second.request(first.id(), "ping", TIMEOUT), serve);
    assert_eq!(reply.unwrap(), "pong");
}

#[tokio::test]
async fn all_problems_are_reported_at_the_start() {
    let builder = Node::builder("", Admission::Open)
        .listen("127.0.0.1:0")
        .join("tpc://127.0.0.1:1")
        .set("gossip.probe_intervall", "1s")
        .set("endpoint.max_conns", "many");
    let Err(StartError::Config(error)) = builder.start().await else { panic!("it has started") };
    let keys: Vec<_> = error.problems.iter().map(|problem| &*problem.key).collect();
    let expected =
        ["node.cluster", "listen", "join", "gossip.probe_intervall", "endpoint.max_conns"];
    assert_eq!(keys, expected, "{error}");
    assert!(error.to_string().contains("did you mean gossip.probe_interval?"), "{error}");
}

#[tokio::test]
async fn messages_to_a_node_without_an_inbox_are_counted_and_block_no_sender() {
    const COUNT: u64 = 1_000;
    let small = || local().set("endpoint.inbox.messages", 4).set("endpoint.outbox.messages", 4);
    let deaf = small().listen("tcp://127.0.0.1:0").start().await.unwrap();
    let node = small().join_all(deaf.addresses()).start().await.unwrap();
    timeout(TIMEOUT, node.ready()).await.unwrap();
    let sender = node.endpoint().sender(deaf.id()).unwrap();
    for _ in 0..COUNT {
        timeout(TIMEOUT, sender.send("unread")).await.expect("the sender is blocked").unwrap();
    }
    let all_are_counted = async {
        while deaf.operator().metrics().endpoint.class(Class::Bulk).overflowed != COUNT {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, all_are_counted).await.unwrap();
}

#[test]
fn steps_override_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    let text = "\u{feff}admission = 'open'\r\nlisten = ['udp://127.0.0.1:1']\r\njoin = ['tcp://127.0.0.1:2']\r\n\
                [node]\r\ncluster = 'of file'\r\nname = 'of file'\r\n[gossip]\r\nrelay = false\r\n";
    fs::write(&file, text).unwrap();
    let builder = local().listen("tcp://127.0.0.1:3").set("node.name", "a").name("b").file(&file);
    let settings = builder.load().unwrap().to_settings();
    assert_eq!(
        (&*settings.node.cluster, &*settings.node.name, settings.relay),
        ("test", "b", false)
    );
    assert_eq!(settings.listen, ["tcp://127.0.0.1:3".parse().unwrap()]);
    assert_eq!(settings.join, ["tcp://127.0.0.1:2".parse().unwrap()]);
    assert!(settings.transports.is_empty(), "{settings:?}");
    let loaded = NodeBuilder::from_file(&file).load().unwrap();
    assert_eq!(&*loaded.to_settings().node.cluster, "of file");
}

#[test]
fn open_admission_does_not_override_the_list_of_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let (file, key) = (folder.path().join("node.toml"), SecretKey::generate());
    fs::write(&file, format!("admission.nodes = ['{}']", key.node())).unwrap();
    let error = local().identity(key).file(file).load().unwrap_err().to_string();
    assert!(error.contains("admission.nodes is set, too"), "{error}");
}

#[tokio::test]
async fn a_key_comes_from_memory_or_from_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let (file, key) = (folder.path().join("node.key"), SecretKey::generate());
    key.save(&file).unwrap();
    let builder = || Node::builder("test", Admission::nodes([key.node()]));
    assert_eq!(builder().identity(key.clone()).start().await.unwrap().id(), key.node());
    assert_eq!(builder().identity_file(file).start().await.unwrap().id(), key.node());
    let empty = Node::builder("test", Admission::nodes([])).identity(key).start().await;
    assert!(empty.unwrap_err().to_string().contains("no node may join"));
}

#[tokio::test]
async fn only_the_transports_of_the_registry_are_used() {
    let builder = local().registry(Registry::of([]).unwrap()).listen("tcp://127.0.0.1:0");
    let error = builder.start().await.unwrap_err().to_string();
    assert!(error.contains("no transport 'tcp'"), "{error}");
}

#[tokio::test]
async fn typed_settings_are_checked_applied_and_reloaded() {
    let invalid = local().settings(|settings| settings.endpoint.max_conns = 0);
    assert!(invalid.load().unwrap_err().to_string().contains("endpoint.max_conns"));
    let builder = local().settings(|settings| {
        settings.relay = false;
        settings.transports.clear();
    });
    let node = builder.start().await.unwrap();
    assert!(!node.operator().settings().relay);
    let changed = node.operator().reload(&local().load().unwrap()).await.unwrap();
    assert_eq!(changed.iter().map(|it| &*it.key).collect::<Vec<_>>(), ["gossip.relay"]);
    assert!(node.operator().settings().relay);
}

fn local() -> NodeBuilder {
    Node::builder("test", Admission::Open).preset(Preset::Local)
}

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn the_limits_of_members_and_peers_follow_each_other_or_conflict() {
    let load = async |keys: &[(&str, usize)]| {
        let builder = Node::builder("limits", Admission::Open);
        let builder = keys.iter().fold(builder, |builder, (key, value)| builder.set(key, value));
        let loaded = builder.load().unwrap();
        let warnings = loaded.warnings().iter().map(ToString::to_string);
        let conflicts = warnings.filter(|text| text.contains("endpoint.max_peers")).count();
        (builder.start().await.unwrap().endpoint().max_peers(), conflicts)
    };
    let (members, peers) = (("gossip.members_max", 20_000), ("endpoint.max_peers", 100));
    assert_eq!(load(&[]).await, (rumormill::gossip::Config::lan().members_max, 0));
    assert_eq!(load(&[members]).await, (20_000, 0));
    assert_eq!(load(&[peers]).await, (100, 0));
    assert_eq!(load(&[members, peers]).await, (100, 1));
}

#[tokio::test]
async fn a_limit_that_is_set_to_its_default_counts_as_set() {
    let max_peers = 16_384;
    let builder = local().set("endpoint.max_peers", max_peers).set("gossip.members_max", 20_000);
    let warnings =
        builder.load().unwrap().warnings().iter().map(ToString::to_string).collect::<String>();
    assert!(warnings.contains("endpoint.max_peers"), "{warnings}");
    assert_eq!(builder.start().await.unwrap().endpoint().max_peers(), max_peers);

    let larger = || local().settings(|settings| settings.endpoint.max_message = 64 << 20);
    larger().load().unwrap();
    let error = larger().set("endpoint.outbox.bytes", "32MiB").load().unwrap_err().to_string();
    assert!(error.contains("endpoint.outbox.bytes"), "{error}");
}

#[tokio::test]
async fn a_state_directory_from_the_typed_settings_keeps_the_key() {
    let folder = tempfile::tempdir().unwrap();
    let replaced = folder.path().join("replaced");
    for (name, builder) in [("set", local()), ("moved", local().state_dir(&replaced))] {
        let dir = folder.path().join(name);
        let edited = dir.clone();
        let builder =
            builder.settings(move |settings| settings.node.state_dir = Some(edited.clone()));
        let node = builder.start().await.unwrap();
        node.leave().await;
        assert_eq!(local().state_dir(dir).start().await.unwrap().id(), node.id(), "{name}");
    }
    let without = local().state_dir(&replaced).settings(|settings| settings.node.state_dir = None);
    assert_eq!(without.load().unwrap().to_settings().node.identity, None);
}

#[test]
fn only_a_list_of_revocations_with_files_needs_tickets() {
    local().set("admission.revocations", "[]").load().unwrap();
    let error = local().set("admission.revocations", "revoked").load().unwrap_err().to_string();
    assert!(error.contains("but tickets count only with admission.issuers"), "{error}");
}

#[test]
fn a_preset_from_the_typed_settings_changes_the_defaults_that_are_not_set() {
    let builder = local().set("gossip.gossip_fanout", 7).settings(|settings| {
        if settings.node.preset == Preset::Local {
            settings.node.preset = Preset::Wan;
            settings.gossip.probe_interval = Duration::from_secs(7);
        }
    });
    let mut expected =
        rumormill::gossip::Config { gossip_fanout: 7, ..rumormill::gossip::Config::wan() };
    expected.probe_interval = Duration::from_secs(7);
    assert_eq!(builder.load().unwrap().to_settings().gossip, expected);
}
