//! The module that uses everything a crate offers.

use std::{collections::BTreeSet, mem};

use serde_json::Value;

use crate::{
    calls::call,
    data,
    docs::{Docs, kind, list, text},
    function::{Function, Generics},
    imports::import,
    paths::{Found, Paths, Public, publics, root_paths},
    traits,
    types::Scope,
};

/// What is written for a crate.
pub(crate) struct Module {
    /// The code, which rustfmt has not seen.
    pub(crate) code: String,
    /// What could not be written.
    pub(crate) missing: Vec<Missing>,
}

/// A public item that has to be used by hand.
pub(crate) struct Missing {
    /// Its path.
    pub(crate) path: String,
    /// What stands in the way.
    pub(crate) why: String,
}

impl Module {
    /// Uses of everything that the crate offers, each by the path that `paths` has for it. A program that
    /// depends on the crate itself calls its root `root`.
    pub(crate) fn of(docs: &Docs, paths: &Paths, root: &str) -> Self {
        let mut publics = publics(docs);
        for public in &mut publics {
            let Found::Here(item) = public.item else { continue };
            let path = docs.definition(&item["id"]).and_then(|it| paths.get(&it));
            if let Some(path) = path.filter(|path| *path != public.path) {
                public.others.push(mem::replace(&mut public.path, path.into()));
            }
        }
        let mut uses = Uses::of(docs, paths, &publics);
        if root != docs.name {
            uses.imports.extend(root_paths(docs, root));
        }
        Self { code: uses.code(root), missing: uses.missing }
    }
}

#[derive(Default)]
struct Uses {
    /// Paths to whole crates.
    crates: Vec<String>,
    /// Paths of which it matters only that they lead somewhere.
    imports: Vec<String>,
    constants: Vec<String>,
    functions: Vec<Function>,
    missing: Vec<Missing>,
}

impl Uses {
    fn of(docs: &Docs, paths: &Paths, publics: &[Public<'_>]) -> Self {
        let scope = Scope { docs, paths, this: "", elided: "" };
        let mut uses = Self::default();
        for public in publics {
            uses.add(&scope, public);
        }
        let (functions, missing) = traits::implementations(&scope);
        uses.functions.extend(functions);
        uses.missing.extend(missing);
        uses
    }

    fn add(&mut self, scope: &Scope<'_>, public: &Public<'_>) {
        let path = &*public.path;
        self.imports.extend(public.others.iter().cloned());
        let item = match public.item {
            Found::Crate => return self.crates.push(path.into()),
            Found::Elsewhere(_) => return self.imports.push(path.into()),
            Found::Here(item) => item,
        };
        let functions = match kind(&item["inner"]) {
            ("constant", body) => {
                return self.constant(path, data::constant(scope, path, &body["type"]));
            }
            ("enum", _) => data::enumeration(scope, path, item),
            ("function", _) => call(scope, path, &Generics::default(), item).map(|it| vec![it]),
            ("module", _) => return self.imports.push(path.into()),
            ("struct", _) => data::structure(scope, path, item).map(|it| it.into_iter().collect()),
            ("trait", _) => traits::definition(scope, path, item),
            ("type_alias", _) => data::alias(scope, path, item).map(|it| vec![it]),
            (other, _) => Err(format!("a `{other}`")),
        };
        self.take(path, functions);
        self.inherent(scope, path, item);
    }

    /// What stands in the `impl`s of a type itself.
    fn inherent(&mut self, scope: &Scope<'_>, path: &str, item: &Value) {
        let impls = list(&kind(&item["inner"]).1["impls"]).iter();
        let impls = impls.filter_map(|id| Some(&scope.docs.item(id)?["inner"]["impl"]));
        for body in impls.filter(|body| body["trait"].is_null()) {
            let (this, generics) =
                match (scope.ty(&body["for"]), Generics::of(scope, &body["generics"])) {
                    (Ok(this), Ok(generics)) => (this, generics),
                    (Err(why), _) | (_, Err(why)) => {
                        self.missing.push(Missing { path: path.into(), why });
                        continue;
                    }
                };
            let scope = Scope { this: &this, ..*scope };
            for item in list(&body["items"]).iter().filter_map(|id| scope.docs.item(id)) {
                let path = format!("{path}::{}", text(&item["name"]));
                match kind(&item["inner"]) {
                    ("assoc_const", body) => {
                        self.constant(&path, data::constant(&scope, &path, &body["type"]));
                    }
                    _ => self.take(&path, call(&scope, &path, &generics, item).map(|it| vec![it])),
                }
            }
        }
    }

    fn constant(&mut self, path: &str, constant: Result<String, String>) {
        match constant {
            Ok(constant) => self.constants.push(constant),
            Err(why) => self.missing.push(Missing { path: path.into(), why }),
        }
    }

    fn take(&mut self, path: &str, functions: Result<Vec<Function>, String>) {
        match functions {
            Ok(functions) => self.functions.extend(functions),
            Err(why) => self.missing.push(Missing { path: path.into(), why }),
        }
    }

    fn code(&self, name: &str) -> String {
        let mut taken = BTreeSet::new();
        let mut code = self.constants.join("\n");
        for function in &self.functions {
            code.push_str(&format!("\n\n{}", function.code(&mut taken)));
        }
        let mut text = format!(
            "//! What `{name}` offers, as uses that compile while it does.\n\
             //!\n//! Written by `record`: do not edit.\n\n"
        );
        if code.contains("is::<") {
            text.push_str("use crate::is;\n");
        }
        text.push_str(&import(&code));
        text.extend(self.crates.iter().map(|path| format!("\nuse {path} as _;")));
        if !self.imports.is_empty() {
            text.push_str(PATHS);
            for path in &self.imports {
                text.push_str(&format!("    use {path} as _;\n"));
            }
            text.push_str("}\n");
        }
        text
    }
}

pub(crate) const PATHS: &str = "\n\n/// Further paths, which have to lead somewhere.\n\
#[expect(unused_imports, reason = \"that they can be imported is all that is checked\")]\n\
mod paths {\n";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn item(id: u32, name: &str, inner: Value) -> Value {
        json!({ "id": id, "crate_id": 0, "name": name, "attrs": [], "inner": inner })
    }

    /// A crate with a private module, from which it exports a struct with a method.
    fn docs() -> Docs {
        let text =
            json!({ "borrowed_ref": { "is_mutable": false, "type": { "primitive": "str" } } });
        let this =
            json!({ "borrowed_ref": { "is_mutable": false, "type": { "generic": "Self" } } });
        let conn = json!({ "resolved_path": { "path": "Conn", "id": 2, "args": null } });
        let signature = json!({ "inputs": [["self", this], ["key", text]], "output": text });
        let fields = json!({ "plain": { "fields": [3], "has_stripped_fields": false } });
        let json = json!({
            "format_version": 57,
            "root": 0,
            "index": {
                "0": item(0, "own", json!({ "module": { "items": [1] } })),
                "1": item(1, "", json!({ "use": { "name": "Conn", "id": 2 } })),
                "2": item(2, "Conn", json!({ "struct": { "kind": fields, "impls": [4] } })),
                "3": item(3, "id", json!({ "struct_field": { "primitive": "u8" } })),
                "4": item(4, "", json!({ "impl": { "for": conn, "items": [5] } })),
                "5": item(5, "option", json!({ "function": { "sig": signature } })),
            },
            "paths": { "2": { "path": ["own", "conn", "Conn"] } },
        });
        Docs::parse("own", &json.to_string()).expect("it is what rustdoc writes")
    }

    #[test]
    fn a_struct_and_its_method_are_used_by_their_public_path() {
        let docs = docs();
        let mut paths = Paths::default();
        paths.add(&docs);
        let Module { code, missing } = Module::of(&docs, &paths, "own");
        assert!(missing.is_empty());
        assert!(code.contains("use own::{Conn};"), "{code}");
        let literal = "fn _conn(conn: Conn) -> Conn { Conn { id: is::<u8>(conn.id) } }";
        assert!(code.contains(literal), "{code}");
        let method = "fn _conn_option<'this>(this: &'this Conn, key: &str) -> &'this str { \
                      Conn::option(this, key) }";
        assert!(code.contains(method), "{code}");
    }
}
