//! Makes docs/reference/transport-options.md of the factories of the transports, and checks the page.

use std::{collections::BTreeMap, env, fs, path::Path};

use rumormill::transport::Factory;

/// The sections of transports that this build lacks stay as they are.
#[test]
fn the_page_of_transport_options_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/transport-options.md");
    let page = fs::read_to_string(&path).unwrap().replace("\r\n", "\n");
    let mut parts = page.split("\n## ");
    let start = parts.next().unwrap();
    let mut sections: BTreeMap<_, _> =
        parts.map(|section| (section.lines().next().unwrap(), section.to_owned())).collect();
    let registry = rumormill::registry().unwrap();
    let own = registry.factories().filter(|one| one.provider.starts_with("rumormill-transport-"));
    sections.extend(own.map(|factory| (factory.scheme, section(factory))));
    let current = sections.values().fold(start.to_owned(), |page, text| page + "\n## " + text);
    if env::var_os("UPDATE_DOCS").is_some() {
        return fs::write(&path, current).unwrap();
    }
    assert!(page == current, "run `UPDATE_DOCS=1 cargo test -p rumormill transport_options`");
}

fn section(factory: &Factory) -> String {
    let rows = factory.options.iter().map(|option| {
        let default = match option.default {
            "" => String::new(),
            default => format!("`{default}`"),
        };
        format!("| `{}` | {default} | {} |\n", option.name, option.doc.replace('|', "\\|"))
    });
    let rows: String = rows.collect();
    format!("{}\n\n| option | default | meaning |\n|---|---|---|\n{rows}", factory.scheme)
}
