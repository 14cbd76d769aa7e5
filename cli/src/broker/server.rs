//! `rumormill broker`: runs a broker until it is stopped.

mod error;
mod event_loop;
mod flags;
mod service;

use std::{ops::ControlFlow, process::ExitCode};

use rumormill_node::broker_server::BrokerServer;
use rumormill_registry::Registry;
use tracing::level_filters::LevelFilter;

use self::event_loop::BrokerLoop;
pub(crate) use self::{error::Error, flags::Args};
use crate::{Result, output, service::start};

pub(super) async fn run(args: Args, log: Option<LevelFilter>) -> Result<ExitCode> {
    let is_json = args.json;
    let (server, (), supervisor) = match Box::pin(start::<BrokerServer>(args.sources(log))).await? {
        ControlFlow::Continue(started) => started,
        ControlFlow::Break(code) => return Ok(code),
    };
    let settings = server.settings();
    let needs_key =
        settings.config.server.identity.is_none() && settings.broker.certificates.is_none();
    if needs_key && is_secure(&server)? {
        output::note(
            "a fresh key, for this run only; `rumormill keygen` makes one to keep, for server.identity",
        );
    }
    BrokerLoop { server, supervisor, is_json }.run().await
}

/// Whether the broker listens over a transport that proves its identity.
fn is_secure(server: &BrokerServer) -> Result<bool> {
    let (registry, addrs) = (Registry::linked()?, server.addresses());
    let mut secure = registry.factories().filter(|factory| factory.caps.secure);
    Ok(secure.any(|factory| addrs.iter().any(|addr| addr.scheme() == factory.scheme)))
}
