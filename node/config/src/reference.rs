//! The reference page, made from the table.

use std::collections::BTreeMap;

use super::{
    Preset, Settings,
    draft::Draft,
    key::{self, Key, ReloadEffect},
    kind::ConfigKind,
    preset::PRESETS,
};
#[cfg(feature = "broker")]
use super::{broker, topic};

/// Returns the reference of all keys in Markdown, which is docs/reference/configuration.md.
pub fn reference() -> String {
    let node = sections(default);
    let page = format!("{HEAD}{node}{TAIL}");
    #[cfg(feature = "broker")]
    let page = page + TOPICS + &topic_rows() + BROKER + &broker_sections();
    page
}

#[cfg(feature = "broker")]
fn topic_rows() -> String {
    let mut default = topic::Draft::default();
    let rows = topic::KEYS.iter().map(|key| {
        let default = match (key.path, key.field.show(&mut default)) {
            ("name", _) => "none: choose".into(),
            (_, Some(value)) => format!("`{value}`"),
            (_, None) => "none".into(),
        };
        row(key, &default)
    });
    rows.collect()
}

#[cfg(feature = "broker")]
fn broker_sections() -> String {
    sections(|key: &Key<broker::Draft>| {
        let value = key.field.show(&mut broker::Draft::default());
        value.map_or_else(|| "none".into(), |value| format!("`{value}`"))
    })
}

fn sections<K: ConfigKind>(default: impl Fn(&Key<K>) -> String) -> String {
    let mut text = String::new();
    let mut section = None;
    for key in key::all() {
        let top = key.path.split_once('.').map_or("", |(top, _)| top);
        if section != Some(top) {
            section = Some(top);
            text.push_str(&headline(top));
        }
        text.push_str(&row(key, &default(key)));
    }
    text
}

fn headline(section: &str) -> String {
    let title = match section {
        "" => "Before all sections".into(),
        section => format!("[{section}]"),
    };
    let note = if section == "pool" { POOL } else { "" };
    format!("\n## {title}\n{note}{COLUMNS}")
}

fn row<K>(key: &Key<K>, default: &str) -> String {
    let change = match key.reload {
        ReloadEffect::Live => "live",
        ReloadEffect::Restart => "restart",
    };
    let path = key.path;
    let takes = cell(&key.field.takes_beside_default());
    let meaning = cell(key.doc);
    format!("| `{path}` | {takes} | {} | {change} | {meaning} |\n", cell(default))
}

/// Returns the default of a key, and those of presets that have another one.
fn default(key: &Key<Draft>) -> String {
    if ["admission", "node.cluster"].contains(&key.path) {
        return "none: choose".into();
    }
    let default_of = |preset| {
        let mut draft = Draft::of(Settings::open("", preset));
        draft.node.preset = Preset::default();
        key.field.show(&mut draft)
    };
    let Some(lan) = default_of(Preset::Lan) else { return "none".into() };
    let mut others: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (name, preset) in PRESETS {
        match default_of(*preset) {
            Some(value) if value != lan => others.entry(value.to_string()).or_default().push(name),
            _ => (),
        }
    }
    let others = others.iter().map(|(value, names)| format!("; {}: `{value}`", names.join(", ")));
    format!("`{lan}`{}", others.collect::<String>())
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

const POOL: &str = "
These keys limit the `Pool` of `Endpoint::pool`, which lends raw connections to a program. Gossip and calls do not use it: `endpoint.max_conns` and `endpoint.idle` limit their connections.
";

const COLUMNS: &str = "
| key | takes | default | change | meaning |
|---|---|---|---|---|
";
const HEAD: &str = r#"# Configuration of a node

This page lists every key. `rumormill config reference` prints it.

- A file in TOML says `probe_interval = "2s"` under `[gossip]`. It is named by `--config FILE`, or by the
  variable `RUMORMILL_CONFIG`. It may be `-` or another pipe, which a running node cannot read again.
- The environment overrides the file: `RUMORMILL__GOSSIP__PROBE_INTERVAL=2s`.
- Flags override both: `--set gossip.probe_interval=2s`.

In variables and flags, text has no quotes, and commas separate the items of a list. Durations have units
from `d` to `ms`, as in `"1m30s"`; sizes have `KiB`, `MiB`, `GiB`, or `kB`, `MB`, `GB` for thousands. `"off"`
stands for none, where none is allowed. Keywords may be in upper case. Relative paths begin at the directory
in which the program is started.

`rumormill config check` reports everything that is wrong, each with its file and line; `config print` shows
each value and where it comes from; `config default` writes a file to begin with.

A reload applies the keys that are marked *live*. If a key that is marked *restart* has changed, too, it applies
none; `config check FILE --against OLD` shows that beforehand. Credentials, revocations, admission and access
lists take effect even then, unless they admit strangers. Where a default depends on `node.preset`, that of
`lan` comes first, and those of the other presets follow.
"#;
const TAIL: &str = r#"
## [transports.SCHEME]

| key | takes | default | change | meaning |
|---|---|---|---|---|
| `transports.SCHEME.OPTION` | true or false, a number, or text | that of the transport | restart | An option of a transport, which takes what its addresses take: `rumormill transports` lists all, with their defaults. |
"#;

#[cfg(feature = "broker")]
const TOPICS: &str = r#"
## [[topics]]

Each `[[topics]]` table is one broker topic, of a broker or of a node whose `broker.listen` is set. Errors,
variables and flags name a topic by its number, from 0: `topics[2].policy`, `RUMORMILL__TOPICS__2__POLICY=block`,
`--set topics[2].policy=block`. A list of names in a variable or a flag adds topics to those of the file:
`topics=events,tasks:queue`. A reload adds, removes and changes topics by name, whatever their order. To change
the `routing` of a topic, remove it with one reload, and add it again with another.

| key | takes | default | change | meaning |
|---|---|---|---|---|
"#;
#[cfg(feature = "broker")]
const BROKER: &str = r#"
# Configuration of a broker

A broker that is no node (`rumormill broker`) has these keys, besides `[[topics]]` and `[transports.SCHEME]` from
above. Files, variables and flags are the same. `config check`, `config print` and `config default --broker` work
for brokers, too. They treat a file as a broker's if it has `[server]` or `[performance]`, if it has topics and no
key of a node, or if you pass `--broker`.
"#;

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(feature = "broker")]
    #[test]
    fn the_page_in_docs_is_current() {
        let page = include_str!("../../../docs/reference/configuration.md");
        assert!(
            page == reference(),
            "docs/reference/configuration.md is not current; run `cargo run -p rumormill -- config reference \
             > docs/reference/configuration.md`"
        );
    }

    #[test]
    fn reference_has_a_row_for_every_key_with_its_default() {
        let page = reference();
        let mut draft = Draft::of(Settings::open("", Preset::Lan));
        for key in key::all::<Draft>() {
            let start = format!("| `{}` | ", key.path);
            let row = page.lines().find(|line| line.starts_with(&start));
            let row = row.unwrap_or_else(|| panic!("no row for {}", key.path));
            let default = match key.field.show(&mut draft) {
                Some(value) if !["admission", "node.cluster"].contains(&key.path) => {
                    format!("| `{value}`")
                }
                _ => "| none".into(),
            };
            assert!(row.contains(&default), "{row}");
        }
    }
}
