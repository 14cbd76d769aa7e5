//! The admin client of commands that talk to a running node, and the options that find the node.

mod text_or_stdin;

use std::{
    env,
    path::{Path, PathBuf},
};

use rumormill_node::{
    admin::{AdminAddr, Client, ClientError, default_socket},
    config::{Loaded, Sources, Token},
};
use rumormill_registry::Registry;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Error, Result, output};

pub(crate) use text_or_stdin::TextOrStdin;

/// The options that find the node.
#[derive(Debug, clap::Args)]
pub(crate) struct AdminArgs {
    /// The admin address of the node: the path of its socket, or tcp://HOST:PORT [default: RUMORMILL_ADMIN, then
    /// the address in the configuration, then the default socket of `rumormill node`]
    #[arg(long, value_name = "ADDR")]
    admin: Option<AdminAddr>,
    /// The file of the token, which tcp:// needs [default: the one in the configuration]
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
    /// The configuration of the node, for its admin address and token [default: RUMORMILL_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl AdminArgs {
    /// Returns a client of the node's admin interface.
    pub(crate) fn client(&self) -> Result<Client> {
        let (addr, token) = self.resolve()?;
        client_of(addr, token)
    }

    /// Returns a client of another node, which has the same token if it needs one.
    pub(crate) fn client_of(&self, addr: &AdminAddr) -> Result<Client> {
        let token = match addr {
            AdminAddr::Socket(_) => None,
            AdminAddr::Tcp(_) => self.resolve()?.1,
        };
        client_of(addr.clone(), token)
    }

    /// Returns the admin address, and the token that it needs.
    fn resolve(&self) -> Result<(AdminAddr, Option<String>)> {
        let token = self.token.as_deref().map(token).transpose()?;
        let addr = self.admin.clone().map_or_else(addr_from_env, |addr| Ok(Some(addr)))?;
        if let Some(addr) = addr {
            return Ok((addr, token));
        }
        let config_file =
            self.config.clone().or_else(|| variable("RUMORMILL_CONFIG").map(PathBuf::from));
        let Some(file) = config_file else { return addr_from_config_variables(token) };
        let sources = Sources::of_process(Some(file), Vec::new());
        let loaded = sources.load_whole(&Registry::linked()?)?;
        let Loaded { config, files, .. } = loaded;
        let token = token.or_else(|| files.token.map(|token| token.reveal().to_owned()));
        let addr = match (config.admin.socket, config.admin.tcp) {
            (Some(socket), _) => AdminAddr::Socket(socket),
            (None, Some(tcp)) => AdminAddr::Tcp(tcp.to_string().into()),
            (None, None) => AdminAddr::Socket(default_socket()),
        };
        Ok((addr, token))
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
        (AdminAddr::Tcp(_), None) => Err(Error::NoToken { addr: client.addr().clone() }),
    }
}

/// Returns the admin address of a node that is configured by environment variables alone, and the token
/// that it needs.
fn addr_from_config_variables(token: Option<String>) -> Result<(AdminAddr, Option<String>)> {
    let value = |name| variable(name).filter(|value| value != "off");
    let socket = value("RUMORMILL__ADMIN__SOCKET").map(PathBuf::from);
    let Some(tcp) = value("RUMORMILL__ADMIN__TCP").filter(|_| socket.is_none()) else {
        return Ok((AdminAddr::Socket(socket.unwrap_or_else(default_socket)), token));
    };
    let file = value("RUMORMILL__ADMIN__TOKEN").filter(|_| token.is_none());
    let token = file.map_or(Ok(token), |file| self::token(Path::new(&file)).map(Some))?;
    Ok((AdminAddr::Tcp(tcp.to_string_lossy().into()), token))
}

fn addr_from_env() -> Result<Option<AdminAddr>> {
    let addr = variable("RUMORMILL_ADMIN");
    Ok(addr.map(|addr| addr.to_string_lossy().parse()).transpose()?)
}

fn variable(name: &str) -> Option<std::ffi::OsString> {
    env::var_os(name).filter(|value| !value.is_empty())
}

fn token(path: &Path) -> Result<String> {
    let token = Token::read(path).map_err(|source| Error::File { path: path.into(), source })?;
    Ok(token.reveal().into())
}

/// Prints a reply of the node as one line of JSON.
pub(crate) fn print_json(reply: &Value) -> Result<()> {
    output::json(reply)
}

/// Reads a reply as one of the types of the admin API. `--json` prints the reply itself instead, with the
/// fields that the node's version has.
pub(crate) fn typed<T: DeserializeOwned>(client: &Client, reply: &Value) -> Result<T> {
    T::deserialize(reply).map_err(|_| ClientError::Foreign { place: client.addr().clone() }.into())
}

/// Encodes the NODE argument of a command for the query of a URL.
pub(crate) fn percent_encode(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}
