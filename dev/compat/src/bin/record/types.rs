//! Types, bounds and generics as Rust text.

use serde_json::Value;

use crate::{
    docs::{Docs, kind, list, text},
    paths::Paths,
};

/// Rust text, or what it is that cannot be written as such.
pub(crate) type Text = Result<String, String>;

/// What types are written for.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// The crate whose types they are.
    pub(crate) docs: &'a Docs,
    /// What users call them.
    pub(crate) paths: &'a Paths,
    /// What `Self` stands for.
    pub(crate) this: &'a str,
    /// The name for lifetimes that have none; empty to leave them so.
    pub(crate) elided: &'a str,
}

impl Scope<'_> {
    /// A type.
    pub(crate) fn ty(&self, ty: &Value) -> Text {
        let (kind, body) = kind(ty);
        match kind {
            "array" => Ok(format!("[{}; {}]", self.ty(&body["type"])?, text(&body["len"]))),
            "borrowed_ref" => self.reference(body),
            "dyn_trait" => self.object(body),
            "function_pointer" => self.pointer(&body["sig"]),
            "generic" if body == "Self" => Ok(self.this.into()),
            "generic" => Ok(text(body).into()),
            "impl_trait" => Ok(format!("impl {}", self.bounds(body)?)),
            "primitive" if body == "never" => Ok("!".into()),
            "primitive" => Ok(text(body).into()),
            "qualified_path" => self.associated(body),
            "resolved_path" => self.path(body),
            "slice" => Ok(format!("[{}]", self.ty(body)?)),
            "tuple" => Ok(tuple(&self.types(body)?)),
            other => Err(format!("a type of the kind `{other}`")),
        }
    }

    fn types(&self, types: &Value) -> Result<Vec<String>, String> {
        list(types).iter().map(|ty| self.ty(ty)).collect()
    }

    /// A path to a type or a trait, with its arguments.
    pub(crate) fn path(&self, path: &Value) -> Text {
        let definition = self.docs.definition(&path["id"]);
        let definition = definition.ok_or_else(|| format!("`{}`", text(&path["path"])))?;
        let arguments = self.arguments(&path["args"])?;
        Ok(format!("{}{arguments}", self.paths.spell(&definition)))
    }

    /// Bounds, with a plus between them.
    pub(crate) fn bounds(&self, bounds: &Value) -> Text {
        let bounds: Result<Vec<_>, _> =
            list(bounds).iter().map(|bound| self.bound(bound)).collect();
        Ok(bounds?.join(" + "))
    }

    fn reference(&self, body: &Value) -> Text {
        let lifetime = body["lifetime"].as_str().unwrap_or(self.elided);
        let gap = if lifetime.is_empty() { "" } else { " " };
        let mutable = if body["is_mutable"] == true { "mut " } else { "" };
        let target = self.ty(&body["type"])?;
        let is_sum =
            target.contains(" + ") && (target.starts_with("dyn ") || target.starts_with("impl "));
        let target = if is_sum { format!("({target})") } else { target };
        Ok(format!("&{lifetime}{gap}{mutable}{target}"))
    }

    fn object(&self, body: &Value) -> Text {
        let traits = list(&body["traits"]).iter().map(|bound| self.bound_to(bound));
        let mut parts = traits.collect::<Result<Vec<_>, _>>()?;
        parts.extend(body["lifetime"].as_str().map(Into::into));
        Ok(format!("dyn {}", parts.join(" + ")))
    }

    fn pointer(&self, signature: &Value) -> Text {
        let inputs = list(&signature["inputs"]).iter().map(|input| self.ty(&input[1]));
        let inputs = inputs.collect::<Result<Vec<_>, _>>()?.join(", ");
        Ok(format!("fn({inputs}){}", self.output(&signature["output"])?))
    }

    /// ` -> T`, or nothing.
    fn output(&self, output: &Value) -> Text {
        match output {
            Value::Null => Ok(String::new()),
            ty => Ok(format!(" -> {}", self.ty(ty)?)),
        }
    }

    fn associated(&self, body: &Value) -> Text {
        let (of, name) = (self.ty(&body["self_type"])?, text(&body["name"]));
        match (&body["self_type"]["generic"], &body["trait"]) {
            (Value::Null, Value::Object(_)) => {
                Ok(format!("<{of} as {}>::{name}", self.path(&body["trait"])?))
            }
            _ => Ok(format!("{of}::{name}")),
        }
    }

    fn arguments(&self, arguments: &Value) -> Text {
        let (form, body) = kind(arguments);
        if form == "parenthesized" {
            let inputs = self.types(&body["inputs"])?.join(", ");
            return Ok(format!("({inputs}){}", self.output(&body["output"])?));
        }
        let mut parts = Vec::new();
        for argument in list(&body["args"]) {
            parts.push(self.argument(argument)?);
        }
        for constraint in list(&body["constraints"]) {
            parts.push(self.constraint(constraint)?);
        }
        Ok(if parts.is_empty() { String::new() } else { format!("<{}>", parts.join(", ")) })
    }

    fn argument(&self, argument: &Value) -> Text {
        match kind(argument) {
            ("const", value) => Ok(text(&value["expr"]).into()),
            ("lifetime", name) if name == "'_" && !self.elided.is_empty() => Ok(self.elided.into()),
            ("lifetime", name) => Ok(text(name).into()),
            ("type", ty) => self.ty(ty),
            (other, _) => Err(format!("an argument of the kind `{other}`")),
        }
    }

    fn constraint(&self, constraint: &Value) -> Text {
        let name = text(&constraint["name"]);
        match kind(&constraint["binding"]) {
            ("equality", term) => Ok(format!("{name} = {}", self.ty(&term["type"])?)),
            (_, bounds) => Ok(format!("{name}: {}", self.bounds(bounds)?)),
        }
    }

    fn bound(&self, bound: &Value) -> Text {
        match kind(bound) {
            ("outlives", lifetime) => Ok(text(lifetime).into()),
            ("trait_bound", bound) if bound["modifier"] == "maybe" => {
                Ok(format!("?{}", self.bound_to(bound)?))
            }
            ("trait_bound", bound) => self.bound_to(bound),
            ("use", names) => {
                let spell = |name| match text(kind(name).1) {
                    "'_" if !self.elided.is_empty() => self.elided,
                    name => name,
                };
                let names: Vec<_> = list(names).iter().map(spell).collect();
                Ok(format!("use<{}>", names.join(", ")))
            }
            (other, _) => Err(format!("a bound of the kind `{other}`")),
        }
    }

    fn bound_to(&self, bound: &Value) -> Text {
        let names: Vec<_> =
            list(&bound["generic_params"]).iter().map(|name| text(&name["name"])).collect();
        let path = self.path(&bound["trait"])?;
        Ok(if names.is_empty() { path } else { format!("for<{}> {path}", names.join(", ")) })
    }
}

/// Types in brackets.
fn tuple(types: &[String]) -> String {
    match types {
        [one] => format!("({one},)"),
        types => format!("({})", types.join(", ")),
    }
}
