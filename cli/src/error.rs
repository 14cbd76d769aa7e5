//! Errors of commands, and their exit codes.

use std::{io, process::ExitCode};

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{self as api, Addr, with_causes};

use crate::{certificate_help::with_options, output};

pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why a command failed. The program ends then, and leaves nothing behind.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The running node did not reply, or refused the request.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    Admin(#[from] rumormill_node::admin::ClientError),
    /// The configuration that should hold the admin address is invalid.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    AdminConfig(#[from] rumormill_node::config::Error),
    /// RUMORMILL_ADMIN is no admin address.
    #[cfg(feature = "admin")]
    #[error("RUMORMILL_ADMIN is invalid")]
    AdminAddr(#[from] rumormill_node::admin::AdminAddrParseError),
    /// The broker could not start, or did not stop in order.
    #[cfg(all(feature = "broker", feature = "node"))]
    #[error(transparent)]
    Broker(#[from] super::broker::Error),
    /// The live page has no port.
    #[cfg(feature = "admin")]
    #[error("the page cannot be served at port {port} of this machine; choose another --port")]
    Dashboard { port: u16, source: io::Error },
    /// An open conn failed.
    #[error(transparent)]
    Transport(#[from] api::Error),
    /// The node whose events were followed has ended without an `end` event.
    #[cfg(feature = "admin")]
    #[error("{addr} has closed the connection; the node there has ended")]
    NodeClosed { addr: rumormill_node::admin::AdminAddr },
    /// The demo could not start, or was interrupted.
    #[cfg(feature = "demo")]
    #[error(transparent)]
    Demo(#[from] super::demo::Error),
    /// An endpoint could not start, listen or connect.
    #[cfg(feature = "endpoint")]
    #[error(transparent)]
    Endpoint(rumormill_endpoint::Error),
    /// The man pages and completions could not be installed.
    #[error(transparent)]
    InstallDocs(#[from] super::install_docs::Error),
    /// A file could not be read.
    #[cfg(feature = "admin")]
    #[error("reading {} failed", .path.display())]
    File { path: std::path::PathBuf, source: io::Error },
    /// A key or certificate could not be read or written.
    #[cfg(feature = "keys")]
    #[error(transparent)]
    Identity(#[from] rumormill_identity::Error),
    /// Standard input could not be read.
    #[cfg(any(feature = "admin", feature = "broker"))]
    #[error("reading standard input failed")]
    Input { source: io::Error },
    /// A signal came before there was a result.
    #[error("interrupted before anything was measured")]
    Interrupted,
    /// A signal came before a broker had answered.
    #[cfg(feature = "broker")]
    #[error("interrupted; nothing was {undone}")]
    InterruptedConnect { undone: &'static str },
    /// Standard input is longer than any message.
    #[cfg(feature = "admin")]
    #[error("standard input is longer than {max} bytes, the limit of every node")]
    LongInput { max: usize },
    /// A command was given an address for NATS clients.
    #[cfg(feature = "broker")]
    #[error(
        "{addr} is for NATS clients; name another address of the broker, as in tcp://127.0.0.1:4322"
    )]
    NatsAddress { addr: Addr },
    /// A command that needs a transport was given the scheme for NATS clients.
    #[error(
        "nats is no transport: only a broker listens at nats://, for NATS clients (cargo feature 'nats')"
    )]
    NatsScheme,
    /// The node could not start, or could not go on.
    #[cfg(feature = "node")]
    #[error(transparent)]
    Node(#[from] super::node::Error),
    /// No broker listens at the admin address.
    #[cfg(all(feature = "admin", feature = "broker"))]
    #[error("no broker answers at {addr} (is `rumormill broker` running there?)")]
    NoBroker { addr: rumormill_node::admin::AdminAddr, source: io::Error },
    /// An address names a node id, but the command names no cluster.
    #[error(
        "{addr} names a node, which needs its cluster; add --cluster NAME, or remove the node id"
    )]
    NoCluster { addr: String },
    /// No live member of a node's cluster announces a broker that this program can dial.
    #[cfg(all(feature = "admin", feature = "broker"))]
    #[error(
        "the node at {addr} knows no member with a broker; set broker.listen of one to a tcp:// address"
    )]
    NoClusterBroker { addr: rumormill_node::admin::AdminAddr },
    /// The peer sent a message that is no echo.
    #[error("{addr} does not echo; run `rumormill serve` there")]
    NoEcho { addr: Addr },
    /// The address has no peer, or none that proves to be a node of the cluster.
    #[cfg(feature = "endpoint")]
    #[error("no node of cluster '{cluster}'; run `rumormill serve --cluster {cluster}` there")]
    NoMember { cluster: String, source: rumormill_endpoint::Error },
    /// The admin address needs a token.
    #[cfg(feature = "admin")]
    #[error("{addr} needs a token; name its file with --token")]
    NoToken { addr: rumormill_node::admin::AdminAddr },
    /// Messages that were published did not arrive.
    #[cfg(feature = "broker")]
    #[error(
        "'{topic}' has delivered nothing for {after:?}; check that this client may publish and subscribe there"
    )]
    NothingArrives { topic: rumormill_broker::TopicName, after: std::time::Duration },
    /// Certificates of authorities were named for a transport that checks none.
    #[cfg(feature = "keys")]
    #[error(
        "--ca has no effect at {addr}, whose transport checks no certificates; remove --ca, --cert and --key, or \
         choose a transport that `rumormill transports` lists as secure"
    )]
    NothingProven { addr: Addr },
    /// Standard output could not be written.
    #[error("writing to standard output failed")]
    Output { source: io::Error },
    /// The files of an authority could be read, but the transport refused them.
    #[cfg(feature = "keys")]
    #[error("{files} {problem}")]
    Pki { files: String, problem: Box<str> },
    /// A message was not published.
    #[cfg(feature = "broker")]
    #[error("the message was not published")]
    Publish(#[from] rumormill_broker::PublishError),
    /// The file of a message could not be read.
    #[cfg(feature = "broker")]
    #[error("reading {} failed", .path.display())]
    MessageFile { path: std::path::PathBuf, source: io::Error },
    /// No broker could be reached.
    #[cfg(feature = "broker")]
    #[error(transparent)]
    Connect(#[from] rumormill_broker::ConnectError),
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
    /// A request has no reply, and will have none.
    #[cfg(feature = "endpoint")]
    #[error(transparent)]
    Request(#[from] rumormill_endpoint::RequestError),
    /// The peer proved to be another node than the expected one.
    #[cfg(feature = "endpoint")]
    #[error("the node at {addr} is not {expected}: it proved to be {actual}")]
    WrongNode { addr: Addr, actual: api::NodeId, expected: api::NodeId },
    /// Datagrams were sent, and none came back.
    #[error("no reply from {addr}")]
    NoReply { addr: Addr },
    /// A ticket or a list could not be signed or shown.
    #[cfg(feature = "node")]
    #[error(transparent)]
    Ticket(#[from] super::ticket::Error),
    /// The broker refused a subscription.
    #[cfg(feature = "broker")]
    #[error("cannot subscribe to {topic}")]
    Subscribe { topic: rumormill_broker::TopicName, source: Box<rumormill_broker::ClientError> },
    /// The broker has no topics for replies.
    #[cfg(feature = "broker")]
    #[error("cannot receive replies; the broker needs a topic with the name '_INBOX.>' or '>'")]
    Replies { source: rumormill_broker::SubscribeError },
    /// A subscription to a pattern was to begin with earlier messages.
    #[cfg(feature = "broker")]
    #[error(
        "{topic} is a pattern, which begins with new messages; name a topic, or leave --start out"
    )]
    PatternStart { topic: rumormill_broker::TopicName },
    /// A topic has no groups, since it is a queue or not there.
    #[cfg(feature = "broker")]
    #[error(
        "the broker has no fanout topic {topic}; the subscribers of a queue share its messages without --group"
    )]
    NoGroups { topic: rumormill_broker::TopicName },
    /// There is no reply to a message.
    #[cfg(feature = "broker")]
    #[error(transparent)]
    Reply(#[from] rumormill_broker::RequestError),
    /// The command line has a topic twice.
    #[cfg(feature = "broker")]
    #[error("{topic} is named twice; name each topic once")]
    RepeatedTopic { topic: rumormill_broker::TopicName },
    /// A state directory was not found or filled.
    #[cfg(feature = "node")]
    #[error(transparent)]
    Setup(#[from] super::defaults::Error),
    /// The system refused threads, timers or signals.
    #[error("the program cannot start")]
    Start { source: io::Error },
    /// The conn cannot carry messages of this size.
    #[error("messages of {size} bytes are too long for {addr}; the limit is {max}")]
    TooLong { addr: Addr, max: usize, size: usize },
}

impl Error {
    /// Prints the error with its causes, and returns the exit code.
    pub(crate) fn report(&self) -> ExitCode {
        if self.is_broken_pipe() {
            return ExitCode::SUCCESS;
        }
        with_options(&self.text(), self.peer()).lines().for_each(output::error);
        if self.is_usage() { ExitCode::from(USAGE) } else { ExitCode::FAILURE }
    }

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
    fn peer(&self) -> &'static str {
        match self {
            #[cfg(feature = "broker")]
            Self::Connect(_) => "the broker",
            _ => "the peer",
        }
    }

    /// Whether the reader of standard output has closed it, which is no failure.
    fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Output { source } if source.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Whether the same command line would fail again, whatever the peer does.
    fn is_usage(&self) -> bool {
        match self {
            #[cfg(feature = "admin")]
            Self::Admin(error) => {
                use rumormill_node::admin::ClientError::{Refused, Token};
                matches!(error, Token | Refused { status: 400 | 413, .. })
            }
            #[cfg(feature = "admin")]
            Self::AdminConfig(_)
            | Self::AdminAddr(_)
            | Self::LongInput { .. }
            | Self::NoToken { .. } => true,
            #[cfg(all(feature = "admin", feature = "broker"))]
            Self::NoBroker { .. } | Self::NoClusterBroker { .. } => false,
            #[cfg(feature = "admin")]
            Self::Dashboard { .. } | Self::NodeClosed { .. } | Self::File { .. } => false,
            #[cfg(any(feature = "admin", feature = "broker"))]
            Self::Input { .. } => false,
            Self::Transport(error) => is_transport_usage(error),
            Self::Registry(error) => is_registry_usage(error),
            #[cfg(feature = "broker")]
            Self::Connect(error) => is_connect_usage(error),
            #[cfg(feature = "broker")]
            Self::NatsAddress { .. } | Self::PatternStart { .. } | Self::RepeatedTopic { .. } => {
                true
            }
            #[cfg(feature = "broker")]
            Self::InterruptedConnect { .. }
            | Self::Publish(_)
            | Self::MessageFile { .. }
            | Self::NoGroups { .. }
            | Self::NothingArrives { .. }
            | Self::Replies { .. }
            | Self::Reply(_)
            | Self::Subscribe { .. } => false,
            #[cfg(all(feature = "broker", feature = "node"))]
            Self::Broker(error) => {
                error.is_usage() || error.registry_error().is_some_and(is_registry_usage)
            }
            #[cfg(feature = "node")]
            // A unit that restarts the node for other errors must not do so for a key in use.
            Self::Node(error) => {
                matches!(error, super::node::Error::KeyInUse { .. })
                    || error.registry_error().is_some_and(is_registry_usage)
            }
            #[cfg(feature = "node")]
            Self::ReadTimeout { .. } => false,
            #[cfg(feature = "node")]
            Self::Ticket(error) => error.is_usage(),
            #[cfg(feature = "node")]
            Self::Setup(error) => error.is_usage(),
            #[cfg(feature = "keys")]
            Self::NothingProven { .. } => true,
            Self::NatsScheme | Self::NoCluster { .. } | Self::TooLong { .. } => true,
            #[cfg(feature = "demo")]
            Self::Demo(error) => error.is_usage(),
            #[cfg(feature = "endpoint")]
            Self::Endpoint(rumormill_endpoint::Error::Config { .. }) => true,
            #[cfg(feature = "endpoint")]
            Self::Request(error) => is_too_large(*error),
            #[cfg(feature = "endpoint")]
            Self::Endpoint(_) | Self::NoMember { .. } | Self::WrongNode { .. } => false,
            #[cfg(feature = "keys")]
            Self::Identity(_) | Self::Pki { .. } => false,
            Self::InstallDocs(error) => matches!(error, super::install_docs::Error::NoHome),
            Self::Interrupted
            | Self::NoEcho { .. }
            | Self::Output { .. }
            | Self::NoReply { .. }
            | Self::Start { .. } => false,
        }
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

#[cfg(feature = "endpoint")]
fn is_too_large(error: rumormill_endpoint::RequestError) -> bool {
    use rumormill_endpoint::{RequestError::NotSent, SendError::TooLarge};
    matches!(error, NotSent(TooLarge { .. }))
}

/// Leaves out the cause "listening at ADDR failed" where the text has named the address before.
fn without_second_address(text: String) -> String {
    let shorter = text.split_once(": listening at ").and_then(|(start, rest)| {
        let (_, cause) = rest.split_once(" failed: ")?;
        start.contains("cannot listen at ").then(|| format!("{start}: {cause}"))
    });
    shorter.unwrap_or(text)
}

/// Whether the scheme, the address or an option is invalid.
fn is_registry_usage(error: &RegistryError) -> bool {
    match error {
        RegistryError::Transport(error) => is_transport_usage(error),
        RegistryError::OtherSystem { .. } | RegistryError::Unknown { .. } => true,
        _ => false,
    }
}

/// Whether no broker was reached because the addresses are invalid.
#[cfg(feature = "broker")]
fn is_connect_usage(error: &rumormill_broker::ConnectError) -> bool {
    use rumormill_broker::{ConnectAttemptError, ConnectError};
    let is_usage = |error: &ConnectAttemptError| match error {
        ConnectAttemptError::Datagrams { .. } => true,
        ConnectAttemptError::Dial(error) => is_registry_usage(error),
        _ => false,
    };
    match error {
        ConnectError::NoAddress => true,
        ConnectError::Nobody(tried) => tried.iter().all(|(_, error)| is_usage(error)),
    }
}

/// Whether an address or an option is invalid, or not supported.
fn is_transport_usage(error: &api::Error) -> bool {
    use api::Error::{Address, Option, Unsupported};
    matches!(error, Address { .. } | Option { .. } | Unsupported { .. })
}

#[cfg(feature = "endpoint")]
impl From<rumormill_endpoint::Error> for Error {
    fn from(error: rumormill_endpoint::Error) -> Self {
        match error {
            rumormill_endpoint::Error::Registry(error) => error.into(),
            error => Self::Endpoint(error),
        }
    }
}

/// The exit code of clap for usage errors.
const USAGE: u8 = 2;
