//! Calls of functions, methods and methods of traits.

use serde_json::Value;

use crate::{
    docs::{list, text},
    function::{Function, Generics},
    types::Scope,
};

/// A call of the function `item` at `path`, with generics from around it.
///
/// # Errors
/// What cannot be written as Rust text.
pub(crate) fn call(
    scope: &Scope<'_>,
    path: &str,
    outer: &Generics,
    item: &Value,
) -> Result<Function, String> {
    let body = &item["inner"]["function"];
    let (signature, header) = (&body["sig"], &body["header"]);
    if header["is_unsafe"] == true {
        return Err("an unsafe function".into());
    }
    let mut generics = outer.clone().and(Generics::of(scope, &body["generics"])?);
    let (inputs, mut output) = if borrows_from_self(scope, signature)? {
        generics.lifetimes.insert(0, LIFETIME.into());
        named(scope, signature)?
    } else {
        (inputs(scope, signature)?, output(scope, signature)?)
    };
    let is_used = |lifetime: &String| {
        inputs.iter().any(|(_, ty)| ty.contains(lifetime)) || output.contains(lifetime)
    };
    generics.lifetimes.retain(is_used);
    if header["is_async"] == true {
        output = future(&output, &generics, &inputs);
    }
    let arguments: Vec<_> = inputs.iter().map(|(name, _)| name.as_str()).collect();
    let body = format!("::{path}({})", arguments.join(", "));
    let is_const = header["is_const"] == true;
    Ok(Function { path: path.into(), is_const, generics, inputs, output, body })
}

/// Names and types of parameters.
type Inputs = Vec<(String, String)>;

fn inputs(scope: &Scope<'_>, signature: &Value) -> Result<Inputs, String> {
    let inputs = list(&signature["inputs"]).iter().enumerate();
    inputs.map(|(at, input)| Ok((parameter(text(&input[0]), at), scope.ty(&input[1])?))).collect()
}

fn output(scope: &Scope<'_>, signature: &Value) -> Result<String, String> {
    match &signature["output"] {
        Value::Null => Ok(String::new()),
        ty => scope.ty(ty),
    }
}

/// Whether what a method returns borrows from `self` and the compiler knows that only because it is a
/// method: a function has to name the lifetime.
fn borrows_from_self(scope: &Scope<'_>, signature: &Value) -> Result<bool, String> {
    let scope = &Scope { elided: LIFETIME, ..*scope };
    let is_method = signature["inputs"][0][0] == "self";
    let inputs = inputs(scope, signature)?;
    let elided: usize = inputs.iter().map(|(_, ty)| ty.matches(LIFETIME).count()).sum();
    Ok(is_method && 1 < elided && output(scope, signature)?.contains(LIFETIME))
}

/// Parameters and output, where the reference to `self` and what borrows from it have one lifetime.
fn named(scope: &Scope<'_>, signature: &Value) -> Result<(Inputs, String), String> {
    let mut inputs = inputs(scope, signature)?;
    let this = &mut inputs[0].1;
    *this = this.replacen('&', &format!("&{LIFETIME} "), 1);
    Ok((inputs, output(&Scope { elided: LIFETIME, ..*scope }, signature)?))
}

/// What an `async fn` returns. Users spawn it, so it has to stay `Send`, unless types of the user are
/// in it.
fn future(output: &str, generics: &Generics, inputs: &Inputs) -> String {
    let output = if output.is_empty() { "()" } else { output };
    let is_generic =
        !generics.types.is_empty() || inputs.iter().any(|(_, ty)| ty.contains("impl "));
    format!("impl Future<Output = {output}>{}", if is_generic { "" } else { " + Send" })
}

fn parameter(name: &str, at: usize) -> String {
    let is_plain = !name.is_empty()
        && name != "_"
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    match name {
        "self" => "this".into(),
        name if is_plain => name.trim_start_matches('_').into(),
        _ => format!("a{at}"),
    }
}

const LIFETIME: &str = "'this";
