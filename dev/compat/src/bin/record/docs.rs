//! What rustdoc says of a crate, as JSON.

use serde_json::Value;

/// A crate as rustdoc describes it.
pub(crate) struct Docs {
    /// The path of the crate's root in a program.
    pub(crate) name: String,
    json: Value,
}

impl Docs {
    /// Takes what rustdoc has written about the crate `name`.
    ///
    /// # Errors
    /// The text is not JSON, or in a format that this program does not read.
    pub(crate) fn parse(name: &str, text: &str) -> Result<Self, String> {
        let json: Value =
            serde_json::from_str(text).map_err(|error| format!("the docs of {name}: {error}"))?;
        match json["format_version"].as_u64() {
            Some(FORMAT) => Ok(Self { name: name.into(), json }),
            other => Err(format!(
                "rustdoc writes format {other:?}, this program reads {FORMAT}; \
                 look up what changed, adapt it, and set FORMAT"
            )),
        }
    }

    /// The module that is the crate itself.
    pub(crate) fn root(&self) -> &Value {
        self.item(&self.json["root"]).unwrap_or(&Value::Null)
    }

    /// An item of this crate; `None` if it is private, hidden or another crate's.
    pub(crate) fn item(&self, id: &Value) -> Option<&Value> {
        self.json["index"].get(id.to_string()).filter(|item| item["crate_id"] == 0)
    }

    /// Where an item of any crate is defined, which need not be a path that users can write.
    pub(crate) fn definition(&self, id: &Value) -> Option<String> {
        let path = list(&self.json["paths"].get(id.to_string())?["path"]);
        Some(path.iter().map(text).collect::<Vec<_>>().join("::"))
    }

    /// Every `impl` of this crate, in the order in which rustdoc numbered them.
    pub(crate) fn impls(&self) -> Vec<&Value> {
        let items = self.json["index"].as_object().into_iter().flat_map(|index| index.values());
        let mut impls: Vec<&Value> = items
            .filter(|item| item["crate_id"] == 0 && kind(&item["inner"]).0 == "impl")
            .collect();
        impls.sort_by_key(|item| item["id"].as_u64());
        impls
    }
}

/// The name of an enum's variant and what is in it, as serde writes them.
pub(crate) fn kind(value: &Value) -> (&str, &Value) {
    match value {
        Value::String(name) => (name, &Value::Null),
        Value::Object(fields) => {
            fields.iter().next().map_or(("", &Value::Null), |(name, body)| (name, body))
        }
        _ => ("", &Value::Null),
    }
}

/// The elements of an array; none if it is something else.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The text of a string; empty if it is something else.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Whether an item has the attribute `#[non_exhaustive]`.
pub(crate) fn is_non_exhaustive(item: &Value) -> bool {
    list(&item["attrs"]).iter().any(|attribute| attribute == "non_exhaustive")
}

/// The version of rustdoc's format that is read here.
const FORMAT: u64 = 57;
