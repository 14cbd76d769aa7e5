//! Uses of structs, enums, constants and type aliases.

use serde_json::Value;

use crate::{
    docs::{is_non_exhaustive, kind, list, text},
    function::{Function, Generics, snake},
    types::Scope,
};

/// The fields of a struct or variant, as far as they are public.
struct Fields {
    form: Form,
    /// Names, or numbers, and types.
    fields: Vec<(String, String)>,
    /// Whether there may be more than these.
    is_open: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Named,
    Tuple,
    Unit,
}

/// A struct: the type of each public field; and if there are no others, that it can be written as a
/// literal, which is possible wherever it can be taken apart.
///
/// # Errors
/// What cannot be written as Rust text.
pub(crate) fn structure(
    scope: &Scope<'_>,
    path: &str,
    item: &Value,
) -> Result<Option<Function>, String> {
    let body = &item["inner"]["struct"];
    let generics = Generics::of(scope, &body["generics"])?;
    let ty = format!("::{path}{}", generics.arguments());
    let scope = &Scope { this: &ty, ..*scope };
    let fields = Fields::of(scope, &body["kind"], is_non_exhaustive(item))?;
    if fields.is_open && fields.fields.is_empty() {
        return Ok(None);
    }
    let name = snake(path.rsplit("::").next().unwrap_or(path));
    let typed = fields.fields.iter().map(|(field, of)| {
        let is_named = !fields.is_open && fields.form == Form::Named;
        let prefix = if is_named { format!("{field}: ") } else { String::new() };
        format!("{prefix}is::<{of}>({name}.{field})")
    });
    let typed: Vec<_> = typed.collect();
    let (output, body) = match (fields.is_open, fields.form) {
        (true, _) => (String::new(), format!("{};", typed.join("; "))),
        (false, Form::Unit) => (ty.clone(), format!("::{path}")),
        (false, Form::Tuple) => (ty.clone(), format!("::{path}({})", typed.join(", "))),
        (false, Form::Named) => (ty.clone(), format!("::{path} {{ {} }}", typed.join(", "))),
    };
    let inputs = if typed.is_empty() { Vec::new() } else { vec![(name, ty)] };
    Ok(Some(Function { path: path.into(), generics, inputs, output, body, ..Function::default() }))
}

/// An enum: a `match` of all variants, and an expression for each that has fields.
///
/// # Errors
/// What cannot be written as Rust text.
pub(crate) fn enumeration(
    scope: &Scope<'_>,
    path: &str,
    item: &Value,
) -> Result<Vec<Function>, String> {
    let body = &item["inner"]["enum"];
    let generics = Generics::of(scope, &body["generics"])?;
    let ty = format!("::{path}{}", generics.arguments());
    let scope = &Scope { this: &ty, ..*scope };
    let name = snake(path.rsplit("::").next().unwrap_or(path));
    let (mut arms, mut functions) = (Vec::new(), Vec::new());
    for variant in list(&body["variants"]).iter().filter_map(|id| scope.docs.item(id)) {
        let path = format!("{path}::{}", text(&variant["name"]));
        let kind = &variant["inner"]["variant"]["kind"];
        let fields = Fields::of(scope, kind, is_non_exhaustive(variant))?;
        arms.push(format!("{} => (),", fields.pattern(&path)));
        if !fields.is_open && !fields.fields.is_empty() {
            functions.push(Function {
                generics: generics.clone(),
                body: fields.literal(&path),
                inputs: fields.named(),
                output: ty.clone(),
                path,
                ..Function::default()
            });
        }
    }
    if is_non_exhaustive(item) || body["has_stripped_variants"] == true {
        arms.push("_ => (),".into());
    }
    let whole = Function {
        path: path.into(),
        generics,
        inputs: vec![(name.clone(), ty)],
        body: format!("match {name} {{ {} }}", arms.join(" ")),
        ..Function::default()
    };
    functions.insert(0, whole);
    Ok(functions)
}

/// A constant with its type.
///
/// # Errors
/// What cannot be written as Rust text.
pub(crate) fn constant(scope: &Scope<'_>, path: &str, ty: &Value) -> Result<String, String> {
    Ok(format!("const _: {} = ::{path};", scope.ty(ty)?))
}

/// A type alias: that it still stands for the same type.
///
/// # Errors
/// What cannot be written as Rust text.
pub(crate) fn alias(scope: &Scope<'_>, path: &str, item: &Value) -> Result<Function, String> {
    let body = &item["inner"]["type_alias"];
    let generics = Generics::of(scope, &body["generics"])?;
    let name = snake(path.rsplit("::").next().unwrap_or(path));
    Ok(Function {
        path: path.into(),
        inputs: vec![(name.clone(), format!("::{path}{}", generics.arguments()))],
        output: scope.ty(&body["type"])?,
        body: name,
        generics,
        ..Function::default()
    })
}

impl Fields {
    fn of(scope: &Scope<'_>, form: &Value, is_open: bool) -> Result<Self, String> {
        let (form, ids, is_open) = match kind(form) {
            ("plain" | "struct", body) if body.is_object() => {
                (Form::Named, &body["fields"], is_open || body["has_stripped_fields"] == true)
            }
            ("tuple", ids) => (Form::Tuple, ids, is_open || list(ids).contains(&Value::Null)),
            _ => (Form::Unit, &Value::Null, is_open),
        };
        let public = list(ids).iter().filter_map(|id| scope.docs.item(id));
        let field = |field: &Value| {
            Ok((text(&field["name"]).into(), scope.ty(&field["inner"]["struct_field"])?))
        };
        Ok(Self { form, fields: public.map(field).collect::<Result<_, String>>()?, is_open })
    }

    /// Names that a function's parameters can have.
    fn named(&self) -> Vec<(String, String)> {
        let name = |name: &str| match self.form {
            Form::Tuple => format!("a{name}"),
            _ => name.into(),
        };
        self.fields.iter().map(|(field, ty)| (name(field), ty.clone())).collect()
    }

    /// The whole with all of its fields, as pattern or expression.
    fn literal(&self, path: &str) -> String {
        let names: Vec<_> = self.named().into_iter().map(|(name, _)| name).collect();
        match self.form {
            Form::Named => format!("::{path} {{ {} }}", names.join(", ")),
            Form::Tuple => format!("::{path}({})", names.join(", ")),
            Form::Unit => format!("::{path}"),
        }
    }

    /// A pattern that names all fields and binds none.
    fn pattern(&self, path: &str) -> String {
        let rest = if self.is_open { ".." } else { "" };
        let names = self.fields.iter().map(|(name, _)| name);
        match self.form {
            Form::Named => {
                format!(
                    "::{path} {{ {}{rest} }}",
                    names.map(|name| format!("{name}: _, ")).collect::<String>()
                )
            }
            Form::Tuple => format!("::{path}({}{rest})", names.map(|_| "_, ").collect::<String>()),
            Form::Unit => format!("::{path}"),
        }
    }
}
