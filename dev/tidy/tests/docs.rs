//! Checks that the links and the code of all pages work, and that the pages contain what readers look for first.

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
fn no_page_has_lines_that_only_rustdoc_hides() {
    let mut hidden = Vec::new();
    for page in tree::files("md") {
        for (line, code) in markdown::rust_blocks(&page.text) {
            if code.lines().map(str::trim).any(|text| text == "#" || text.starts_with("# ")) {
                let wrong = "this block has a hidden line, which a forge shows";
                hidden.push(Finding::new(&page.path, line, wrong, "write a whole function"));
            }
        }
    }
    assert_clean(hidden);
}

#[test]
fn the_blocks_of_the_tutorial_are_its_example() {
    let example = tree::text("examples/src/bin/counter.rs");
    let start = example.find("\nuse ").expect("the example has imports") + 1;
    assert_eq!(code_of("docs/guide/tutorial.md"), example[start..]);
}

/// The README has longer lines than rustfmt allows, so white space does not count.
#[test]
fn hello_is_the_node_of_the_readme() {
    let readme = tree::text("README.md");
    let section = readme.split("\n## ").find(|section| section.starts_with("Calls and topics\n"));
    let blocks = markdown::rust_blocks(section.expect("the README has a section on calls"));
    let (_, program) = blocks.first().expect("the section has a program");
    let example = tree::text("examples/src/bin/hello.rs");
    let start = example.find("\nuse ").expect("the example has imports");
    let [program, example] =
        [program, &example[start..]].map(|code| code.split_whitespace().collect::<String>());
    assert_eq!(program, example, "copy the README's program to examples/src/bin/hello.rs");
}

#[test]
fn each_example_can_be_copied_alone() {
    let mut findings = Vec::new();
    for file in tree::files("rs").iter().filter(|file| file.path.starts_with("examples/src/bin/")) {
        for (line, text) in (1..).zip(file.text.lines()) {
            if text.contains("rumormill_") || text.starts_with("#[path") {
                let remedy = "use only the crate `rumormill` and the example's own code";
                findings.push(Finding::new(&file.path, line, text.trim(), remedy));
            }
        }
    }
    assert_clean(findings);
}

#[test]
fn both_readmes_show_the_same_program() {
    assert_eq!(code_of("README.md"), code_of("rumormill/README.md"));
}

#[test]
fn the_figures_of_the_readme_are_those_that_were_measured() {
    let (readme, page) = (tree::text("README.md"), tree::text("docs/reference/performance.md"));
    let section = readme.split("\n## ").find(|section| section.starts_with("Figures"));
    let lines = section.expect("the README has figures").lines();
    let rows: Vec<_> = lines.filter(|line| line.starts_with("| ")).skip(1).collect();
    assert!((1..=6).contains(&rows.len()), "the README's table needs one to six rows");
    for row in rows {
        assert!(page.lines().any(|line| line == row), "performance.md lacks the row {row}");
    }
}

#[test]
fn all_pages_name_the_same_layers() {
    let layers_of = |page: &str| -> Vec<String> {
        let text = tree::text(page).replace("//! ", "");
        let table = text.lines().skip_while(|line| !line.starts_with("| layer |"));
        let rows = table.take_while(|line| line.starts_with('|')).skip(2);
        let name = |row: &str| row.split(char::is_whitespace).nth(1).map(str::to_owned);
        rows.filter_map(name).collect()
    };
    let layers = layers_of("ARCHITECTURE.md");
    assert!(!layers.is_empty(), "ARCHITECTURE.md has no table of layers");
    for page in ["docs/guide/concepts.md", "rumormill/src/lib.rs"] {
        assert_eq!(layers_of(page), layers, "{page} differs from ARCHITECTURE.md");
    }
}

#[test]
fn the_table_of_features_has_each_feature() {
    let (manifest, page) =
        (tree::text("rumormill/Cargo.toml"), tree::text("rumormill/features.md"));
    let section = manifest.split("\n[").find(|section| section.starts_with("features]"));
    let lines = section.expect("the crate has features").lines();
    let features = lines.filter_map(|line| Some(line.split_once(" = [")?.0));
    let listed: String = page.lines().filter_map(|line| line.split('|').nth(1)).collect();
    for feature in features.filter(|feature| *feature != "default") {
        assert!(listed.contains(&format!("`{feature}`")), "add {feature} to rumormill/features.md");
    }
}

fn code_of(page: &str) -> String {
    let blocks = markdown::rust_blocks(&tree::text(page));
    assert!(!blocks.is_empty(), "{page} has no block of Rust");
    blocks.into_iter().map(|(_, code)| code).collect::<Vec<_>>().join("\n")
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

#[test]
fn the_tests_that_the_rules_of_starvation_name_exist() {
    let rules = tree::text("core/endpoint/src/restraint.rs");
    let names: Vec<_> = rules.split('`').filter(|code| is_test(code)).collect();
    assert!(!names.is_empty(), "each rule names its test");
    let sources = tree::files("rs");
    for name in names {
        let head = format!("fn {name}(");
        assert!(sources.iter().any(|file| file.text.contains(&head)), "there is no `{name}`");
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
}

/// Whether code is the name of a test. Only tests have names of four words and more.
fn is_test(code: &str) -> bool {
    let is_name = code.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '_'));
    is_name && 3 < code.split('_').count()
}
