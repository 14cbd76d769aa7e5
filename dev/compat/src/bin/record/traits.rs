//! Uses of traits, and of what implements them.

use serde_json::Value;

use crate::{
    calls::call,
    docs::{kind, list, text},
    function::{Function, Generics, snake},
    module::Missing,
    types::Scope,
};

/// A trait as a bound: what it demands, its associated types and constants, and a call of each method.
///
/// # Errors
/// What cannot be written as Rust text.
pub(crate) fn definition(
    scope: &Scope<'_>,
    path: &str,
    item: &Value,
) -> Result<Vec<Function>, String> {
    let body = &item["inner"]["trait"];
    if !list(&body["generics"]["params"]).is_empty() {
        return Err("a generic trait".into());
    }
    let scope = &Scope { this: THIS, ..*scope };
    let generics = Generics { types: vec![format!("{THIS}: ::{path}")], ..Generics::default() };
    let same = |name: &str, ty: &str, bounds: String| Function {
        path: format!("{path}::{name}"),
        generics: generics.clone(),
        inputs: vec![("this".into(), ty.into())],
        output: format!("impl {bounds}"),
        body: "this".into(),
        ..Function::default()
    };
    let mut functions = Vec::new();
    if !list(&body["bounds"]).is_empty() {
        functions.push(same("bounds", THIS, scope.bounds(&body["bounds"])?));
    }
    for item in list(&body["items"]).iter().filter_map(|id| scope.docs.item(id)) {
        let name = text(&item["name"]);
        match kind(&item["inner"]) {
            ("assoc_const", body) => functions.push(Function {
                path: format!("{path}::{name}"),
                generics: generics.clone(),
                output: Scope { elided: "'static", ..*scope }.ty(&body["type"])?,
                body: format!("{THIS}::{name}"),
                ..Function::default()
            }),
            ("assoc_type", body) => {
                let bounds = scope.bounds(&body["bounds"])?;
                functions.push(same(name, &format!("{THIS}::{name}"), bounds));
            }
            ("function", _) => {
                let mut function = call(scope, &format!("{path}::{name}"), &generics, item)?;
                // The compiler cannot infer the implementer from an associated type.
                let has_this =
                    |ty: &str| ty.split(THIS).skip(1).any(|rest| !rest.starts_with("::"));
                if !has_this(&function.output)
                    && !function.inputs.iter().any(|(_, ty)| has_this(ty))
                {
                    function.body = function.body.replacen(&format!("::{path}"), THIS, 1);
                }
                functions.push(function);
            }
            (other, _) => return Err(format!("a trait with the item `{name}`, a `{other}`")),
        }
    }
    Ok(functions)
}

/// A type, and all traits that a set of `impl`s under the same conditions gives it.
struct Implementations {
    ty: String,
    generics: Generics,
    traits: Vec<String>,
}

/// What implements which traits, as far as users may rely on it; and what cannot be written.
pub(crate) fn implementations(scope: &Scope<'_>) -> (Vec<Function>, Vec<Missing>) {
    let (mut groups, mut missing): (Vec<Implementations>, Vec<Missing>) = Default::default();
    for item in scope.docs.impls() {
        let body = &item["inner"]["impl"];
        let name = text(&body["trait"]["path"]).rsplit("::").next().unwrap_or_default();
        let is_relied_on = body["trait"].is_object()
            && body["blanket_impl"].is_null()
            && body["is_negative"] != true
            && !is_hidden(scope, &body["for"])
            && !INCIDENTAL.contains(&name);
        if !is_relied_on {
            continue;
        }
        let found = match implementation(scope, body) {
            Ok(found) => found,
            Err(why) => {
                let path = format!("an implementation of {name} in {}", scope.docs.name);
                missing.push(Missing { path, why });
                continue;
            }
        };
        let same =
            |known: &&mut Implementations| known.ty == found.ty && known.generics == found.generics;
        match groups.iter_mut().find(same) {
            Some(known) => known.traits.extend(found.traits),
            None => groups.push(found),
        }
    }
    groups.sort_by(|a, b| a.ty.cmp(&b.ty));
    (groups.into_iter().map(Implementations::function).collect(), missing)
}

/// Whether a type is one of this crate to which no documented path leads.
fn is_hidden(scope: &Scope<'_>, ty: &Value) -> bool {
    let id = &ty["resolved_path"]["id"];
    let definition = scope.docs.item(id).and_then(|_| scope.docs.definition(id));
    definition.is_some_and(|definition| scope.paths.get(&definition).is_none())
}

/// What one `impl` says.
fn implementation(scope: &Scope<'_>, body: &Value) -> Result<Implementations, String> {
    let this = scope.ty(&body["for"])?;
    let mut generics = Generics::of(&Scope { this: &this, ..*scope }, &body["generics"])?;
    if body["is_synthetic"] == true {
        generics.types = declared(scope, &body["for"])?;
    }
    let scope = Scope { elided: LIFETIME, ..*scope };
    let ty = scope.ty(&body["for"])?;
    let scope = Scope { this: &ty, ..scope };
    let mut path = scope.path(&body["trait"])?;
    let mut arguments = Vec::new();
    for item in list(&body["items"]).iter().filter_map(|id| scope.docs.item(id)) {
        if let ("assoc_type", target) = kind(&item["inner"]) {
            arguments.push(format!("{} = {}", text(&item["name"]), scope.ty(&target["type"])?));
        }
    }
    if OF_ITSELF.contains(&&*path) {
        arguments.insert(0, ty.clone());
    }
    if !arguments.is_empty() {
        path = match path.strip_suffix('>') {
            Some(path) => format!("{path}, {}>", arguments.join(", ")),
            None => format!("{path}<{}>", arguments.join(", ")),
        };
    }
    if format!("{ty}{path}").contains(LIFETIME) {
        generics.lifetimes.push(LIFETIME.into());
    }
    Ok(Implementations { ty, generics, traits: vec![path] })
}

/// The type parameters of a type with their bounds, which rustdoc leaves out of the `impl`s of `Send`
/// and the like.
fn declared(scope: &Scope<'_>, ty: &Value) -> Result<Vec<String>, String> {
    let item = scope.docs.item(&ty["resolved_path"]["id"]);
    let generics = item.map(|item| &kind(&item["inner"]).1["generics"]);
    generics.map_or_else(|| Ok(Vec::new()), |it| Generics::of(scope, it).map(|it| it.types))
}

impl Implementations {
    fn function(mut self) -> Function {
        self.traits.sort();
        let path = self.ty.trim_start_matches(['&', ':']).split('<').next().unwrap_or_default();
        let name = snake(path.rsplit("::").next().unwrap_or(path));
        Function {
            path: format!("{path}::traits"),
            generics: self.generics,
            inputs: vec![(name.clone(), self.ty.clone())],
            output: format!("impl {}", self.traits.join(" + ")),
            body: name,
            ..Function::default()
        }
    }
}

/// The name of the type that implements a trait.
const THIS: &str = "This";
const LIFETIME: &str = "'any";
/// Traits on which no program depends: they come with `derive`, or are about drops, panics and layout.
const INCIDENTAL: &[&str] =
    &["Drop", "Freeze", "RefUnwindSafe", "StructuralPartialEq", "UnsafeUnpin", "UnwindSafe"];
/// Traits whose parameter is the type itself, if it is not named.
const OF_ITSELF: &[&str] = &["::std::ops::Add", "PartialEq", "PartialOrd"];
