//! The key `node.tags`, which is a list of `NAME=VALUE` or a table. Each source adds to those before it.

use std::collections::BTreeMap;

use rumormill_state::{MAX_TAG_NAME, MAX_TAG_VALUE, parse_tag};

use super::{
    rule::{InvalidValue, Rule},
    sources::Entry,
    value::{RawValue, RawValueKind, Value},
};

pub(super) const KEY: &str = "node.tags";

/// The rule for a list of tags.
pub(super) struct Tags;

impl Rule for Tags {
    type Value = BTreeMap<Box<str>, Box<str>>;

    fn takes(&self) -> String {
        format!("a list of up to {MAX_TAGS} tags, as in [\"role=search\"], or a table")
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Self::Value> {
        let Some(items) = from.list().filter(|items| items.len() <= MAX_TAGS) else {
            invalid.push(InvalidValue::malformed(from, self));
            return None;
        };
        let mut tags = BTreeMap::new();
        for item in &items {
            match item.text().and_then(|text| parse_tag(text).ok()) {
                Some((name, value)) => _ = tags.insert(name.into(), value.into()),
                None => invalid.push(InvalidValue::refused(item, problem())),
            }
        }
        Some(tags)
    }

    fn assign(&self, value: Self::Value, into: &mut Self::Value) {
        into.extend(value);
    }

    fn show(&self, tags: &Self::Value) -> Option<Value> {
        let texts = tags.iter().map(|(name, value)| Value::text(format_args!("{name}={value}")));
        Some(Value::List(texts.collect()))
    }
}

/// Turns an entry of the table, such as `node.tags.role`, into a list of one tag.
pub(super) fn to_list(entry: &mut Entry) {
    let Some(name) = entry.path.strip_prefix(KEY).and_then(|rest| rest.strip_prefix('.')) else {
        return;
    };
    let name = name.trim_matches('"');
    let raw = &entry.raw_value;
    let value = raw.text().or_else(|| raw.number()).map(str::to_owned);
    let value = value.or_else(|| raw.boolean().map(|value| value.to_string()));
    let kind = match value.filter(|_| !name.contains('=')) {
        Some(value) => RawValueKind::Text(format!("{name}={value}")),
        None => raw.kind.clone(),
    };
    entry.raw_value.kind = RawValueKind::List(vec![RawValue { offset: raw.offset, kind }]);
    entry.path = KEY.into();
    entry.items = Vec::new();
    entry.is_section = false;
}

fn problem() -> String {
    format!(
        "is no tag; write NAME=VALUE, with a name of 1 to {MAX_TAG_NAME} letters, digits and '_-./', and \
         a value of up to {MAX_TAG_VALUE} bytes without control characters"
    )
}

/// The tags in one list.
const MAX_TAGS: usize = 128;

#[cfg(test)]
mod tests {
    use crate::{Sources, tests::load_sources};

    fn load(tags: &str, flags: &[&str]) -> Result<Vec<String>, String> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.toml");
        std::fs::write(&file, format!("admission = 'open'\n[node]\ncluster = 'c'\n{tags}"))
            .unwrap();
        let sources = Sources {
            file: Some(file),
            environment: vec![("RUMORMILL__NODE__TAGS__RACK".into(), "r7".into())],
            flags: flags.iter().map(|flag| (*flag).into()).collect(),
        };
        let loaded = load_sources(&sources).map_err(|error| error.to_string())?;
        Ok(loaded
            .settings
            .node
            .tags
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect())
    }

    #[test]
    fn each_source_adds_to_a_list_or_a_table() {
        let expected = ["a.b/c=true", "rack=r7", "role=db", "weight=3", "zone=b"];
        for tags in [
            "tags = ['role=db', 'zone=a', 'weight=3', 'a.b/c=true']",
            "[node.tags]\nrole = 'db'\nzone = 'a'\nweight = 3\n'a.b/c' = true",
        ] {
            assert_eq!(load(tags, &["node.tags=zone=b"]).unwrap(), expected);
        }
    }

    #[test]
    fn an_invalid_tag_is_reported_with_its_line() {
        for tags in ["tags = ['role']", "tags.'a b' = 'c'", "tags.role = ['db']", "tags.a.b = 'c'"]
        {
            let error = load(tags, &[]).unwrap_err();
            assert!(
                error.contains("node.toml:4: node.tags") && error.contains("is no tag"),
                "{error}"
            );
        }
    }
}
