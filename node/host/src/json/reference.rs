//! Makes the tables of docs/reference/admin-api.md of the source of the types, and checks the page.

use std::{env, fs, path::Path};

#[test]
fn the_admin_api_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/admin-api.md");
    let page = fs::read_to_string(&path).unwrap().replace("\r\n", "\n");
    let (start, _) = page.split_once(MARK).unwrap();
    let current = format!("{start}{MARK}{}", SOURCES.map(tables).concat());
    if env::var_os("UPDATE_DOCS").is_some() {
        return fs::write(&path, current).unwrap();
    }
    assert!(page == current, "run `UPDATE_DOCS=1 cargo test -p rumormill-host admin_api_page`");
}

/// Returns a section for each public type of a file.
fn tables(source: &str) -> String {
    let mut page = String::new();
    let mut doc = Vec::new();
    let mut serde = "";
    let types = source.lines().map(str::trim).take_while(|line| !line.starts_with("impl"));
    for line in types {
        if let Some(text) = line.strip_prefix("/// ") {
            doc.push(text);
        } else if let Some(attribute) = line.strip_prefix("#[serde(") {
            serde = attribute.trim_end_matches(")]");
        } else if !doc.is_empty() && !line.starts_with("#[") {
            page += &item(line.trim_end_matches([',', ' ', '{']), &doc.join(" "), serde);
            (doc, serde) = (Vec::new(), "");
        }
    }
    page
}

/// Returns the head of a table for a type, or the row for a field or a variant.
fn item(code: &str, doc: &str, serde: &str) -> String {
    let head = |name, columns| format!("\n### {name}\n\n{doc}\n\n{columns}\n|---|---|---|\n");
    if let Some(name) = code.strip_prefix("pub struct ") {
        head(name, "| field | type | meaning |")
    } else if let Some(name) = code.strip_prefix("pub enum ") {
        head(name, "| `event` | fields | meaning |")
    } else if let Some((field, rust)) = code.trim_start_matches("pub ").split_once(": ") {
        match serde.strip_prefix("rename = ").map_or(field, |name| name.trim_matches('"')) {
            _ if serde == "flatten" => format!("| … | the fields of {} | {doc} |\n", kind(rust)),
            name => format!("| `{name}` | {} | {doc} |\n", kind(rust)),
        }
    } else if let Some((variant, rust)) = code.trim_end_matches(')').split_once('(') {
        let name = crate::metrics::snake(&format_args!("{variant}"));
        format!("| `{name}` | {} | {doc} |\n", kind(rust))
    } else {
        String::new()
    }
}

/// Describes a type of Rust in the terms of JSON.
fn kind(rust: &str) -> String {
    match rust.strip_suffix('>').and_then(|rust| rust.split_once('<')) {
        Some(("Option", inner)) => format!("{}, or null", kind(inner)),
        Some(("Vec", inner)) => format!("array of {}", kind(inner)),
        Some(("BTreeMap", inner)) => format!("object of {}", kind(&inner["String, ".len()..])),
        _ => match rust {
            "String" | "FindingKind" | "FindingsOutcome" | "RouteFault" => "string".into(),
            "bool" => "boolean".into(),
            "f64" => "number".into(),
            "u32" | "u64" => "integer".into(),
            name => format!("[{name}](#{})", name.to_lowercase()),
        },
    }
}

/// The line after which the page is generated.
const MARK: &str = "<!-- The rest of this page is generated from node/host/src/json/. -->\n";
const SOURCES: [&str; 11] = [
    include_str!("node.rs"),
    include_str!("member.rs"),
    include_str!("routes.rs"),
    include_str!("state.rs"),
    include_str!("process.rs"),
    include_str!("event.rs"),
    include_str!("agent.rs"),
    include_str!("action.rs"),
    include_str!("admission.rs"),
    include_str!("broker.rs"),
    include_str!("value.rs"),
];
