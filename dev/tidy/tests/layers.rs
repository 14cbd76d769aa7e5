//! Checks that dependencies only point to lower layers, and that each external crate has a reason.

use cargo_metadata::{Dependency, DependencyKind, MetadataCommand, Package};
use rumormill_tidy::{assert_clean, imports, tree};

#[test]
fn every_released_crate_has_a_rank() {
    let mut released: Vec<_> = released().iter().map(folder).collect();
    let mut ranked = layers().concat();
    released.sort_unstable();
    ranked.sort_unstable();
    assert_eq!(ranked, released, "the rows in ARCHITECTURE.md and the released crates differ");
}

#[test]
fn dependencies_only_go_down() {
    let layers = layers();
    let row = |folder: &String| layers.iter().position(|row| row.contains(folder));
    for (from, to) in shipped_dependencies() {
        assert!(row(&to) > row(&from), "{from} -> {to}: depend only on lower layers");
        assert_ne!(to, "transport-conformance/", "{from}: the test kit is for tests");
    }
}

#[test]
fn the_framework_builds_without_the_node_and_the_broker() {
    let is_optional = |folder: &str| OPTIONAL.iter().any(|group| folder.starts_with(group));
    for (from, to) in shipped_dependencies() {
        assert!(is_optional(&from) || !is_optional(&to), "{from} -> {to}");
    }
}

#[test]
fn each_group_has_a_page_that_names_its_crates() {
    for member in released() {
        let folder = folder(&member);
        let Some((group, name)) = folder.trim_end_matches('/').split_once('/') else { continue };
        let page = tree::text(&format!("{group}/README.md"));
        assert!(page.contains(&format!("[{name}]({name}/")), "add {name} to {group}/README.md");
    }
}

#[test]
fn modules_import_only_from_lower_layers() {
    let page = tree::text("ARCHITECTURE.md");
    for folder in ["core/endpoint", "node/node", "node/host"] {
        let src = format!("{folder}/src/");
        let layers = imports::layers(&page, &format!(" of `{src}`"));
        let files = tree::sources(&[folder]);
        assert_clean(files.iter().flat_map(|file| imports::upward(file, &src, &layers)));
    }
}

#[test]
fn the_files_of_the_brokers_server_import_each_other_in_no_circle() {
    let circular = imports::circular(&tree::sources(&["broker"]), "broker/src/server/");
    assert!(circular.is_empty(), "move a type or a function to a lower file: {circular:#?}");
}

/// `host` has the admin API and the broker, and `config` only the settings of the broker.
#[test]
fn the_node_knows_neither_http_nor_the_broker() {
    let members = members();
    let node =
        members.iter().find(|member| folder(member) == "node/node/").expect("it is a member");
    for dependency in node.dependencies.iter().filter(|it| !is_for_tests(it)) {
        let name = &dependency.name;
        assert!(!["broker", "http", "hyper"].iter().any(|it| name.contains(it)), "node -> {name}");
    }
}

/// Other crates take an `AnyTransport`, and branch on `Caps`.
#[test]
fn only_the_facade_links_transports_and_each_behind_a_feature() {
    for member in released() {
        let from = folder(&member);
        for (dependency, to) in ours(&member) {
            if is_transport(&to) && !is_for_tests(dependency) {
                assert_eq!(from, "rumormill/", "{from} must not link {to}");
                assert!(dependency.optional, "{to} needs a feature, or it is always compiled");
            }
        }
    }
}

/// What two transports share belongs in `transport-api`, or in `support/` if it opens sockets. Tests
/// of several transports are in `rumormill`.
#[test]
fn a_transport_knows_only_the_contract_identity_and_support() {
    for member in members().iter().filter(|member| is_transport(&folder(member))) {
        for (dependency, to) in ours(member) {
            let is_in = |folders: [&str; 3]| folders.iter().any(|folder| to.starts_with(folder));
            let is_below = is_in(["core/identity/", "support/", "transport-api/"]);
            let is_kit = is_in(["dev/", "registry/", "transport-conformance/"]);
            assert!(is_below || is_kit && is_for_tests(dependency), "{} -> {to}", folder(member));
        }
    }
}

#[test]
fn manifests_follow_the_workspace() {
    let settings = ["edition", "rust-version", "license"];
    for member in members() {
        let folder = folder(&member);
        let path = folder.replace("transport-extras/", "transport-");
        let last = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let name = format!("rumormill-{last}").replace("rumormill-rumormill", "rumormill");
        assert_eq!(member.name.as_str(), name, "a package is named after its folder");
        let manifest = tree::text(member.manifest_path.as_str());
        let lines = settings.map(|setting| format!("\n{setting}.workspace = true\n"));
        for line in lines.iter().map(String::as_str).chain(["\n[lints]\nworkspace = true\n"]) {
            assert!(manifest.contains(line), "{folder}Cargo.toml lacks {line}");
        }
        let is_inherited = manifest.contains("\nversion.workspace = true\n");
        assert_ne!(is_inherited, FOR_PLUG_INS.contains(&&*folder), "the version of {folder}");
    }
}

#[test]
fn external_crates_have_a_row_in_the_decisions() {
    let page = tree::text("docs/internals/decisions.md");
    let (_, section) = page.split_once("\n## Dependencies\n").expect("the page has this section");
    let (shipped, for_tests) = section.split_once("\n### Tests\n").expect("it has this table");
    for member in members() {
        let is_test_code = !is_released(&member) || folder(&member) == "transport-conformance/";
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
        let name = format!("`{}`", folder(&member));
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

fn released() -> Vec<Package> {
    members().into_iter().filter(is_released).collect()
}

/// Returns the folders of the released crates in the rows of ARCHITECTURE.md, the highest first.
fn layers() -> Vec<Vec<String>> {
    let page = tree::text("ARCHITECTURE.md");
    let rows = imports::layers(&page, "A crate depends only on crates in lower rows");
    rows.iter().map(|row| row.iter().map(ToString::to_string).collect()).collect()
}

/// Returns the folders of each released crate and of each member that it needs outside of its tests.
fn shipped_dependencies() -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    for member in released() {
        let shipped = ours(&member).filter(|(dependency, _)| !is_for_tests(dependency));
        pairs.extend(shipped.map(|(_, to)| (folder(&member), to)));
    }
    pairs
}

/// Returns the dependencies of a member on other members, each with its folder.
fn ours(member: &Package) -> impl Iterator<Item = (&Dependency, String)> {
    member.dependencies.iter().filter_map(|dependency| {
        let path = dependency.path.as_ref()?;
        Some((dependency, tree::relative(path.as_std_path()) + "/"))
    })
}

/// Whether the first cell of a row names the crate, or the sentence about the first dependencies does.
fn has_row(text: &str, name: &str) -> bool {
    let first_cells = text.lines().filter_map(|line| line.strip_prefix("| ")?.split('|').next());
    let founding = text.lines().filter(|line| line.starts_with("The basic crates are "));
    first_cells.chain(founding).any(|names| names.contains(&format!("`{name}`")))
}

/// Returns the folder of a member as ARCHITECTURE.md writes it, such as `core/gossip/`.
fn folder(member: &Package) -> String {
    tree::relative(member.manifest_path.as_std_path()).replace("Cargo.toml", "")
}

fn is_transport(folder: &str) -> bool {
    let others = ["transport-api/", "transport-conformance/", "transport-extras/faulty/"];
    folder.starts_with("transport-") && !others.contains(&folder)
}

fn is_for_tests(dependency: &Dependency) -> bool {
    dependency.kind == DependencyKind::Development
}

/// The folders of what a program can do without, and of the crates that link everything.
const OPTIONAL: &[&str] = &["broker/", "cli/", "node/", "rumormill/"];

/// The crates that plug-ins need. They alone have their own version.
const FOR_PLUG_INS: [&str; 6] = [
    "core/identity/",
    "node/discovery/",
    "support/primitives/",
    "transport-api/",
    "transport-conformance/",
    "transport-extras/faulty/",
];
