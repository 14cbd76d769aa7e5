//! Tests of a node's configuration: its sources, their order, and the origin of each value.

use std::{fmt::Debug, fs, time::Duration};

use rumormill_endpoint as endpoint;
use rumormill_registry::Registry;
use rumormill_transport_api::NodeId;

use super::*;
use crate::{draft::Draft, key::KeyRef, value::RawValue};

/// Loads a file with this text.
pub(super) fn load(text: &str) -> Result<Loaded, Error> {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("node.toml");
    fs::write(&file, text).expect("a file");
    load_sources(&Sources { file: Some(file), ..Sources::default() })
}

pub(super) fn load_sources(sources: &Sources) -> Result<Loaded, Error> {
    Loaded::load(sources, &ProgramValues::default(), &registry())
}

/// Sets each key whose default depends on others to the value that it has now.
pub(super) fn explicit(settings: Settings) -> Settings {
    let mut draft = Draft::of(settings);
    for key in KeyRef::all(&mut draft) {
        if key.is_set(&mut draft) == Some(false) {
            let shown = key.show(&mut draft).expect("a default");
            assert!(key.read(&RawValue::from_value(&shown), &mut draft).is_empty());
        }
    }
    draft.finish()
}

fn registry() -> Registry {
    Registry::linked().expect("transports")
}

fn base() -> Settings {
    Settings::open("c", Preset::Lan)
}

/// Returns a configuration as `config print` shows it.
fn printed(loaded: &Loaded) -> String {
    let line = |it: &Setting| format!("{} = {}  # {}\n", it.key, it.value, it.origin);
    loaded.settings().iter().map(line).collect()
}

#[test]
fn printed_settings_load_again() {
    let text = r#"
        advertise = ["udp://192.0.2.1:7946"]
        listen = ["udp://0.0.0.0:7946?recv_buffer=2MiB", "mem://it's%20a%20\"name\""]
        node.identity = "FOLDER/key"
        admission.nodes = ["node1af9xcclzn3fq40h42pa3xtk9lx25wa4wh6l8hyjzrm4xj9zx6gkqauwzv3"]
        gossip = { heal_interval = "off", packet = 0x500, suspicion_mult = 5 }
        node.cluster = "a\\b\"c \u202e é"
        node.metadata = "{\n}"
        node.preset = "wan"
        [reach]
        schemes = ["udp", "mem"]
        denied = []
        [transports.mem]
        backlog = 7
        delivery = "datagram"
    "#;
    // A build without these transports loads a file without them.
    let text = if registry().contains("udp") && registry().contains("mem") {
        text
    } else {
        "node.cluster = 'c'\nadmission = 'open'\ngossip.packet = 0x500"
    };
    let folder = KeyFiles::new();
    let first = load(&folder.named(text)).unwrap_or_else(|error| panic!("{error}"));
    let again = load(&printed(&first)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(first.settings.gossip.packet, 1280);
    assert_eq!(explicit(first.settings), again.settings);
}

#[test]
fn a_file_with_a_retired_key_opens() {
    let text = "node.cluster = 'c'\nadmission = 'open'\n[gossip.rumors]\nsmall = '512B'";
    assert!(!printed(&load(text).unwrap()).contains("small"));
}

#[test]
fn every_key_can_be_set_by_file_environment_and_flag() {
    let folder = KeyFiles::new();
    let rows: Vec<_> = VALUES.lines().filter_map(|line| line.split_once(" = ")).collect();
    // Secrets are not shown, and have tests of their own.
    for key in key::all::<Draft>().filter(|key| key.path != problem::SECRETS) {
        let row = rows.iter().find(|(path, _)| *path == key.path);
        let (_, row) = row.unwrap_or_else(|| panic!("tests/values.txt lacks {}", key.path));
        let is_missing = |scheme| row.contains(scheme) && !registry().contains(scheme);
        if is_missing("mem") || is_missing("tls") {
            continue;
        }
        let row = folder.named(row);
        let (value, with) = row.split_once(" | ").expect("a row has two columns");
        for source in ["file", "environment", "flag"] {
            check(&folder, key.path, value, &with.replace(" | ", "\n"), source);
        }
    }
}

fn check(folder: &KeyFiles, key: &str, value: &str, with: &str, source: &str) {
    let plain = value.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(value);
    let (file, environment, flags, origin);
    let name = format!("RUMORMILL__{}", key.replace('.', "__").to_uppercase());
    match source {
        "file" => {
            file = format!("{key} = {value}\n{with}\n");
            (environment, flags) = (Vec::new(), Vec::new());
            origin = format!("{}:1", folder.path("node.toml"));
        }
        "environment" => {
            file = with.into();
            (environment, flags) = (vec![(name.clone().into(), plain.into())], Vec::new());
            origin = name;
        }
        _ => {
            file = with.into();
            (environment, flags) = (Vec::new(), vec![format!("{key}={plain}")]);
            origin = "--set".into();
        }
    }
    fs::write(folder.path("node.toml"), &file).expect("a file");
    let sources = Sources { file: Some(folder.path("node.toml").into()), environment, flags };
    let loaded = load_sources(&sources).unwrap_or_else(|it| panic!("{key} by {source}: {it}"));
    let settings = loaded.settings();
    let setting = settings.iter().find(|it| &*it.key == key).expect("it is set");
    assert_eq!((setting.value.to_string(), setting.origin.to_string()), (value.into(), origin));
    // Otherwise the test would not show that the value was read.
    let default = key::find(key).and_then(|key| key.field.show(&mut Draft::new(Preset::Lan)));
    assert_ne!(default.map(|it| it.to_string()), Some(value.into()), "{key} has its default");
}

/// The files that keys name.
struct KeyFiles(tempfile::TempDir);

impl KeyFiles {
    fn new() -> Self {
        use rumormill_endpoint::{Revocations, Ticket, seal::Cluster};
        use rumormill_identity::SecretKey;

        let (files, cluster) = (Self(tempfile::tempdir().expect("a folder")), Cluster::named("c"));
        let alice = SecretKey::from_bytes(&[7; 32]);
        let node = alice.node();
        alice.save(files.path("key")).expect("a key");
        // The file of a key has the permissions that a token needs, too.
        SecretKey::generate().save(files.path("token")).expect("a file");
        fs::write(files.path("token"), "0123456789abcdef").expect("a token");
        fs::write(files.path("secret"), rumormill_endpoint::Secret::generate().reveal())
            .expect("a secret");
        let ticket = Ticket { node, name: "a".into(), not_after: u64::MAX, serial: 1 };
        fs::write(files.path("ticket"), ticket.sign(&cluster, &alice)).expect("a ticket");
        let list = Revocations { issuer: node, version: 1, serials: [2].into() };
        fs::write(files.path("list"), list.sign(&cluster, &alice)).expect("a list");
        #[cfg(feature = "broker")]
        write_certificates(files.0.path());
        files
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().expect("a path in UTF-8").into()
    }

    fn named(&self, text: &str) -> String {
        let text = text.replace("OPEN", "node.cluster = \"c\"\nadmission = \"open\"");
        let text = text.replace("FOLDER", self.0.path().to_str().expect("a path in UTF-8"));
        text.replace("ALICE", "node1af9xcclzn3fq40h42pa3xtk9lx25wa4wh6l8hyjzrm4xj9zx6gkqauwzv3")
    }
}

/// Writes the certificate of an authority, which certifies itself, and its key.
#[cfg(feature = "broker")]
pub(super) fn write_certificates(folder: &std::path::Path) {
    write_certificate(folder, 4096);
}

/// Writes them with a certificate that expires when this year begins.
#[cfg(feature = "broker")]
pub(super) fn write_certificate(folder: &std::path::Path, year: i32) {
    let mut params = rcgen::CertificateParams::new(["broker.example".to_owned()]).expect("a name");
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().expect("a key");
    let certificate = params.self_signed(&key).expect("a certificate").pem();
    fs::write(folder.join("ca.pem"), &certificate).expect("a file");
    fs::write(folder.join("cert.pem"), &certificate).expect("a file");
    // The file of a key has the permissions that the key of a certificate needs, too.
    let path = folder.join("key.pem");
    rumormill_identity::SecretKey::generate().save(&path).expect("a file");
    fs::write(path, key.serialize_pem()).expect("a key");
}

/// Each key with a value that is not its default, and the other keys that have to be set with it.
const VALUES: &str = include_str!("tests/values.txt");

#[test]
fn a_file_has_room_for_the_longest_list_of_nodes() {
    let line = |number: u64| {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&number.to_be_bytes());
        let node = rumormill_identity::SecretKey::from_bytes(&id).node();
        format!("    \"{node}\", # db-{number}.eu-west.example.com\r\n")
    };
    let nodes: String = (1..16_384).map(line).collect();
    let files = KeyFiles::new();
    let node = files.named("node.cluster = 'c'\nnode.identity = 'FOLDER/key'");
    let own = files.named("'ALICE'");
    let loaded = load(&format!("{node}\nadmission.nodes = [\n{nodes}{own}]\n")).unwrap();
    assert_eq!(loaded.settings.admission.nodes.unwrap().len(), 16_384);
}

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("node.toml");
    fs::write(&file, "node.cluster = 'c'\nadmission = 'open'\ngossip.packet = 1001")
        .expect("a file");
    let mut sources = Sources { file: Some(file), ..Sources::default() };
    let check = |sources: &Sources, packet: usize| {
        assert_eq!(load_sources(sources).unwrap().settings.gossip.packet, packet);
    };
    check(&sources, 1001);
    sources.environment = vec![("RUMORMILL__GOSSIP__PACKET".into(), "1002".into())];
    check(&sources, 1002);
    sources.flags = vec!["gossip.packet=1003".into()];
    check(&sources, 1003);
}

#[test]
fn explicit_values_override_the_preset() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("node.toml");
    fs::write(&file, "node.cluster = 'c'\nadmission = 'open'\ngossip.probe_timeout = '1s'")
        .unwrap();
    let flags = vec!["node.preset=satellite".into()];
    let sources = Sources { file: Some(file), flags, ..Sources::default() };
    let loaded = load_sources(&sources).unwrap();
    let mut expected = Settings::open("c", Preset::Satellite);
    expected.gossip.probe_timeout = Duration::from_secs(1);
    assert_eq!(loaded.settings, expected);
    let origin = |key: &str| {
        let settings = loaded.settings();
        settings.into_iter().find(|it| &*it.key == key).map(|it| it.origin)
    };
    assert_eq!(origin("gossip.probe_interval"), Some(Origin::Preset(Preset::Satellite)));
    assert_eq!(origin("endpoint.timeouts.dial"), Some(Origin::Preset(Preset::Satellite)));
    assert_eq!(origin("gossip.packet"), Some(Origin::Default));
    assert_eq!(origin("node.preset"), Some(Origin::Flag));
}

#[test]
fn endpoint_config_has_the_values_of_the_node_config() {
    let loaded = load("node.cluster = 'c'\nadmission = 'open'").unwrap();
    let found = loaded.endpoint();
    let default = endpoint::Config::new("c", endpoint::Admission::Open);
    assert_eq!(shown(&found), shown(&endpoint::Config { clock: found.clock, ..default }));

    let folder = KeyFiles::new();
    let with = "node.cluster = 'c'\nnode.identity = 'FOLDER/key'\nnode.ticket = 'FOLDER/ticket'\n\
                admission.issuers = ['ALICE']\nadmission.revocations = ['FOLDER/list']\n\
                endpoint.max_conns = 7\nendpoint.retry.jitter = 'none'\nreach.names = true";
    let loaded = load(&folder.named(with)).unwrap();
    let found = loaded.endpoint();
    assert_eq!((found.max_conns, found.retry.jitter), (7, endpoint::Jitter::None));
    assert!(found.reach.names && !found.ticket.is_empty());
    let admitted = found.admission.admit(
        &endpoint::seal::Cluster::named("c"),
        loaded.files.key.node(),
        &found.ticket,
        1_000_000_000,
    );
    assert_eq!(admitted.map(|ticket| ticket.map(|ticket| ticket.serial)), Ok(Some(1)));
}

fn shown(it: &impl Debug) -> String {
    format!("{it:?}")
}

#[test]
fn transports_get_their_options() {
    let registry = registry();
    if !registry.contains("mem") {
        return;
    }
    let mut config = base();
    config.transports.insert("mem".into(), [("backlog", "none")].into_iter().collect());
    config.configure(&registry).expect("nothing is built yet");
    let refused = registry.transport("mem").expect_err("that is no number").to_string();
    assert!(refused.starts_with("option 'backlog' is 'none'"), "{refused}");
}

#[test]
fn a_reload_is_live_or_needs_a_restart() {
    let old = base();
    assert!(old.change_to(&old).is_empty());
    let mut new = base();
    new.node.name = "a".into();
    new.admission.open = false;
    new.admission.nodes = Some([NodeId([1; 32])].into());
    let change = old.change_to(&new);
    let keys = |all: &[Difference]| all.iter().map(|it| it.key.to_string()).collect::<Vec<_>>();
    assert_eq!(keys(&change.live), ["admission", "node.name", "admission.nodes"]);
    assert_eq!(change.into_live().map(|live| live.len()), Ok(3));

    new.gossip.packet = 1000;
    let options = [("nodelay", "false")].into_iter().collect();
    new.transports.insert("tcp".into(), options);
    let change = old.change_to(&new);
    let refused = change.into_live().unwrap_err().to_string();
    let expected = "nothing was changed: gossip.packet, transports.tcp.nodelay can change only \
                    with a restart";
    assert_eq!(refused, expected);
}

#[test]
fn relaying_is_a_live_setting() {
    let config = |text: &str| {
        let text = format!("node.cluster = \"c\"\nadmission = \"open\"\n{text}");
        load(&text).expect("it is valid").settings
    };
    let (on, off) = (config(""), config("gossip.relay = false"));
    let live = on.change_to(&off).into_live().expect("it needs no restart");
    assert_eq!(live.iter().map(|it| &*it.key).collect::<Vec<_>>(), ["gossip.relay"]);
    let registry = Registry::linked().expect("transports are linked");
    let loaded = Loaded::of(off, &registry).expect("it was valid");
    let settings = loaded.settings();
    let shown = settings.iter().find(|setting| &*setting.key == "gossip.relay");
    assert_eq!(shown.map(|setting| setting.value.to_string()).as_deref(), Some("false"));
    assert!(!loaded.to_settings().relay);
}

#[test]
fn octal_permissions_are_read_as_they_are_written() {
    if !registry().contains("unix") {
        return;
    }
    let with_mode = |mode: &str| {
        let text = "node.cluster = 'c'\nadmission = 'open'\ngossip.packet = 0o2000\n";
        load(&format!("{text}[transports.unix]\nbacklog = 0o20\nmode = {mode}"))
    };
    for (mode, expected) in [("0o660", "0o660"), ("\"0660\"", "0660"), ("0o600", "0o600")] {
        let config = with_mode(mode).unwrap_or_else(|error| panic!("{error}")).settings;
        assert_eq!(config.transports["unix"].get("mode"), Some(expected));
        assert_eq!(config.gossip.packet, 1024);
    }
    for (mode, expected) in [
        ("0660", "unexpected leading zero; write \"0660\" or 0o660"),
        ("432", "write \"0600\", or \"0660\" to let the owner's group connect"),
        ("0o060", "write \"0600\", or \"0660\" to let the owner's group connect"),
    ] {
        let error = with_mode(mode).expect_err(mode).to_string();
        assert!(error.ends_with(expected), "{error}");
    }
    let error = load("gossip.packet = 01000").unwrap_err().to_string();
    assert!(error.ends_with("unexpected leading zero; write 1000"), "{error}");
}

#[test]
fn random_files_yield_bounded_errors() {
    let sample = sample("c", Preset::Lan);
    let mut state = 7_u64;
    let mut draw = |below: usize| {
        // SplitMix64.
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((z ^ (z >> 31)) % below as u64).expect("a small number")
    };
    for _ in 0..200 {
        let mut bytes: Vec<u8> = sample.bytes().collect();
        for _ in 0..=draw(4) {
            let at = draw(bytes.len());
            match draw(4) {
                0 => bytes.truncate(at),
                1 => bytes.insert(at, b"\"[]{}=.#,\n0\\"[draw(12)]),
                2 => bytes.retain(|byte| *byte != b'#'),
                _ => bytes.splice(at..at, sample.bytes().skip(draw(2000)).take(40)).for_each(drop),
            }
            bytes.push(b'\n');
        }
        if let Err(error) = load(&String::from_utf8_lossy(&bytes)) {
            assert!(!error.problems.is_empty() && error.to_string().len() < 100_000, "{error}");
            assert!(error.problems.iter().all(|it| !it.to_string().contains(char::is_control)));
        }
    }
}

#[test]
fn excess_problems_are_counted_and_not_listed() {
    let distinct = |line: fn(usize) -> String| (0..20_000).map(line).collect::<String>();
    for (text, least) in [
        (distinct(|at| format!("gossip.k{at} = 1\n")), 19_900),
        (distinct(|_| "gossip.packet = 1\n".into()), 19_900),
        (distinct(|at| format!("transports.mem.k{at} = 1\n")), 1),
        (format!("listen = [{}]", "\"a\", ".repeat(20_000)), 0),
        (format!("admission.nodes = [{}]", "\"a\", ".repeat(16_000)), 16_000),
    ] {
        let error = load(&text).unwrap_err();
        assert!(
            least <= error.problems.len() + error.more,
            "{} {}",
            error.problems.len(),
            error.more
        );
        assert!(error.problems.len() <= 100 && error.to_string().len() < 50_000);
    }
    let deep = format!("{}a = 1", "a.".repeat(100_000));
    assert!(load(&deep).unwrap_err().to_string().ends_with("recursion limit"));
}
