//! Checks that dependencies only point to lower layers, and that each external crate has a reason.

use cargo_metadata::{Dependency, DependencyKind, MetadataCommand, Package};
use rumormill_tidy::{assert_clean, imports, tree};

/// The released crates by rank, the lowest first. The examples and the tools are above all of them.
const LAYERS: &[&str] = &[
    "primitives",
    "transport-api codec compression socket-file named-pipe child-process",
    "identity transport-faulty",
    "quic-socket tcp-socket udp-socket web-listener",
    "discovery registry transport-conformance transport-dtls transport-mem transport-pipe \
     transport-quic transport-stdio transport-tcp transport-udp transport-unix \
     transport-webtransport transport-ws",
    "endpoint discovery-sources",
    "broker gossip protocol",
    "state",
    "config shards",
    "node",
    "host",
    "cli",
    "rumormill",
];

#[test]
fn every_released_crate_has_a_rank() {
    let members = members();
    let mut released: Vec<_> = members.iter().filter(|it| is_released(it)).map(folder).collect();
    let mut ranked: Vec<_> = LAYERS.iter().flat_map(|layer| layer.split(' ')).collect();
    released.sort_unstable();
    ranked.sort_unstable();
    assert_eq!(ranked, released, "LAYERS and the released crates differ");
}

#[test]
fn dependencies_only_go_down() {
    for member in members().iter().filter(|member| is_released(member)) {
        let from = folder(member);
        for to in ours(member).filter(|it| !is_for_tests(it)).map(name) {
            assert!(rank(to) < rank(from), "{from} -> {to}: depend only on lower layers");
            assert_ne!(to, "transport-conformance", "{from}: the test kit is for tests");
        }
    }
}

#[test]
fn the_modules_of_the_endpoint_import_only_from_lower_layers() {
    let page = tree::text("ARCHITECTURE.md");
    let layers = imports::layers(&page, "The modules of `endpoint/src/`");
    let files = tree::files("rs");
    assert_clean(files.iter().flat_map(|file| imports::upward(file, "endpoint/src/", &layers)));
}

#[test]
fn the_modules_of_the_node_and_its_host_import_only_from_lower_layers() {
    let page = tree::text("ARCHITECTURE.md");
    let files = tree::files("rs");
    for folder in ["node/src/", "host/src/"] {
        let layers = imports::layers(&page, &format!("those of `{folder}`"));
        assert_clean(files.iter().flat_map(|file| imports::upward(file, folder, &layers)));
    }
}

/// `host` has the admin API and the broker, and `config` only the settings of the broker.
#[test]
fn the_node_knows_neither_http_nor_the_broker() {
    let members = members();
    let node = members.iter().find(|member| folder(member) == "node").expect("it is a member");
    for dependency in node.dependencies.iter().filter(|it| !is_for_tests(it)) {
        let name = &dependency.name;
        assert!(!["broker", "http", "hyper"].iter().any(|it| name.contains(it)), "node -> {name}");
    }
}

/// Other crates take an `AnyTransport`, and branch on `Caps`.
#[test]
fn only_the_facade_links_transports_and_each_behind_a_feature() {
    for member in members().iter().filter(|member| is_released(member)) {
        let from = folder(member);
        for dependency in ours(member).filter(|it| !is_for_tests(it) && is_transport(name(it))) {
            let to = name(dependency);
            assert_eq!(from, "rumormill", "{from} must not link {to}");
            assert!(dependency.optional, "{to} needs a feature: what is off must not be compiled");
        }
    }
}

/// What two transports share belongs in `transport-api`, or in `support/` if it opens sockets. Tests
/// of several transports are in `rumormill`.
#[test]
fn a_transport_knows_only_the_contract_identity_and_support() {
    for member in members().iter().filter(|member| is_transport(folder(member))) {
        for dependency in ours(member) {
            let to = name(dependency);
            let is_in = |parent: &str| tree::root().join(parent).join(to).exists();
            let is_below = ["identity", "transport-api"].contains(&to) || is_in("support");
            let is_kit = ["registry", "transport-conformance"].contains(&to) || is_in("dev");
            assert!(is_below || is_kit && is_for_tests(dependency), "{} -> {to}", folder(member));
        }
    }
}

#[test]
fn manifests_follow_the_workspace() {
    let settings = ["version", "edition", "rust-version", "license"];
    for member in members() {
        let folder = folder(&member);
        let name = format!("rumormill-{folder}").replace("rumormill-rumormill", "rumormill");
        assert_eq!(member.name.as_str(), name, "a package is named after its folder");
        let manifest = tree::text(member.manifest_path.as_str());
        let lines = settings.map(|setting| format!("\n{setting}.workspace = true\n"));
        for line in lines.iter().map(String::as_str).chain(["\n[lints]\nworkspace = true\n"]) {
            assert!(manifest.contains(line), "{folder}/Cargo.toml lacks {line}");
        }
    }
}

#[test]
fn external_crates_have_a_row_in_the_decisions() {
    let page = tree::text("docs/internals/decisions.md");
    let (_, section) = page.split_once("\n## Dependencies\n").expect("the page has this section");
    let (shipped, for_tests) = section.split_once("\n### Tests\n").expect("it has this table");
    for member in members() {
        let is_test_code = !is_released(&member) || folder(&member) == "transport-conformance";
        for dependency in member.dependencies.iter().filter(|it| it.path.is_none()) {
            let name = &dependency.name;
            let is_test_only = is_test_code || is_for_tests(dependency);
            assert!(
                has_row(shipped, name) || is_test_only && has_row(for_tests, name),
                "{name} of {}: do without, or say why in docs/internals/decisions.md",
                member.name
            );
        }
    }
}

#[test]
fn the_architecture_names_every_member() {
    let page = tree::text("ARCHITECTURE.md");
    for member in members() {
        let name = format!("{}/`", folder(&member));
        assert!(page.contains(&name), "ARCHITECTURE.md does not say what {name} holds");
    }
}

fn members() -> Vec<Package> {
    let manifest = tree::root().join("Cargo.toml");
    let metadata = MetadataCommand::new().manifest_path(manifest).no_deps().exec();
    metadata.expect("cargo describes the workspace that it tests").packages
}

fn is_released(member: &Package) -> bool {
    member.publish.is_none()
}

fn rank(folder: &str) -> usize {
    let is_in = |layer: &&str| layer.split(' ').any(|name| name == folder);
    LAYERS.iter().position(is_in).unwrap_or(LAYERS.len())
}

/// Returns the dependencies of a member on other members.
fn ours(member: &Package) -> impl Iterator<Item = &Dependency> {
    member.dependencies.iter().filter(|dependency| dependency.path.is_some())
}

/// Returns the name of the folder of such a dependency.
fn name(dependency: &Dependency) -> &str {
    dependency.name.trim_start_matches("rumormill-")
}

/// Whether the first cell of a row names the crate, or the sentence about the first dependencies does.
fn has_row(text: &str, name: &str) -> bool {
    let first_cells = text.lines().filter_map(|line| line.strip_prefix("| ")?.split('|').next());
    let founding = text.lines().filter(|line| line.starts_with("The basic crates are "));
    first_cells.chain(founding).any(|names| names.contains(&format!("`{name}`")))
}

fn folder(member: &Package) -> &str {
    member.manifest_path.parent().and_then(|folder| folder.file_name()).unwrap_or_default()
}

fn is_transport(folder: &str) -> bool {
    let others = ["transport-api", "transport-conformance", "transport-faulty"];
    folder.starts_with("transport-") && !others.contains(&folder)
}

fn is_for_tests(dependency: &Dependency) -> bool {
    dependency.kind == DependencyKind::Development
}
