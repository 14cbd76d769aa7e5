//! The tokens that clients of the admin API show over TCP.

use std::path::Path;

use super::files::{FileLoader, Token, load_token};

/// The tokens that are in force.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AdminTokens {
    /// The token of `admin.token`, which allows all requests.
    pub(crate) full: Option<Token>,
    /// The token of `admin.read_token`, which allows those that change nothing.
    pub(crate) read: Option<Token>,
}

impl FileLoader<'_> {
    /// Reads the token of `admin.read_token`. It has to differ from `full`, or its holders could change
    /// the node.
    pub(super) fn read_token(
        &mut self,
        path: Option<&Path>,
        full: Option<&Token>,
    ) -> Option<Token> {
        let token = self.load(KEY, path, load_token)?;
        if Some(&token) != full {
            return Some(token);
        }
        let problem = "holds the same token as admin.token; write another one into it";
        let location = self.location(KEY, None);
        self.push(&location, KEY, path?, problem.into());
        None
    }
}

const KEY: &str = "admin.read_token";
