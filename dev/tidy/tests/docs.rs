//! Checks that the links of all pages work, and that the pages contain what readers look for first.

use std::collections::HashSet;

use rumormill_tidy::{Finding, assert_clean, markdown, tree};

#[test]
fn every_link_leads_somewhere() {
    let root = tree::root();
    assert_clean(tree::files("md").iter().flat_map(|page| markdown::dead_links(page, &root)));
}

#[test]
fn the_pages_have_what_readers_look_for() {
    assert!(tree::text("README.md").contains("cargo test --workspace"), "say how to test");
}

#[test]
fn the_tests_that_pages_name_exist() {
    let sources: Vec<_> = ["rs", "js", "ts"].into_iter().flat_map(tree::files).collect();
    let words: HashSet<_> = sources.iter().flat_map(|file| words(&file.text)).collect();
    let mut missing = Vec::new();
    for page in tree::files("md") {
        for (line, text) in (1..).zip(page.text.lines()) {
            let code = text.split('`').skip(1).step_by(2);
            for name in code.filter(|code| is_test(code) && !words.contains(code)) {
                let wrong = format!("there is no `{name}`");
                missing.push(Finding::new(&page.path, line, wrong, "write its present name"));
            }
        }
    }
    assert_clean(missing);
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
}

/// Whether code is the name of a test. Only tests have names of four words and more.
fn is_test(code: &str) -> bool {
    let is_name = code.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '_'));
    is_name && 3 < code.split('_').count()
}
