//! How nodes get their tickets: from a cluster's secret, or from an issuer.
//!
//! All of it makes ordinary tickets, so nodes of all versions admit the same members.

mod secret;
mod text;

mod issuer_key;
mod state_dir;

pub(crate) use issuer_key::IssuerKey;
pub use secret::Secret;
pub(crate) use state_dir::replace_file;
pub use state_dir::{StateDir, StateError};
pub use text::{ParseError, ticket_from_text, ticket_to_text};
pub(crate) use text::{has_secret, is_ticket_text};
