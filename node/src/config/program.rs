//! The keys that a program sets through the builder.

use super::{
    entry::Entry,
    origin::{Layer, Origin, SourceLocation},
    raw_value::{RawValue, RawValueKind},
    topic_keys,
};

/// Keys and their values, in the order in which they were first set. Nothing is checked yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProgramValues(Vec<(String, RawValue)>);

impl ProgramValues {
    /// Sets a key to a value of any kind, written as after `--set`.
    pub(crate) fn set(&mut self, key: &str, value: &str) {
        *self.value(key) = RawValue::unquoted(value);
    }

    /// Sets a key to a text, which is taken as it is.
    pub(crate) fn set_text(&mut self, key: &str, text: impl Into<String>) {
        *self.value(key) = raw_text(text.into());
    }

    /// Adds texts to the list of a key.
    pub(crate) fn extend(&mut self, key: &str, texts: impl IntoIterator<Item = String>) {
        let value = self.value(key);
        // A value that is no list stays, so that it is reported.
        if let Some(mut items) = value.list() {
            items.extend(texts.into_iter().map(raw_text));
            value.kind = RawValueKind::List(items);
        }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        self.0.iter().cloned().enumerate().map(|(index, (path, raw_value))| {
            let location = SourceLocation { origin: Origin::Program, order: (Layer::Flags, index) };
            Entry { path, location, items: Vec::new(), raw_value, is_section: false }
        })
    }

    fn value(&mut self, key: &str) -> &mut RawValue {
        let key = topic_keys::canonical(key.trim().into());
        let index = self.0.iter().position(|(path, _)| *path == key).unwrap_or_else(|| {
            self.0.push((key, RawValue::unquoted("")));
            self.0.len() - 1
        });
        &mut self.0[index].1
    }
}

fn raw_text(text: String) -> RawValue {
    RawValue { offset: 0, kind: RawValueKind::Text(text) }
}
