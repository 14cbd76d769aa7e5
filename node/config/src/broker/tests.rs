//! Tests of a broker's configuration: files, other sources, and error texts.

use std::fs;

use rumormill_broker::{Access, OverflowPolicy, Principal, Routing, TopicConfig, TopicName};
use rumormill_transport_api::Transport;

use rumormill_transport_api::Context;

use super::*;
use crate::{
    Error, Setting, Sources, key,
    tests::{load_sources, write_certificates},
    topic,
};

/// A file as users have it, which has to load as it is.
const GIVEN: &str = include_str!("tests/given.toml");
/// Each key with a value that is not its default.
const VALUES: &str = include_str!("tests/values.txt");
/// Files with a mistake each, and the expected errors.
const WRONG: &str = include_str!("tests/wrong.txt");
/// Files with settings that do not work, and the expected warnings.
const WARNED: &str = include_str!("tests/warnings.txt");

fn registry() -> Registry {
    Registry::linked().expect("transports")
}

fn load(text: &str) -> Result<Loaded, Error> {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("broker.toml");
    fs::write(&file, text).expect("a file");
    Sources { file: Some(file), ..Sources::default() }.load_broker(&registry())
}

fn loaded(text: &str) -> Loaded {
    load(text).unwrap_or_else(|error| panic!("{error}\nof {text}"))
}

fn name(text: &str) -> TopicName {
    text.parse().expect("a name")
}

/// Whether the build has all transports that these files name.
fn has_all_transports() -> bool {
    ["mem", "quic", "stdio", "tcp", "tls", "udp", "unix", "ws", "wss", "wt"]
        .iter()
        .all(|scheme| registry().contains(scheme))
}

#[test]
fn specified_example_file_loads_as_documented() {
    if !has_all_transports() {
        return;
    }
    let Loaded { config, .. } = loaded(GIVEN);
    let addrs = config.addresses().expect("addresses");
    let addrs: Vec<_> = addrs.iter().map(Addr::to_string).collect();
    assert_eq!(addrs, ["tcp://127.0.0.1:8080", "unix:///tmp/message_broker.sock"]);
    let limits = config.broker.limits;
    assert_eq!((limits.max_conns, limits.idle), (1_000, Duration::from_secs(30)));
    assert_eq!((limits.channel_capacity, limits.batch_size), (10_000, 100));
    assert_eq!(limits.flush_interval, Duration::from_millis(10));
    assert_eq!(config.worker_threads, Some(4));
    let events = TopicConfig {
        routing: Routing::Fanout,
        max_messages: 10_000,
        max_message_size: 65_536,
        ..TopicConfig::default()
    };
    let tasks = TopicConfig { max_messages: 1_000, ..TopicConfig::queue() };
    let topics = [(name("events"), events), (name("tasks"), tasks)];
    assert_eq!(config.broker.topics, topics.into());
}

#[test]
fn buffer_and_window_default_to_the_largest_message() {
    let text = |more: &str| format!("[[topics]]\nname = 'a'\nmax_message_size = '32MiB'\n{more}");
    let Loaded { config, .. } = loaded(&text(""));
    assert_eq!(config.broker.topics[&name("a")].max_bytes, 32 << 20);
    assert_eq!(config.broker.limits.publish_window, 32 << 20);
    let Loaded { config, .. } = loaded(&text("buffer_bytes = '1GiB'"));
    assert_eq!(config.broker.topics[&name("a")].max_bytes, 1 << 30);
    assert_eq!(config.addresses().unwrap(), [DEFAULT_ADDRESS.parse().unwrap()]);
}

#[test]
fn an_address_without_a_port_gets_the_default_one() {
    for (given, wanted) in [
        ("127.0.0.1", DEFAULT_ADDRESS),
        ("::1", "tcp://[::1]:4322"),
        ("[::1]", "tcp://[::1]:4322"),
        ("0.0.0.0:80", "tcp://0.0.0.0:80"),
    ] {
        let Loaded { config, .. } =
            loaded(&format!("topics = ['a']\n[server]\nbind_address = '{given}'"));
        assert_eq!(config.addresses().unwrap(), [wanted.parse().unwrap()]);
    }
}

#[test]
fn a_queue_drops_messages_only_if_its_policy_says_so() {
    for (keys, expected) in [
        ("", OverflowPolicy::DropOldest),
        ("routing = 'queue'", OverflowPolicy::Block),
        ("routing = 'queue'\npolicy = 'drop-oldest'", OverflowPolicy::DropOldest),
    ] {
        let Loaded { config, .. } = loaded(&format!("[[topics]]\nname = 'a'\n{keys}"));
        assert_eq!(config.broker.topics[&name("a")].effective_policy(), expected, "{keys}");
    }
}

#[test]
fn topics_merge_from_file_environment_and_flags() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("broker.toml");
    fs::write(&file, "[[topics]]\nname = 'a'\n[[topics]]\nname = 'b'\n").unwrap();
    let variable = |name: &str, text: &str| (name.into(), text.into());
    let sources = Sources {
        file: Some(file),
        environment: vec![
            variable("RUMORMILL__TOPICS__1__POLICY", "Block"),
            variable("RUMORMILL__TOPICS__2__NAME", "c"),
            variable("RUMORMILL__TOPICS__2__PUBLISH", "uid:7,gid:8"),
        ],
        flags: ["topics=d:queue,e", "topics[0].buffer_size=7", "server.socket_path=/tmp/a.sock"]
            .map(String::from)
            .into(),
    };
    let loaded = sources.load_broker(&registry()).unwrap_or_else(|error| panic!("{error}"));
    let topics = &loaded.config.broker.topics;
    assert!(topics.keys().map(TopicName::as_str).eq(["a", "b", "c", "d", "e"]));
    assert_eq!(topics[&name("a")].max_messages, 7);
    assert_eq!(topics[&name("b")].policy, OverflowPolicy::Block);
    let only = vec![Principal::Uid(7), Principal::Gid(8)];
    assert_eq!(topics[&name("c")].publish, Access::Only(only));
    assert_eq!(topics[&name("d")].routing, Routing::Queue);
    let origin = |key: &str| {
        let settings = loaded.settings();
        settings.into_iter().find(|it| &*it.key == key).map(|it| it.origin.to_string())
    };
    assert_eq!(origin("topics[1].policy").as_deref(), Some("RUMORMILL__TOPICS__1__POLICY"));
    assert_eq!(origin("topics[3].routing").as_deref(), Some("--set"));
    assert_eq!(origin("topics[4].routing").as_deref(), Some("default"));
}

#[test]
fn flags_set_keys_of_topics_that_other_flags_name() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("broker.toml");
    fs::write(&file, "[[topics]]\nname = 'a'\n").unwrap();
    // The list comes last, as the program passes `--topic`.
    let topics = |file: Option<&PathBuf>, flags: &[&str]| {
        let flags = flags.iter().copied().chain(["topics=x,y"]).map(Into::into).collect();
        let sources = Sources { file: file.cloned(), flags, ..Sources::default() };
        let loaded = sources.load_broker(&registry()).unwrap_or_else(|error| panic!("{error}"));
        let topics = loaded.config.broker.topics.into_iter();
        topics.map(|(name, topic)| format!("{name} {}", topic.max_messages)).collect::<Vec<_>>()
    };
    let size = "topics[0].buffer_size=7";
    assert_eq!(topics(None, &[size]), ["x 7", "y 65536"]);
    assert_eq!(topics(None, &["topics.y.buffer_size=7"]), ["x 65536", "y 7"]);
    assert_eq!(topics(None, &["topics[2].name=z"]), ["x 65536", "y 65536", "z 65536"]);
    let file = Some(&file);
    assert_eq!(topics(file, &[size]), ["a 7", "x 65536", "y 65536"]);
    assert_eq!(topics(file, &["topics[2].buffer_size=7"]), ["a 65536", "x 65536", "y 7"]);
    assert_eq!(topics(file, &["topics.a.buffer_size=7"]), ["a 7", "x 65536", "y 65536"]);
    let flags = vec!["topics=x,y".into(), "topics.z.policy=block".into()];
    let unknown = Sources { flags, ..Sources::default() }.load_broker(&registry());
    let expected = "--set: topics.z.policy names no topic; there are x, y";
    assert_eq!(unknown.expect_err("there is no z").to_string(), expected);
    // A topic that flags name themselves comes before the list.
    assert_eq!(topics(None, &[size, "topics[0].name=b"]), ["b 7", "x 65536", "y 65536"]);
}

#[test]
fn listeners_carry_the_longest_message_of_a_topic() {
    if !has_all_transports() {
        return;
    }
    let caps = |more: &str| {
        let text = "server.listen = ['tcp://127.0.0.1:0']\n[[topics]]\nname = 'a'\n";
        let (registry, config) = (registry(), loaded(&format!("{text}{more}")).config);
        config.configure(&registry).expect("nothing is built yet");
        let max = |scheme| registry.transport(scheme).expect("valid options").caps().max_message;
        (max("tcp"), max("unix"), config.broker.limits.max_frame())
    };
    let (tcp, unix, frame) = caps("max_message_size = '10MiB'");
    assert!(10 << 20 < tcp && tcp == frame && unix == 10 << 20, "{tcp} {unix} {frame}");
    assert_eq!(caps("").0, 10 << 20);
    let set = "max_message_size = '10MiB'\n[transports.tcp]\nmax_message = '11MiB'";
    assert_eq!(caps(set).0, 11 << 20);
}

#[test]
fn options_of_a_transport_keep_the_credentials_that_a_program_has_set() {
    if !has_all_transports() {
        return;
    }
    let registry = registry();
    let credentials = Some(SecretKey::generate().credentials().into());
    registry.configure("tcp", Context { credentials, ..Context::default() }).unwrap();
    let text = "server.listen = ['tcp://127.0.0.1:0']\n[[topics]]\nname = 'a'\n";
    let config = loaded(&format!("{text}[transports.tcp]\nmax_message = '11MiB'")).config;
    config.configure(&registry).unwrap();
    assert!(registry.context("tcp").unwrap().credentials.is_some());
}

#[test]
fn every_key_can_be_set_by_file_environment_and_flag() {
    if !has_all_transports() {
        return;
    }
    let rows: Vec<_> = VALUES.lines().filter_map(|line| line.split_once(" = ")).collect();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    SecretKey::generate().save(path("key")).unwrap();
    SecretKey::generate().save(path("token")).unwrap();
    fs::write(path("token"), "0123456789abcdef").unwrap();
    write_certificates(folder.path());
    let of_topics = topic::KEYS.iter().map(|key| format!("topics[1].{}", key.path));
    for key in key::all::<Draft>().map(|key| key.path.to_owned()).chain(of_topics) {
        let row = rows.iter().find(|(path, _)| *path == key);
        let (_, row) = row.unwrap_or_else(|| panic!("tests/values.txt lacks {key}"));
        let (value, with) = row.split_once(" | ").unwrap_or((row, ""));
        let [value, with] = [value, with].map(|it| it.replace("FOLDER", &path("")));
        let plain = value.trim_matches('"').to_owned();
        let variable = key.replace(['[', '.'], "__").replace(']', "").to_uppercase();
        let (environment, flag) = (format!("RUMORMILL__{variable}"), format!("{key}={plain}"));
        let with = with.replace("; ", "\n");
        for source in ["file", "environment", "flag"] {
            let set = match (source, key.strip_prefix("topics[1].")) {
                ("file", Some(name)) => format!("{name} = {value}\n"),
                _ => String::new(),
            };
            let top = match (source, set.is_empty()) {
                ("file", true) => format!("{key} = {value}\n"),
                _ => String::new(),
            };
            // The other sources rename the topic.
            let named =
                if key == "topics[1].name" && source == "file" { "" } else { "name = 'b'\n" };
            let (above, below) = with.split_once("TOPIC ").unwrap_or((&with, ""));
            let text =
                format!("{top}{above}\n[[topics]]\nname = 'a'\n[[topics]]\n{named}{set}{below}\n");
            fs::write(path("broker.toml"), &text).unwrap();
            let sources = Sources {
                file: Some(path("broker.toml").into()),
                environment: match source {
                    "environment" => vec![(environment.clone().into(), plain.clone().into())],
                    _ => Vec::new(),
                },
                flags: if source == "flag" { vec![flag.clone()] } else { Vec::new() },
            };
            let loaded = sources.load_broker(&registry());
            let loaded = loaded.unwrap_or_else(|it| panic!("{key} by {source}: {it}\n{text}"));
            let settings = loaded.settings();
            let setting = settings.iter().find(|it| *it.key == *key).expect("it is set");
            assert_eq!(setting.value.to_string(), value, "{key} by {source}");
            assert_ne!(setting.origin.to_string(), "default", "{key} by {source}");
        }
    }
}

#[test]
fn errors_have_the_line_and_the_key() {
    if !has_all_transports() {
        return;
    }
    let cases = WRONG.split("\n---\n").map(|case| {
        check(case, |text| load(text).expect_err(case).to_string());
    });
    assert!(30 < cases.count());
}

#[test]
fn what_cannot_work_is_a_warning_if_the_rest_works() {
    if !has_all_transports() {
        return;
    }
    for case in WARNED.split("\n---\n") {
        check(case, |text| {
            let lines: Vec<_> = loaded(text).warnings().iter().map(ToString::to_string).collect();
            lines.join("\n")
        });
    }
}

/// Checks that a file yields the expected lines, which begin with an exclamation mark.
fn check(case: &str, problems: impl FnOnce(&str) -> String) {
    let text: Vec<_> = case.lines().filter(|line| !line.starts_with("! ")).collect();
    let expected: Vec<_> = case.lines().filter_map(|line| line.strip_prefix("! ")).collect();
    let problems = problems(&text.join("\n"));
    let found: Vec<_> = problems.lines().map(without_folder).collect();
    assert_eq!(found, expected, "{case}");
}

/// Removes the path of the file from a line, since its folder is a temporary one.
fn without_folder(line: &str) -> String {
    let words = line.split(' ');
    let words = words.map(|word| word.split_once("broker.toml:").map_or(word, |(_, rest)| rest));
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn printed_settings_load_again() {
    if !has_all_transports() {
        return;
    }
    let first = loaded(GIVEN);
    let (mut printed, mut last) = (String::new(), "");
    let settings = first.settings();
    for Setting { key, value, .. } in &settings {
        match key.split_once("].") {
            Some((topic, name)) => {
                let head = if topic == last { "" } else { "[[topics]]\n" };
                last = topic;
                printed += &format!("{head}{name} = {value}\n");
            }
            None => printed += &format!("{key} = {value}\n"),
        }
    }
    assert_eq!(loaded(&printed).config, first.config);
    let again = Loaded::of(first.config.clone(), &registry()).unwrap();
    assert_eq!(again.config, first.config);
}

#[test]
fn sample_loads_with_and_without_its_comments() {
    let text = sample();
    let mut expected = Config::default();
    expected.broker.topics.insert(name("events"), TopicConfig::default());
    assert_eq!(loaded(&text).config, expected);
    let uncommented = text.lines().map(|line| match line.strip_prefix('#') {
        Some(rest) if rest.starts_with(|c: char| c.is_alphabetic()) => rest,
        _ => line,
    });
    let uncommented: Vec<_> = uncommented.collect();
    assert_eq!(loaded(&uncommented.join("\n")).config, expected);
}

#[test]
fn a_reload_compares_topics_by_name() {
    let old = loaded("[[topics]]\nname = 'a'\n[[topics]]\nname = 'b'\n").config;
    let new = "[[topics]]\nname = 'c'\nrouting = 'queue'\n[[topics]]\nname = 'b'\nbuffer_size = 7\n\
               [server]\nmax_connections = 5";
    let change = old.change_to(&loaded(new).config);
    let found: Vec<_> = change
        .live
        .iter()
        .map(|it| {
            let [from, to] = [&it.from, &it.to]
                .map(|it| it.as_ref().map_or_else(|| "-".into(), ToString::to_string));
            format!("{} {from} {to}", it.key)
        })
        .collect();
    let expected = [
        "server.max_connections 65536 5",
        "topics.a \"fanout\" -",
        "topics.b.buffer_size 65536 7",
        "topics.c - \"queue\"",
    ];
    assert_eq!(found, expected);
    assert!(change.restart.is_empty());
    let new = loaded("[[topics]]\nname = 'a'\nrouting = 'queue'\n[[topics]]\nname = 'b'").config;
    let refused = old.change_to(&new).into_live().unwrap_err().to_string();
    assert_eq!(refused, "nothing was changed: topics.a.routing can change only with a restart");
}

#[test]
fn files_of_brokers_and_of_nodes_are_distinguished() {
    let is_of_broker = |text: &str| {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("it.toml");
        fs::write(&file, text).unwrap();
        Sources { file: Some(file), ..Sources::default() }.is_of_broker()
    };
    assert!(is_of_broker(GIVEN) && is_of_broker(&sample()));
    assert!(is_of_broker("[[topics]]\nname = 'a'\n[log]\nlevel = 'off'"));
    assert!(!is_of_broker("[[topics]]\nname = 'a'\n[broker]\nlisten = []"));
    assert!(!is_of_broker("[node]\ncluster = 'c'") && !is_of_broker(""));
}

#[test]
fn a_configuration_of_the_other_kind_is_one_problem() {
    let folder = tempfile::tempdir().expect("a folder");
    let sources = |text: &str| {
        let file = folder.path().join("a.toml");
        fs::write(&file, text).expect("a file");
        Sources { file: Some(file), ..Sources::default() }
    };
    let check = |error: Error, kind: &str| {
        let path = folder.path().join("a.toml");
        let expected = format!(
            "{}: this is a {kind}'s configuration; run `rumormill {kind}` with it",
            path.display()
        );
        assert_eq!(error.to_string(), expected);
    };
    for text in [&*sample(), GIVEN, "[server]"] {
        check(load_sources(&sources(text)).unwrap_err(), "broker");
    }
    let node = crate::sample("c", crate::Preset::Lan);
    for text in [&*node, "[node]\ncluster = 'c'\n[[topics]]\nname = 'a'"] {
        check(sources(text).load_broker(&registry()).unwrap_err(), "node");
    }
}

#[test]
fn variables_of_the_other_kind_are_ignored_unless_they_are_misspelled() {
    let sources = |name: &str, flags: &[&str]| Sources {
        environment: vec![(name.into(), "x".into())],
        flags: flags.iter().map(ToString::to_string).collect(),
        ..Sources::default()
    };
    let broker = |name| sources(name, &["topics=a"]).load_broker(&registry()).map(drop);
    for name in [
        "RUMORMILL_SECRET",
        "RUMORMILL__ADMISSION__SECRETS",
        "RUMORMILL__JOIN",
        "RUMORMILL__NODE__TAGS__RACK",
    ] {
        broker(name).unwrap_or_else(|error| panic!("{error}"));
    }
    for name in ["RUMORMILL__NODE__NAEM", "RUMORMILL__SERVER__MEMROY", "RUMORMILL__SERVER__MEMORY"]
    {
        assert!(broker(name).unwrap_err().to_string().contains(name));
    }
    let of_node = sources("RUMORMILL__SERVER__MEMORY", &["node.cluster=c", "admission=open"]);
    load_sources(&of_node).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn an_ipv6_bind_address_with_a_port_is_understood_or_needs_brackets() {
    let text = |address| format!("topics = ['a']\nserver.bind_address = '{address}'");
    let settings = loaded(&text("::1:4322")).settings();
    assert!(settings.iter().any(|setting| setting.value.to_string().contains("[::1]:4322")));
    assert!(load(&text("::1:4000")).unwrap_err().to_string().contains("brackets"));
}
