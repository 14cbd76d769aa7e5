//! Names of pipes.

use std::{fmt, str::FromStr};

use crate::{Error, Result};

/// The name of a pipe on this machine, such as `rumormill`. Case makes no difference.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PipeName {
    /// With [`PREFIX`].
    path: Box<str>,
}

impl PipeName {
    /// The path by which programs open the pipe, such as `\\.\pipe\rumormill`.
    pub fn path(&self) -> &str {
        &self.path
    }
}

/// Parses a name, or the path of a pipe.
impl FromStr for PipeName {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let name = text.strip_prefix(PREFIX).unwrap_or(text);
        match problem(name) {
            None => Ok(Self { path: format!("{PREFIX}{name}").into() }),
            Some(problem) => Err(Error::Name { problem: problem.into() }),
        }
    }
}

/// The path.
impl fmt::Display for PipeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)
    }
}

fn problem(name: &str) -> Option<String> {
    if name.is_empty() {
        return Some("has no name; add one, such as 'rumormill'".into());
    }
    if name.starts_with(r"\\") {
        return Some(format!(
            "is no pipe of this machine; begin with {PREFIX}, or give only the name"
        ));
    }
    if name.contains(['\\', '/']) {
        return Some(
            "has a slash or backslash, which no name of a pipe can have; use '-' or '.'".into(),
        );
    }
    if name.contains(char::is_control) {
        return Some("has a control character, which no name of a pipe can have; remove it".into());
    }
    let len = name.encode_utf16().count();
    (MAX_NAME_LEN < len).then(|| {
        format!(
            "has a name of {len} characters; a pipe's may have {MAX_NAME_LEN}; use a shorter one"
        )
    })
}

const PREFIX: &str = r"\\.\pipe\";
/// Windows allows 256 UTF-16 units for the path.
const MAX_NAME_LEN: usize = 256 - PREFIX.len();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_and_its_path_are_the_same() {
        for text in ["app.node-1", r"\\.\pipe\app.node-1"] {
            assert_eq!(text.parse::<PipeName>().unwrap().path(), r"\\.\pipe\app.node-1");
        }
    }

    #[test]
    fn names_that_no_pipe_can_have_are_refused_with_a_hint() {
        let long = "x".repeat(248);
        for (text, expected) in [
            ("", "has no name; add one"),
            (r"\\.\pipe\", "has no name; add one"),
            (r"\\server\pipe\app", r"is no pipe of this machine; begin with \\.\pipe\"),
            (r"C:\app.sock", "has a slash or backslash"),
            ("/run/app.sock", "has a slash or backslash"),
            ("a\nb", "has a control character"),
            (&long, "has a name of 248 characters; a pipe's may have 247"),
        ] {
            let error = text.parse::<PipeName>().unwrap_err().to_string();
            assert!(error.contains(expected), "{text:?}: {error}");
        }
        assert!("x".repeat(247).parse::<PipeName>().is_ok());
    }
}
