//! Checks that the workspace, the changelog, the chart, the client and `.ci/releases` agree on versions.

use rumormill_tidy::tree;

/// That of the workspace, from which all members take theirs.
const VERSION: &str = env!("CARGO_PKG_VERSION");

#[test]
fn the_changelog_begins_with_the_version_of_the_workspace() {
    let changelog = tree::text("CHANGELOG.md");
    let (heading, _) = sections(&changelog).next().expect("the changelog has sections");
    let version = heading.strip_suffix(" (unreleased)").unwrap_or(heading);
    assert_eq!(version, VERSION, "begin CHANGELOG.md with `## {VERSION} (unreleased)`");
}

/// That is the second section, since the commit of a release cannot contain its own hash.
#[test]
fn the_last_release_of_the_changelog_is_tested_in_mixed_clusters() {
    let changelog = tree::text("CHANGELOG.md");
    let (version, text) = sections(&changelog).nth(1).expect("the changelog has a release");
    assert_ne!(version, VERSION, "{version} is released: give the workspace the next version");
    let commit = text.strip_prefix("\nCommit `").and_then(|rest| rest.split_once("`.\n"));
    let (commit, _) = commit.unwrap_or_else(|| panic!("begin {version} with its commit"));
    assert!(commit.len() >= 7, "{commit} is too short");
    let name = version.strip_suffix(".0").unwrap_or(version);
    for (file, expected) in [
        (".ci/releases", format!("releases=(\n    '{name} {commit}")),
        ("dev/compat/tests/mixed_versions/main.rs", format!("RELEASE: &str = \"{name}\"")),
    ] {
        assert!(tree::text(file).contains(&expected), "{file} lacks {expected}");
    }
}

#[test]
fn the_chart_has_the_version_of_the_workspace() {
    let chart = tree::text("deploy/helm/rumormill/Chart.yaml");
    for line in ["version", "appVersion"].map(|key| format!("{key}: {VERSION}")) {
        assert!(chart.lines().any(|found| found == line), "Chart.yaml lacks `{line}`");
    }
}

#[test]
fn the_npm_package_has_the_version_of_the_workspace() {
    for file in ["package.json", "package-lock.json"] {
        let text = tree::text(&format!("clients/typescript/{file}"));
        let expected = format!("\"name\": \"rumormill-client\",\n  \"version\": \"{VERSION}\"");
        assert!(text.contains(&expected), "{file}: set the version to {VERSION}");
    }
}

/// Returns the heading and the text of each version, the newest first.
fn sections(changelog: &str) -> impl Iterator<Item = (&str, &str)> {
    changelog.split("\n## ").skip(1).filter_map(|section| section.split_once('\n'))
}
