//! `rumormill broker`: runs a broker until it is stopped.

mod event_loop;
mod flags;
mod service;

use std::{ops::ControlFlow, process::ExitCode};

use rumormill_broker::ListenError;
use rumormill_host::broker_server::{BrokerServer, StartError};
use rumormill_registry::{Error as RegistryError, Registry};
use tracing::level_filters::LevelFilter;

use self::event_loop::BrokerLoop;
pub(crate) use self::flags::Args;
use crate::{
    Result,
    error::{CommandError, is_registry_usage},
    output,
    service::start,
};

/// Why a broker could not start, or did not stop in order. It is closed in either case.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// A second signal came while the broker was stopping.
    #[error("ended by a second signal before all that waited was delivered")]
    CutShort,
    /// The broker could not start.
    #[error(transparent)]
    Start(Box<StartError>),
}

impl Error {
    /// Returns the registry's error about an address or an option, if that is the cause.
    fn registry_error(&self) -> Option<&RegistryError> {
        let Self::Start(error) = self else { return None };
        match &**error {
            StartError::Registry(error) => Some(error),
            StartError::Listen(error) => match &*error.source {
                ListenError::Registry(error) => Some(error),
                _ => None,
            },
            _ => None,
        }
    }
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        if self.registry_error().is_some_and(is_registry_usage) {
            return true;
        }
        let Self::Start(error) = self else { return false };
        match &**error {
            StartError::Address(_) | StartError::Broker(_) => true,
            StartError::Listen(error) => matches!(*error.source, ListenError::Datagram { .. }),
            _ => false,
        }
    }
}

pub(super) async fn run(args: Args, log: Option<LevelFilter>) -> Result<ExitCode> {
    let is_json = args.json;
    let (server, (), supervisor) = match Box::pin(start::<BrokerServer>(args.sources(log))).await? {
        ControlFlow::Continue(started) => started,
        ControlFlow::Break(code) => return Ok(code),
    };
    let settings = server.config().server;
    let needs_key = settings.identity.is_none() && settings.certificates.is_none();
    if needs_key && is_secure(&server)? {
        output::note(format_args!(
            "node {} (a fresh key, for this run only; `rumormill keygen` makes one to keep, for server.identity)",
            server.id()
        ));
    }
    BrokerLoop { server, supervisor, is_json }.run().await
}

/// Whether the broker listens over a transport that proves its identity.
fn is_secure(server: &BrokerServer) -> Result<bool> {
    let registry = Registry::linked()?;
    let addrs = server.addresses();
    let mut secure = registry.factories().filter(|factory| factory.caps.secure);
    Ok(secure.any(|factory| addrs.iter().any(|addr| addr.scheme() == factory.scheme)))
}
