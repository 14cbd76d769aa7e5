//! Errors that all commands have, and the contract for the errors of single ones.

use std::{error, io};

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{self as api, with_causes};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why a command failed. The program ends then, and leaves nothing behind.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An error that only some commands have.
    #[error(transparent)]
    Command(Box<dyn CommandError>),
    /// Standard input could not be read.
    #[cfg(any(feature = "admin", feature = "broker"))]
    #[error("reading standard input failed")]
    Input { source: io::Error },
    /// A command that needs a transport was given the scheme for NATS clients.
    #[error(
        "nats is no transport: only a broker listens at nats://, for NATS clients (cargo feature 'nats')"
    )]
    NatsScheme,
    /// Standard output could not be written.
    #[error("writing to standard output failed")]
    Output { source: io::Error },
    /// Standard output is a file that other users can read. No credential was made.
    #[cfg(feature = "node")]
    #[error(
        "other users could read the credential in the file of standard output; create the file {}",
        if cfg!(windows) {
            "in a folder of your own, since its permissions cannot be changed"
        } else {
            "after `umask 077`, since its mode cannot be changed"
        }
    )]
    PublicOutput { source: io::Error },
    /// A file was not read in time.
    #[cfg(feature = "node")]
    #[error(
        "{} was not read within {within:?}; see whether its file system answers, and try again",
        .file.as_ref().map_or_else(
            || "what the configuration names".into(),
            |file| format!("{}, or what it names,", file.display()),
        )
    )]
    ReadTimeout { file: Option<std::path::PathBuf>, within: std::time::Duration },
    /// The registry or a transport failed before a conn was open.
    #[error(transparent)]
    Registry(RegistryError),
    /// The system refused threads, timers or signals.
    #[error("the program cannot start")]
    Start { source: io::Error },
    /// An open conn failed.
    #[error(transparent)]
    Transport(#[from] api::Error),
}

/// An error that only some commands have. It is defined beside them, and `?` makes it an [`Error`].
pub(crate) trait CommandError: error::Error + Send + 'static {
    /// Whether the same command line would fail again, whatever the peer does.
    fn is_usage(&self) -> bool {
        false
    }

    /// How messages call what was dialled.
    fn peer(&self) -> &'static str {
        PEER
    }
}

impl Error {
    /// Returns the error with its causes.
    pub(crate) fn text(&self) -> String {
        let is_text = |len: u32| len.to_be_bytes().iter().all(|byte| (b' '..=b'~').contains(byte));
        match self {
            // A server of another protocol has sent text, whose first bytes were taken for a length.
            Self::Transport(api::Error::TooLarge { len, .. })
                if u32::try_from(*len).is_ok_and(is_text) =>
            {
                "the peer speaks another protocol, such as NATS or HTTP; check the port".into()
            }
            _ => without_second_address(with_causes(self)),
        }
    }

    /// How messages call what was dialled.
    pub(crate) fn peer(&self) -> &'static str {
        match self {
            Self::Command(error) => error.peer(),
            _ => PEER,
        }
    }

    /// Whether the reader of standard output has closed it, which is no failure.
    pub(crate) fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Output { source } if source.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Whether the same command line would fail again, whatever the peer does.
    pub(crate) fn is_usage(&self) -> bool {
        match self {
            Self::Command(error) => error.is_usage(),
            Self::NatsScheme => true,
            Self::Registry(error) => is_registry_usage(error),
            Self::Transport(error) => is_transport_usage(error),
            _ => false,
        }
    }
}

impl<E: CommandError> From<E> for Error {
    fn from(error: E) -> Self {
        Self::Command(Box::new(error))
    }
}

impl From<RegistryError> for Error {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Unknown { scheme, .. } if &*scheme == "nats" => Self::NatsScheme,
            error => Self::Registry(error),
        }
    }
}

impl error::Error for Box<dyn CommandError> {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        (**self).source()
    }
}

/// Whether the scheme, the address or an option is invalid.
pub(crate) fn is_registry_usage(error: &RegistryError) -> bool {
    match error {
        RegistryError::Transport(error) => is_transport_usage(error),
        RegistryError::OtherSystem { .. } | RegistryError::Unknown { .. } => true,
        _ => false,
    }
}

/// Whether an address or an option is invalid, or not supported.
fn is_transport_usage(error: &api::Error) -> bool {
    use api::Error::{Address, Option, Unsupported};
    matches!(error, Address { .. } | Option { .. } | Unsupported { .. })
}

/// Leaves out the cause "listening at ADDR failed" where the text has named the address before.
fn without_second_address(text: String) -> String {
    let shorter = text.split_once(": listening at ").and_then(|(start, rest)| {
        let (_, cause) = rest.split_once(" failed: ")?;
        start.contains("cannot listen at ").then(|| format!("{start}: {cause}"))
    });
    shorter.unwrap_or(text)
}

const PEER: &str = "the peer";
