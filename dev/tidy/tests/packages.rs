//! Checks that each released crate can be packaged, with what its page on a registry needs.

use cargo_metadata::{Dependency, DependencyKind::Development, MetadataCommand, Package};
use rumormill_tidy::tree;

#[test]
fn the_crates_for_users_are_released() {
    let names: Vec<_> = released().iter().map(|package| package.name.to_string()).collect();
    let others = ["examples", "simulator", "tidy", "compat"].map(|it| format!("rumormill-{it}"));
    assert!(names.iter().any(|name| name == "rumormill"), "{names:?}");
    assert!(!others.iter().any(|other| names.contains(other)), "{names:?}");
}

/// They use each other's hidden items, which any release may change.
#[test]
fn released_crates_depend_on_exactly_this_version_of_each_other() {
    let packages = released();
    for package in &packages {
        // Cargo leaves a dev-dependency without a version out of the package.
        let is_left_out = |it: &Dependency| it.kind == Development && it.req.comparators.is_empty();
        for dependency in
            package.dependencies.iter().filter(|it| it.path.is_some() && !is_left_out(it))
        {
            let (from, to) = (&package.name, &dependency.name);
            let found = packages.iter().find(|it| it.name.as_str() == to);
            let found = found.unwrap_or_else(|| panic!("{from}: {to} is not released"));
            let expected = format!("={}", found.version);
            assert_eq!(dependency.req.to_string(), expected, "{from}: the version of {to}");
        }
    }
}

#[test]
fn released_crates_have_a_page_and_licences() {
    let licences = ["LICENSE-MIT", "LICENSE-APACHE"];
    for package in released() {
        let Package { name, keywords, categories, .. } = &package;
        assert!(package.description.is_some(), "{name} has no description");
        // The limits of crates.io.
        assert!((1..=5).contains(&keywords.len()), "{name}: {keywords:?}");
        assert!(keywords.iter().all(|keyword| keyword.len() <= 20), "{name}: {keywords:?}");
        assert!((1..=5).contains(&categories.len()), "{name}: {categories:?}");
        let folder = package.manifest_path.parent().expect("invariant: a manifest is in a folder");
        let text = |file: &str| tree::text(folder.join(file).as_str());
        let page = text("README.md");
        assert!(page.starts_with(&format!("# {name}\n")), "{name}/README.md: {page}");
        assert!(page.contains("../README.md)"), "{name}/README.md does not link to the main page");
        for licence in licences {
            let mut found = text(licence);
            // Git for Windows writes a symbolic link as a file that contains its target.
            if found.starts_with("../") {
                found = text(&found);
            }
            assert_eq!(found, tree::text(licence), "{name}: {licence}");
        }
    }
}

#[test]
fn the_docs_of_released_crates_show_all_features() {
    for package in released().iter().filter(|package| !package.features.is_empty()) {
        let name = &package.name;
        let has_all = package.metadata["docs"]["rs"]["all-features"] == true;
        assert!(has_all, "{name}: set all-features in [package.metadata.docs.rs]");
        let root = tree::text(package.manifest_path.with_file_name("src/lib.rs").as_str());
        let attribute = "#![cfg_attr(docsrs, feature(doc_cfg))]";
        assert!(root.contains(attribute), "{name}: add {attribute} to lib.rs");
    }
}

/// A package has only the files of its folder, and Git for Windows makes no symbolic links.
#[test]
fn the_live_page_has_a_copy_of_the_alert_rules() {
    let from = "deploy/alerts.yml";
    let to = "node/host/page/app/alerts.yml";
    assert!(!tree::root().join(to).is_symlink(), "{to} has to be a copy");
    assert!(tree::text(from) == tree::text(to), "run: cp {from} {to}");
}

/// Returns the packages that can be published.
fn released() -> Vec<Package> {
    let manifest = tree::root().join("Cargo.toml");
    let metadata = MetadataCommand::new().manifest_path(manifest).no_deps().exec();
    let packages = metadata.expect("cargo describes the workspace that it tests").packages;
    packages.into_iter().filter(|package| package.publish.is_none()).collect()
}
