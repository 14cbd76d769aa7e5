//! Functions that are compiled and never called: each is a use of a public item.

use std::{collections::BTreeSet, iter};

use serde_json::Value;

use crate::{
    docs::{kind, list, text},
    types::Scope,
};

/// A function that compiles while what it uses is there.
#[derive(Clone, Default)]
pub(crate) struct Function {
    /// The public path that it uses.
    pub(crate) path: String,
    /// Whether it is `const`.
    pub(crate) is_const: bool,
    /// What it is generic over.
    pub(crate) generics: Generics,
    /// Names and types of its parameters.
    pub(crate) inputs: Vec<(String, String)>,
    /// The type that it returns; empty for none.
    pub(crate) output: String,
    /// The statements of its body.
    pub(crate) body: String,
}

/// Parameters in angle brackets, and conditions behind `where`.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Generics {
    /// Lifetimes.
    pub(crate) lifetimes: Vec<String>,
    /// Types and constants.
    pub(crate) types: Vec<String>,
    /// Conditions.
    pub(crate) conditions: Vec<String>,
}

impl Generics {
    /// Generics as rustdoc describes them.
    ///
    /// # Errors
    /// What cannot be written as Rust text.
    pub(crate) fn of(scope: &Scope<'_>, generics: &Value) -> Result<Self, String> {
        let mut all = Self::default();
        for parameter in list(&generics["params"]) {
            all.add(scope, text(&parameter["name"]), &parameter["kind"])?;
        }
        for predicate in list(&generics["where_predicates"]) {
            let (kind, body) = kind(predicate);
            let subject = match kind {
                "bound_predicate" => scope.ty(&body["type"])?,
                other => return Err(format!("a condition of the kind `{other}`")),
            };
            all.conditions.push(format!("{subject}: {}", scope.bounds(&body["bounds"])?));
        }
        Ok(all)
    }

    fn add(&mut self, scope: &Scope<'_>, name: &str, parameter: &Value) -> Result<(), String> {
        match kind(parameter) {
            ("const", body) => {
                self.types.push(format!("const {name}: {}", scope.ty(&body["type"])?));
            }
            ("lifetime", _) => self.lifetimes.push(name.into()),
            // It stands where it is used, as `impl Trait`.
            ("type", body) if body["is_synthetic"] == true => (),
            ("type", body) => self.types.push(match scope.bounds(&body["bounds"])? {
                bounds if bounds.is_empty() => name.into(),
                bounds => format!("{name}: {bounds}"),
            }),
            (other, _) => return Err(format!("a parameter of the kind `{other}`")),
        }
        Ok(())
    }

    /// These and others behind them.
    pub(crate) fn and(mut self, others: Self) -> Self {
        self.lifetimes.extend(others.lifetimes);
        self.types.extend(others.types);
        self.conditions.extend(others.conditions);
        self
    }

    /// The names alone, as arguments in angle brackets.
    pub(crate) fn arguments(&self) -> String {
        let name = |parameter: &String| {
            let name = parameter.trim_start_matches("const ");
            name.split(':').next().unwrap_or_default().to_owned()
        };
        angle(self.lifetimes.iter().cloned().chain(self.types.iter().map(name)))
    }
}

impl Function {
    /// Its code, under a name that is not `taken` in its module, and is from then on.
    pub(crate) fn code(&self, taken: &mut BTreeSet<String>) -> String {
        let name = identifier(&self.path);
        let numbered = (2..).map(|number| format!("{name}_{number}"));
        let mut names = iter::once(name.clone()).chain(numbered);
        let name = names.find(|name| taken.insert(name.clone())).unwrap_or_default();
        let Generics { lifetimes, types, conditions } = &self.generics;
        let keyword = if self.is_const { "const fn" } else { "fn" };
        let generics = angle(lifetimes.iter().chain(types).cloned());
        let inputs: Vec<_> = self.inputs.iter().map(|(name, ty)| format!("{name}: {ty}")).collect();
        let inputs = inputs.join(", ");
        let output = prefixed(" -> ", &self.output);
        let conditions = prefixed(" where ", &conditions.join(", "));
        format!("{keyword} {name}{generics}({inputs}){output}{conditions} {{ {} }}", self.body)
    }
}

/// The text with something in front of it, if there is one.
fn prefixed(prefix: &str, text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{prefix}{text}") }
}

/// `_endpoint_contact` for `rumormill_endpoint::Endpoint::contact`: with the underscore, the compiler
/// does not mind that nothing calls it.
fn identifier(path: &str) -> String {
    let path = path.split_once("::").map_or(path, |(_, path)| path);
    format!("_{}", path.split("::").map(snake).collect::<Vec<_>>().join("_"))
}

/// `peer_info` for `PeerInfo`, `max_name` for `MAX_NAME`.
pub(crate) fn snake(name: &str) -> String {
    if KEYWORDS.contains(&&*name.to_lowercase()) {
        return format!("{}_", name.to_lowercase());
    }
    if !name.contains(char::is_lowercase) {
        return name.to_lowercase();
    }
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

fn angle(parts: impl Iterator<Item = String>) -> String {
    let parts: Vec<_> = parts.collect();
    if parts.is_empty() { String::new() } else { format!("<{}>", parts.join(", ")) }
}

/// Words that nothing can be called, and types are.
const KEYWORDS: &[&str] = &["box", "match", "move", "ref", "type"];
