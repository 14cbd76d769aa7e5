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

/// The first section is left out, since the commit of a release cannot contain its own hash.
#[test]
fn earlier_sections_name_the_commits_that_are_tested_as_releases() {
    let script = tree::text(".ci/releases");
    let rows = script.lines().skip_while(|line| *line != "releases=(").skip(1);
    let rows = rows.take_while(|line| *line != ")");
    let mut releases: Vec<_> =
        rows.filter_map(|row| row.trim().trim_matches('\'').split_once(' ')).collect();
    let changelog = tree::text("CHANGELOG.md");
    for (version, text) in sections(&changelog).skip(1) {
        assert_ne!(version, VERSION, "{version} is released: give the workspace the next version");
        let commit = text.strip_prefix("\nCommit `").and_then(|rest| rest.split_once("`.\n"));
        let (commit, _) = commit.unwrap_or_else(|| panic!("begin {version} with its commit"));
        let (name, hash) = releases.pop().unwrap_or_else(|| panic!(".ci/releases lacks {version}"));
        assert!(version == name || version == format!("{name}.0"), "{version} is not {name}");
        assert!(commit.len() >= 7 && hash.starts_with(commit), "{version}: {commit} is not {hash}");
    }
    assert_eq!(releases, [], "CHANGELOG.md has no sections for these releases");
}

/// A filter that matches no test would pass.
#[test]
fn each_release_has_its_mixed_clusters_tested() {
    let file = "dev/compat/tests/mixed_versions/main.rs";
    let text = tree::text(file);
    for (version, _) in sections(&tree::text("CHANGELOG.md")).skip(1) {
        let module =
            format!("v{}", version.strip_suffix(".0").unwrap_or(version).replace('.', "_"));
        // As a whole name, since `v0_10` begins with `v0_1`.
        let mut names = text.split([' ', '(', ',', ';']);
        assert!(names.any(|name| name == module), "{file} lacks the module {module}");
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
