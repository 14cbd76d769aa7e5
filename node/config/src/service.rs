//! The settings that nodes and brokers have in common: their checks, and the files that they name.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
};

use rumormill_registry::Registry;
use rumormill_transport_api::{Context, Options};

use super::{
    checks::Checks,
    files::{FileLoader, Token, load_token},
    kind::ConfigKind,
};

/// The admin API of a running process. By default there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admin {
    /// A Unix socket, which only the user of the process can open.
    pub socket: Option<PathBuf>,
    /// A TCP address and port, for clients that show the token.
    pub tcp: Option<SocketAddr>,
    /// The file of the token, which only the user of the process can read.
    pub token: Option<PathBuf>,
    /// The file of a second token, which allows only requests that change nothing.
    pub read_token: Option<PathBuf>,
    /// The file of a token for services, which can call and serve but cannot operate the node. Only nodes have it.
    pub service_token: Option<PathBuf>,
    /// A Unix socket at which the group of the process has the rights of that token. Only nodes have it.
    pub service_socket: Option<PathBuf>,
    /// The origins of web pages that may use the API over TCP, with its token, as in `https://ops.example.com`.
    /// The default is none: only the page that the API serves itself.
    pub origins: Vec<Box<str>>,
}

/// What a process logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Log {
    /// The lowest level that is logged; the default is warnings.
    pub level: Level,
    /// The format of the log; the default is text.
    pub format: Format,
}

// Complete: these are the levels of `tracing`.
/// The lowest level that is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    /// Nothing is logged.
    Off,
    /// Errors.
    Error,
    /// Warnings.
    #[default]
    Warn,
    /// Events.
    Info,
    /// Details of events.
    Debug,
    /// Everything.
    Trace,
}

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// A line of text, for humans.
    #[default]
    Text,
    /// A JSON object on a line.
    Json,
}

/// The tokens that clients of the admin API show over TCP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminTokens {
    /// The token of `admin.token`, which allows all requests.
    pub full: Option<Token>,
    /// The token of `admin.read_token`, which allows those that change nothing.
    pub read: Option<Token>,
    /// The token of `admin.service_token`, which allows all but those of operators.
    pub service: Option<Token>,
}

impl Admin {
    /// Whether the admin API listens anywhere.
    pub fn is_on(&self) -> bool {
        self.socket.is_some() || self.tcp.is_some() || self.service_socket.is_some()
    }

    /// Returns the files that a reload reads again.
    #[doc(hidden)] // For the program, which reloads when one of them changes.
    pub fn token_files(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.token, &self.read_token, &self.service_token].into_iter().flatten()
    }
}

pub(super) fn configure_transports(
    registry: &Registry,
    transports: &BTreeMap<Box<str>, Options>,
) -> rumormill_registry::Result<()> {
    for (scheme, options) in transports {
        registry.configure(scheme, context_with(registry, scheme, options)?)?;
    }
    Ok(())
}

/// Returns the context of a transport with these options. What the program has set stays, such as its
/// extensions and credentials.
pub(super) fn context_with(
    registry: &Registry,
    scheme: &str,
    options: &Options,
) -> rumormill_registry::Result<Context> {
    let mut context = registry.context(scheme)?;
    options.iter().for_each(|(name, value)| _ = context.options.insert(name, value));
    Ok(context)
}

impl<K: ConfigKind> Checks<'_, K> {
    pub(super) fn check_common(&mut self) {
        let admin = self.draft.admin().clone();
        let tokens = [
            (TOKEN, &admin.token),
            (READ_TOKEN, &admin.read_token),
            (SERVICE_TOKEN, &admin.service_token),
        ];
        if admin.tcp.is_some() && tokens.iter().all(|(_, file)| file.is_none()) {
            let problem =
                "where every client could use it; name the file of a token by admin.token";
            self.reject_beside("admin.tcp", TOKEN, problem);
        }
        for (key, file) in tokens {
            if file.is_some() && admin.tcp.is_none() {
                let problem = "but is asked for nowhere; set admin.tcp, or leave it out";
                self.reject_beside(key, "admin.tcp", problem);
            }
        }
        if !admin.origins.is_empty() && admin.tcp.is_none() {
            let problem = "but pages reach no other port; set admin.tcp, or leave it out";
            self.reject_beside("admin.origins", "admin.tcp", problem);
        }
        if admin.socket.is_some_and(|path| path.as_os_str().len() > MAX_SOCKET_PATH_BYTES) {
            let problem = "but the system takes 107 bytes for a socket; choose a shorter path";
            self.reject("admin.socket", problem);
        }
    }
}

impl FileLoader<'_> {
    /// Reads the tokens. They have to differ, or the holders of one would have the rights of another.
    pub(super) fn admin_tokens(&mut self, admin: &Admin) -> AdminTokens {
        let full = self.load(TOKEN, admin.token.as_deref(), load_token);
        let read = self.load(READ_TOKEN, admin.read_token.as_deref(), load_token);
        let service = self.load(SERVICE_TOKEN, admin.service_token.as_deref(), load_token);
        for (key, path, token, other_key, other) in [
            (READ_TOKEN, &admin.read_token, &read, TOKEN, &full),
            (SERVICE_TOKEN, &admin.service_token, &service, TOKEN, &full),
            (SERVICE_TOKEN, &admin.service_token, &service, READ_TOKEN, &read),
        ] {
            if let Some(path) = path
                && token.is_some()
                && token == other
            {
                let problem =
                    format!("holds the same token as {other_key}; write another one into it");
                let location = self.location(key, None);
                self.push(&location, key, path, problem);
            }
        }
        AdminTokens { full, read, service }
    }

    /// Reads the tokens again, and keeps the earlier one of a file that cannot be used. Also returns the keys
    /// whose tokens have changed.
    pub(super) fn refresh_admin_tokens(
        &mut self,
        admin: &Admin,
        earlier: &AdminTokens,
    ) -> (AdminTokens, BTreeSet<Box<str>>) {
        let mut tokens = self.admin_tokens(admin);
        let mut changed = BTreeSet::new();
        let all = [tokens.full.clone(), tokens.read.clone(), tokens.service.clone()];
        for (key, token, earlier) in [
            (TOKEN, &mut tokens.full, &earlier.full),
            (READ_TOKEN, &mut tokens.read, &earlier.read),
            (SERVICE_TOKEN, &mut tokens.service, &earlier.service),
        ] {
            // The error of a token in two files names only one of them.
            let is_shared = token.is_some() && all.iter().filter(|it| *it == token).count() > 1;
            if is_shared || self.diagnostics.has_error(key) {
                token.clone_from(earlier);
            } else if token != earlier {
                changed.insert(key.into());
            }
        }
        (tokens, changed)
    }
}

const TOKEN: &str = "admin.token";
const READ_TOKEN: &str = "admin.read_token";
const SERVICE_TOKEN: &str = "admin.service_token";
/// The size of `sun_path` on Linux, without the zero at its end.
const MAX_SOCKET_PATH_BYTES: usize = 107;
