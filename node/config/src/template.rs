//! Sample configurations, with comments for each key.

use super::{
    Preset, Settings,
    draft::Draft,
    key::{self, Key, ReloadEffect},
    kind::ConfigKind,
};

/// Returns a sample configuration of a node, as TOML: every key with its meaning, the values that
/// it takes, and its default in this preset, behind a `#` unless it has to be set. The sample can
/// be loaded as it is, and has open admission.
pub fn sample(cluster: &str, preset: Preset) -> String {
    text(Draft::of(Settings::open(cluster, preset)))
}

/// Returns a [`sample`] that chooses no admission. It loads once one is added.
pub fn sample_without_admission(cluster: &str, preset: Preset) -> String {
    let mut draft = Draft::of(Settings::open(cluster, preset));
    draft.admission.open = false;
    text(draft)
}

fn text(mut draft: Draft) -> String {
    let preset = draft.node.preset;
    let text = HEAD.to_owned()
        + &sections(&mut draft, |key| {
            CHOSEN.contains(&key.path) || key.path == "node.preset" && preset != Preset::default()
        });
    #[cfg(feature = "broker")]
    let text = text + HOSTED;
    text + TAIL
}

/// Returns all sections, with the values of `draft`. Keys that are not chosen are comments.
pub(super) fn sections<K: ConfigKind>(
    draft: &mut K,
    is_chosen: impl Fn(&Key<K>) -> bool,
) -> String {
    let mut text = String::new();
    let mut section = "";
    for key in key::all() {
        if key.section() != section {
            section = key.section();
            text.push_str(&headline::<K>(section));
        }
        text.push('\n');
        text.push_str(&row(key, draft, is_chosen(key)));
    }
    text
}

fn headline<K: ConfigKind>(section: &str) -> String {
    match key::find::<K>(section) {
        // TOML allows either the key of this name, or keys below it.
        Some(key) => format!("\n# In place of {} = …:\n# [{section}]\n", key.path),
        None => format!("\n[{section}]\n"),
    }
}

/// Returns the row of a key, with its explanation.
pub(super) fn row<K>(key: &Key<K>, draft: &mut K, is_chosen: bool) -> String {
    let live = if key.reload == ReloadEffect::Live { " (live)" } else { "" };
    let takes = key.field.takes_beside_default();
    let comment = wrapped(&format!("{} Takes {takes}.{live}", key.doc));
    match key.field.show(draft) {
        Some(value) => {
            let prefix = if is_chosen { "" } else { "#" };
            format!("{comment}{prefix}{} = {value}\n", key.name())
        }
        None => format!("{comment}# {} = …\n", key.name()),
    }
}

/// Wraps a text into the lines of a comment.
fn wrapped(text: &str) -> String {
    let mut lines = String::from("#");
    let mut width = 1;
    for word in text.split(' ') {
        if width + 1 + word.chars().count() > WIDTH {
            lines.push_str("\n#");
            width = 1;
        }
        lines.push(' ');
        lines.push_str(word);
        width += 1 + word.chars().count();
    }
    lines + "\n"
}

/// Keys without a default.
const CHOSEN: [&str; 2] = ["admission", "node.cluster"];
const WIDTH: usize = 100;
const HEAD: &str = "\
# The configuration of a node. What stands behind a # without a space has its default, and need not
# be set. A variable such as RUMORMILL__GOSSIP__PACKET overrides gossip.packet here, and a flag such
# as `--set gossip.packet=1400` overrides both. A running node that reads this again takes over what
# is marked (live), unless anything else has changed, too.
";
#[cfg(feature = "broker")]
const HOSTED: &str = "
# Topics of the broker that it hosts, each a table; `rumormill config reference` lists their keys.
# [[topics]]
# name = \"events\"
";
pub(super) const TAIL: &str = "
# Options of transports, which `rumormill transports` lists. Take any value as an address would.
# [transports.tcp]
# nodelay = true
";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{explicit, load};

    fn check(preset: Preset, text: &str) {
        let loaded = load(text).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(explicit(loaded.settings), explicit(Settings::open("a cluster", preset)));
    }

    #[test]
    fn sample_loads_with_the_defaults() {
        for preset in [Preset::Lan, Preset::Wan, Preset::Satellite, Preset::Local] {
            let text = sample("a cluster", preset);
            check(preset, &text);
            let uncommented = text.lines().map(|line| match line.strip_prefix('#') {
                Some(rest) if rest.starts_with(|c: char| c.is_alphabetic()) => rest,
                _ => line,
            });
            let uncommented: Vec<_> = uncommented.collect();
            check(preset, &uncommented.join("\n"));
        }
    }

    #[test]
    fn every_key_is_explained_within_the_width() {
        let text = sample("a cluster", Preset::Lan);
        for key in key::all::<Draft>() {
            let setting = format!("{} = ", key.name());
            assert!(text.contains(&setting), "{}", key.path);
        }
        let longest =
            text.lines().filter(|line| line.starts_with("# ")).max_by_key(|it| it.chars().count());
        assert!(longest.is_some_and(|line| line.chars().count() <= WIDTH), "{longest:?}");
    }
}
