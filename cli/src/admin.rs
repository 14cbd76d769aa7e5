//! The commands that talk to a running node or broker by its admin API, and the options that find it.

mod admission;
mod agent;
mod broadcast;
mod call;
mod cancel;
mod dashboard;
mod events;
mod forget;
mod invite;
mod join;
mod leave;
mod members;
mod owners;
#[cfg(feature = "broker")]
mod parked;
#[cfg(feature = "broker")]
mod purge;
mod readiness;
mod reload;
mod remove;
mod request;
pub(crate) mod routes;
mod send;
mod state;
mod status;
mod tags;
#[cfg(feature = "broker")]
mod topics;

#[cfg(feature = "broker")]
mod broker_args;
mod error;
mod member_names;
mod natural_order;

use std::{
    convert::Infallible,
    env,
    io::{self, Read},
    path::{Path, PathBuf},
    process::ExitCode,
    str::FromStr,
};

use rumormill_host::{
    admin::{AdminAddr, Client, ClientError, ExpectedNode, default_socket},
    config::{Loaded, Sources, Token},
};
use rumormill_registry::Registry;
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::error::Error;
use crate::{Result, output};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List open invitations, tickets and removals
    Admission(admission::Args),
    /// Broadcast a rumor to all members
    Broadcast(broadcast::Args),
    /// Call a named protocol of a member, and print its reply
    Call(call::Args),
    /// Cancel an invitation that was not used yet
    Cancel(cancel::Args),
    /// Keep a node ready for as long as a health check succeeds
    Check(agent::check::Args),
    /// Show the cluster or the broker as a live page in the browser
    Dashboard(dashboard::Args),
    /// Stop giving work to a running node, but keep it a member
    Drain(readiness::DrainArgs),
    /// Print the events of a running node as they happen
    Events(events::Args),
    /// Remove a failed member from every node's member list
    Forget(forget::Args),
    /// Serve a protocol with a program that runs for each call
    Handle(agent::handle::Args),
    /// Print an invitation that lets one machine join the cluster
    Invite(invite::Args),
    /// Join a running node to the cluster at an address
    Join(join::Args),
    /// Make a running node leave its cluster and shut down
    Leave(leave::Args),
    /// List the members of the cluster, as a running node sees them
    Members(members::Args),
    /// Print the members that own a key
    Owners(owners::Args),
    /// List, retry and remove the jobs of a queue that keep failing
    #[cfg(feature = "broker")]
    Parked(parked::Args),
    /// Remove all jobs of a queue
    #[cfg(feature = "broker")]
    Purge(purge::Args),
    /// Call a protocol of many members, and print the result of each
    Query(agent::query::Args),
    /// Let a drained node take work again
    Ready(readiness::ReadyArgs),
    /// Reload the configuration of a running node
    Reload(reload::Args),
    /// Remove a member from the cluster for good
    Remove(remove::Args),
    /// Send a request to a member, and print its reply
    Request(request::Args),
    /// Send a message to a member
    Send(send::Args),
    /// Print the keys and values of members
    State(state::Args),
    /// Print the status of a running node, or its metrics
    Status(status::Args),
    /// Print or change the tags of a running node
    Tags(tags::Args),
    /// Show the traffic of the topics of a running broker
    #[cfg(feature = "broker")]
    Topics(topics::Args),
    /// Run a program when the ready members change, or for each message of a topic
    Watch(agent::watch::Args),
}

impl Command {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        #[cfg(unix)]
        if self.runs_handlers()
            && let Some(code) = agent::init::run().await?
        {
            return Ok(code);
        }
        match self {
            Self::Admission(args) => admission::run(args).await,
            Self::Broadcast(args) => broadcast::run(args).await,
            Self::Call(args) => call::run(args).await,
            Self::Cancel(args) => cancel::run(args).await,
            Self::Check(args) => agent::check::run(args).await,
            Self::Dashboard(args) => dashboard::run(args).await,
            Self::Drain(args) => readiness::run(&args.admin, "/drain").await,
            Self::Events(args) => events::run(args).await,
            Self::Forget(args) => forget::run(args).await,
            Self::Handle(args) => agent::handle::run(args).await,
            Self::Invite(args) => invite::run(args).await,
            Self::Join(args) => join::run(args).await,
            Self::Leave(args) => leave::run(args).await,
            Self::Members(args) => members::run(args).await,
            Self::Owners(args) => owners::run(args).await,
            #[cfg(feature = "broker")]
            Self::Parked(args) => parked::run(args).await,
            #[cfg(feature = "broker")]
            Self::Purge(args) => purge::run(args).await,
            Self::Query(args) => agent::query::run(args).await,
            Self::Ready(args) => readiness::run(&args.admin, "/ready").await,
            Self::Reload(args) => reload::run(args).await,
            Self::Remove(args) => remove::run(args).await,
            Self::Request(args) => request::run(args).await,
            Self::Send(args) => send::run(args).await,
            Self::State(args) => state::run(args).await,
            Self::Status(args) => status::run(args).await,
            Self::Tags(args) => tags::run(args).await,
            #[cfg(feature = "broker")]
            Self::Topics(args) => topics::run(args).await,
            Self::Watch(args) => agent::watch::run(args).await,
        }
    }

    /// Whether it runs programs of the user.
    #[cfg(unix)]
    pub(crate) fn runs_handlers(&self) -> bool {
        matches!(self, Self::Check(_) | Self::Handle(_) | Self::Watch(_))
    }
}

/// The options that find the node.
#[derive(Debug, clap::Args)]
pub(crate) struct AdminArgs {
    /// The admin address of the node: the path of its socket, or tcp://HOST:PORT [default: RUMORMILL_ADMIN, then
    /// the address in the configuration, then the default socket of `rumormill node`]
    #[arg(long, value_name = "ADDR")]
    admin: Option<AdminAddr>,
    /// The file with the admin token, which is required if --admin is a tcp:// address [default: the one in the
    /// configuration]
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
    /// The configuration of the node, for its admin address and token. The command fails if a different node answers at
    /// that address
    /// [default: RUMORMILL_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Where a command finds its node.
struct Target {
    addr: AdminAddr,
    token: Option<String>,
    /// The node that has to be there, if a file names it.
    expected: Option<ExpectedNode>,
}

/// Which token of a configuration a command prefers. It takes the other one if that is missing.
#[derive(Clone, Copy)]
enum Role {
    Operator,
    Service,
}

impl Role {
    fn choose<T>(self, full: Option<T>, service: Option<T>) -> Option<T> {
        match self {
            Self::Operator => full.or(service),
            Self::Service => service.or(full),
        }
    }
}

impl AdminArgs {
    /// Whether the command line has any of these options.
    pub(crate) fn is_given(&self) -> bool {
        self.admin.is_some() || self.token.is_some() || self.config.is_some() || self.json
    }

    /// Returns a client of the node's admin interface.
    fn client(&self) -> Result<Client> {
        self.client_for(Role::Operator)
    }

    /// Returns a client that need not operate the node.
    fn service_client(&self) -> Result<Client> {
        self.client_for(Role::Service)
    }

    fn client_for(&self, role: Role) -> Result<Client> {
        let Target { addr, token, expected } = self.resolve(role)?;
        let client = client_of(addr, token)?;
        Ok(match expected {
            Some(node) => client.only_for(node),
            None => client,
        })
    }

    /// Returns a client of another node, which has the same token if it needs one.
    fn client_of(&self, addr: &AdminAddr) -> Result<Client> {
        let token = match addr {
            AdminAddr::Socket(_) => None,
            AdminAddr::Tcp(_) => self.resolve(Role::Operator)?.token,
        };
        client_of(addr.clone(), token)
    }

    /// Returns the file of the node's configuration, if one is named.
    fn config_file(&self) -> Option<PathBuf> {
        self.config.clone().or_else(|| variable("RUMORMILL_CONFIG").map(PathBuf::from))
    }

    fn resolve(&self, role: Role) -> Result<Target> {
        let registry = Registry::linked()?;
        let load = |file: &Path| {
            let sources = Sources::of_process(Some(file.into()), Vec::new());
            Loaded::load(&sources, &Default::default(), &registry)
        };
        let token = self.token.as_deref().map(token).transpose()?;
        let addr = self.admin.clone().map_or_else(addr_from_env, |addr| Ok(Some(addr)))?;
        if let Some(addr) = addr {
            // An address overrides the variable RUMORMILL_CONFIG, but not the option.
            let expected = |file: &Path| ExpectedNode::new(file.into(), load(file).ok().as_ref());
            return Ok(Target { addr, token, expected: self.config.as_deref().map(expected) });
        }
        let Some(file) = self.config_file() else {
            let (addr, token) = addr_from_config_variables(token, role)?;
            return Ok(Target { addr, token, expected: None });
        };
        let loaded = load(&file)?;
        let expected = Some(ExpectedNode::new(file, Some(&loaded)));
        let tokens = &loaded.checked.tokens;
        let configured = role.choose(tokens.full.as_ref(), tokens.service.as_ref());
        let token = token.or_else(|| configured.map(|token| token.reveal().to_owned()));
        let admin = loaded.settings.admin;
        let addr = match (admin.socket, admin.tcp) {
            (Some(socket), _) => AdminAddr::Socket(socket),
            (None, Some(tcp)) => AdminAddr::Tcp(tcp.to_string().into()),
            (None, None) => AdminAddr::Socket(default_socket()),
        };
        Ok(Target { addr, token, expected })
    }
}

/// The text of an argument; `-` stands for standard input.
#[derive(Clone, Debug)]
struct TextOrStdin(String);

impl FromStr for TextOrStdin {
    type Err = Infallible;

    fn from_str(text: &str) -> std::result::Result<Self, Infallible> {
        Ok(Self(text.into()))
    }
}

impl TextOrStdin {
    /// Returns the text as bytes, and reads standard input for `-`.
    fn bytes(self) -> Result<Vec<u8>> {
        if self.0 != "-" {
            return Ok(self.0.into_bytes());
        }
        let mut bytes = Vec::new();
        let read = io::stdin().lock().take(MAX_STDIN_BYTES as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|source| crate::Error::Input { source })?;
        if bytes.len() <= MAX_STDIN_BYTES {
            Ok(bytes)
        } else {
            Err(Error::LongInput { max: MAX_STDIN_BYTES }.into())
        }
    }
}

/// Returns a client of `addr`; without one, of the address in RUMORMILL_ADMIN, or of `default`.
#[cfg(feature = "broker")]
pub(crate) fn client(
    addr: Option<&AdminAddr>,
    token_file: Option<&Path>,
    default: fn() -> PathBuf,
) -> Result<Client> {
    let addr = addr.cloned().map_or_else(addr_from_env, |addr| Ok(Some(addr)))?;
    let token = token_file.map(token).transpose()?;
    client_of(addr.unwrap_or_else(|| AdminAddr::Socket(default())), token)
}

fn client_of(addr: AdminAddr, token: Option<String>) -> Result<Client> {
    let client = Client::new(addr);
    match (client.addr(), token) {
        (AdminAddr::Socket(_), _) => Ok(client),
        (AdminAddr::Tcp(_), Some(token)) => Ok(client.with_token(&token)?),
        (AdminAddr::Tcp(_), None) => Err(Error::NoToken { addr: client.addr().clone() }.into()),
    }
}

/// Returns the admin address of a node that is configured by environment variables alone, and the token
/// that it needs.
fn addr_from_config_variables(
    token: Option<String>,
    role: Role,
) -> Result<(AdminAddr, Option<String>)> {
    let value = |name| variable(name).filter(|value| value != "off");
    let socket = value("RUMORMILL__ADMIN__SOCKET").map(PathBuf::from);
    let Some(tcp) = value("RUMORMILL__ADMIN__TCP").filter(|_| socket.is_none()) else {
        return Ok((AdminAddr::Socket(socket.unwrap_or_else(default_socket)), token));
    };
    let file =
        role.choose(value("RUMORMILL__ADMIN__TOKEN"), value("RUMORMILL__ADMIN__SERVICE_TOKEN"));
    let file = file.filter(|_| token.is_none());
    let token = file.map_or(Ok(token), |file| self::token(Path::new(&file)).map(Some))?;
    Ok((AdminAddr::Tcp(tcp.to_string_lossy().into()), token))
}

fn addr_from_env() -> Result<Option<AdminAddr>> {
    let addr = variable("RUMORMILL_ADMIN");
    Ok(addr.map(|addr| addr.to_string_lossy().parse()).transpose().map_err(Error::AdminAddr)?)
}

fn variable(name: &str) -> Option<std::ffi::OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

fn token(path: &Path) -> Result<String> {
    let token = Token::read(path).map_err(|source| {
        if Token::is_path(path) {
            Error::File { path: path.into(), source }
        } else {
            Error::TokenFile(source)
        }
    })?;
    Ok(token.reveal().into())
}

/// Prints a reply of the node as one line of JSON.
fn print_json(reply: &Value) -> Result<()> {
    output::json(reply)
}

/// Reads a reply as one of the types of the admin API. `--json` prints the reply itself instead, with the
/// fields that the node's version has.
fn typed<T: DeserializeOwned>(client: &Client, reply: &Value) -> Result<T> {
    T::deserialize(reply).map_err(|_| ClientError::Foreign { place: client.addr().clone() }.into())
}

/// Encodes the NODE argument of a command for the query of a URL.
fn percent_encode(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// The limit of standard input, which is the highest value of `endpoint.max_message`.
const MAX_STDIN_BYTES: usize = 1 << 30;
