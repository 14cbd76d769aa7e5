//! Errors of the commands that talk to a running node or broker.

use std::{io, path::PathBuf};

use rumormill_host::{
    admin::{AdminAddr, AdminAddrParseError, ClientError},
    config,
    tickets::ParseError,
};

use crate::error::CommandError;

/// Why a command did not get the reply of a node or a broker, or could not show it.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// RUMORMILL_ADMIN is no admin address.
    #[error("RUMORMILL_ADMIN is invalid")]
    AdminAddr(#[from] AdminAddrParseError),
    /// The live page has no port.
    #[error("the page cannot be served at port {port} of this machine; choose another --port")]
    Dashboard { port: u16, source: io::Error },
    /// `ping` has options that a test of routes would ignore.
    #[error(
        "a running node tests each route once, with its own key and timeouts; give `ping` no options but --admin, \
         --token, --config and --json, and -c and -i to repeat the test of one member"
    )]
    EchoOptions,
    /// A file could not be read.
    #[error("reading {} failed", .path.display())]
    File { path: PathBuf, source: io::Error },
    /// The invitation to cancel cannot be read.
    #[error(transparent)]
    Invitation(ParseError),
    /// Standard input is longer than any message.
    #[error("standard input is longer than {max} bytes, the limit of every node")]
    LongInput { max: usize },
    /// No broker listens at the admin address.
    #[cfg(feature = "broker")]
    #[error(
        "no broker answers at {addr} (is `rumormill broker` running there?); for the broker of a node, name the node's socket with --admin"
    )]
    NoBroker { addr: AdminAddr, source: io::Error },
    /// The node whose events were followed has ended without an `end` event.
    #[error("{addr} has closed the connection; the node there has ended")]
    NodeClosed { addr: AdminAddr },
    /// A message has come without its payload.
    #[error(
        "this token can only read, and gets no payloads; use the one in the file that admin.service_token or admin.token names"
    )]
    NoPayloads,
    /// The program of a handler does not exist.
    #[error(
        "{} is no executable file; name a program and its arguments as separate words, since no shell parses them",
        .path.display()
    )]
    NoProgram { path: PathBuf },
    /// The admin address needs a token.
    #[error("{addr} needs a token; name its file with --token")]
    NoToken { addr: AdminAddr },
    /// The stream of a query has ended before its last result.
    #[error(
        "the node has ended the query before all members had a result; their handlers may have run"
    )]
    QueryCutOff,
    /// The system would not start the script of a handler.
    #[error("{} cannot be started", .path.display())]
    Script { path: PathBuf, source: io::Error },
    /// No file has the name that was given for a token. That name may be the token itself, so it is left out.
    #[error("the file of the token cannot be opened; give its path, and not the token itself")]
    TokenFile(#[source] io::Error),
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(
            self,
            Self::AdminAddr(_)
                | Self::EchoOptions
                | Self::Invitation(_)
                | Self::LongInput { .. }
                | Self::NoPayloads
                | Self::NoProgram { .. }
                | Self::NoToken { .. }
                | Self::Script { .. }
        )
    }
}

/// The running node did not reply, or refused the request.
impl CommandError for ClientError {
    fn is_usage(&self) -> bool {
        matches!(self, Self::Token | Self::Refused { status: 400 | 413, .. })
    }
}

/// The configuration that should hold the admin address is invalid.
impl CommandError for config::Error {
    fn is_usage(&self) -> bool {
        true
    }
}
