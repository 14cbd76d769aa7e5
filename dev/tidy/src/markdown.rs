//! The links and the blocks of code in Markdown pages.

use std::{fs, path::Path};

use crate::{Finding, tree::File};

/// Returns a finding for each link of a page that leads to no file or no heading below `root`.
/// Links with a scheme are not checked.
pub fn dead_links(page: &File, root: &Path) -> Vec<Finding> {
    let remedy = "correct it, or write what it promises";
    let dead = links(&page.text).into_iter().filter(|(_, to)| !is_live(root, &page.path, to));
    let finding =
        |(line, to)| Finding::new(&page.path, line, format!("the link `{to}` is dead"), remedy);
    dead.map(finding).collect()
}

/// Returns the blocks of Rust in a page, each with the line of its opening fence.
pub fn rust_blocks(text: &str) -> Vec<(usize, String)> {
    let mut lines = (1..).zip(text.lines());
    let mut blocks = Vec::new();
    while let Some((line, _)) = lines.find(|(_, text)| text.starts_with("```rust")) {
        let code = lines.by_ref().map(|(_, text)| text).take_while(|text| *text != "```");
        blocks.push((line, code.flat_map(|text| [text, "\n"]).collect()));
    }
    blocks
}

fn is_live(root: &Path, page: &str, to: &str) -> bool {
    if to.contains("://") || to.starts_with("mailto:") {
        return true;
    }
    let (path, anchor) = to.split_once('#').unwrap_or((to, ""));
    let page = root.join(page);
    let target = if path.is_empty() { page } else { page.with_file_name("").join(path) };
    let (Ok(root), Ok(target)) = (root.canonicalize(), target.canonicalize()) else { return false };
    let has_heading = || {
        let text = fs::read_to_string(&target).unwrap_or_default();
        anchors(&text).iter().any(|found| found == anchor)
    };
    let is_page = target.extension().is_some_and(|extension| extension == "md");
    target.starts_with(root) && (anchor.is_empty() || !is_page || has_heading())
}

/// Returns the line and target of every link, both `[text](target)` and `[name]: target`.
fn links(text: &str) -> Vec<(usize, String)> {
    let links = prose(text).flat_map(|(line, text)| {
        let text: String = text.split('`').step_by(2).collect();
        let named = text.trim().strip_prefix('[').and_then(|text| text.split_once("]: "));
        let targets = text.split("](").skip(1).chain(named.map(|(_, to)| to));
        targets.map(|to| (line, target(to))).collect::<Vec<_>>()
    });
    links.collect()
}

fn target(text: &str) -> String {
    text.split([')', ' ']).next().unwrap_or_default().trim_matches(['<', '>']).into()
}

/// Returns the anchors of all headings. Repeated ones are numbered from the second on.
fn anchors(text: &str) -> Vec<String> {
    let mut anchors: Vec<String> = Vec::new();
    for (_, heading) in prose(text).filter(|(_, line)| line.starts_with('#')) {
        let heading = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        let is_kept = |letter: &char| letter.is_alphanumeric() || "-_".contains(*letter);
        let anchor: String = heading.chars().filter(is_kept).collect();
        let numbered = (1..).map(|n| format!("{anchor}-{n}"));
        let mut names = std::iter::once(anchor.clone()).chain(numbered);
        anchors.extend(names.find(|name| !anchors.contains(name)));
    }
    anchors
}

/// Returns the lines outside of fenced blocks, counted from 1.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut fenced = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let fence = line.trim_start().starts_with("```");
        fenced ^= fence;
        !fence && !fenced
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree;

    #[test]
    fn dead_links_are_reported() {
        let is_live = |to| is_live(&tree::root(), "docs/guide/nats.md", to);
        for live in [
            "broker.md",
            "./",
            "../../README.md#license",
            "../../dev/tidy/Cargo.toml#L1",
            "https://a",
        ] {
            assert!(is_live(live), "{live}");
        }
        for dead in ["README.md", "../../README.md#no", "#no", "/README.md", "../../.."] {
            assert!(!is_live(dead), "{dead}");
        }
    }

    #[test]
    fn links_in_code_are_ignored() {
        let text = "```\n[a](b)\n```\n`[c](d)` [e](f \"E\"), ![`g`](<h>)\n\n[i]: j";
        let expected = [(4, "f"), (4, "h"), (6, "j")].map(|(line, to)| (line, to.to_owned()));
        assert_eq!(links(text), expected);
    }

    #[test]
    fn anchors_are_headings() {
        let text = "# Wire\n## The `Ack` frame, again\n## Wire\n```\n# no\n```\n";
        assert_eq!(anchors(text), ["wire", "the-ack-frame-again", "wire-1"]);
    }
}
