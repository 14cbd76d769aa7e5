//! Reading a command line.

use std::{slice, str::FromStr};

use crate::{Error, Outcome};

/// The arguments that have not been read. Each error ends with the usage of the program.
pub struct Args<'a> {
    rest: slice::Iter<'a, String>,
    /// The option whose value comes next.
    option: &'a str,
    usage: &'static str,
}

impl<'a> Args<'a> {
    /// Begins at the first of `args`.
    pub fn new(args: &'a [String], usage: &'static str) -> Self {
        Self { rest: args.iter(), option: "", usage }
    }

    /// Returns the next option or word.
    pub fn option(&mut self) -> Option<&'a str> {
        self.option = self.rest.next()?;
        Some(self.option)
    }

    /// Returns the value of the last option.
    pub fn text(&mut self) -> Outcome<&'a str> {
        match self.rest.next() {
            Some(text) => Ok(text),
            None => Err(self.error(&format!("{} needs a value", self.option))),
        }
    }

    /// Parses the value of the last option.
    pub fn value<T: FromStr>(&mut self) -> Outcome<T> {
        let text = self.text()?;
        text.parse().map_err(|_| self.error(&format!("'{text}' is no value of {}", self.option)))
    }

    /// Parses the value of the last option as names that are separated by commas.
    pub fn values<T>(&mut self, named: impl Fn(&str) -> Option<T>) -> Outcome<Vec<T>> {
        let names = self.text()?;
        self.split(names, named)
    }

    /// Parses names that are separated by commas.
    pub fn split<T>(&self, names: &str, named: impl Fn(&str) -> Option<T>) -> Outcome<Vec<T>> {
        names.split(',').map(|name| named(name).ok_or_else(|| self.unknown(name))).collect()
    }

    /// Returns the error for a word that the program does not know.
    pub fn unknown(&self, word: &str) -> Error {
        self.error(&format!("'{word}' is not known"))
    }

    /// Returns an error with this text.
    pub fn error(&self, text: &str) -> Error {
        format!("{text}\n{}", self.usage).into()
    }
}

/// Whether one short round is asked for, which only shows that a benchmark works.
pub fn is_quick(args: &[String]) -> bool {
    args.iter().any(|arg| arg == "--quick")
}
