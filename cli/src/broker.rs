//! The commands for broker topics: the one that runs a broker, and its clients.

mod publish;
mod reply;
#[cfg(feature = "node")]
mod server;
mod subscribe;

pub(crate) mod conn;
mod error;
mod job_output;
#[cfg(feature = "admin")]
mod membership;
#[cfg(feature = "node")]
pub(crate) mod printed_address;

use std::process::ExitCode;

use tokio::runtime::Builder;
use tracing::level_filters::LevelFilter;

pub(crate) use self::error::Error;
use crate::Result;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Run a broker, to which clients publish and subscribe
    #[cfg(feature = "node")]
    Broker(Box<server::Args>),
    /// Publish messages to a topic of a broker
    Pub(publish::Args),
    /// Reply to the requests of a topic of a broker
    Reply(reply::Args),
    /// Subscribe to topics of a broker, and print their messages
    Sub(subscribe::Args),
}

impl Command {
    /// Returns the runtime that the command needs.
    pub(crate) fn runtime(&self) -> Builder {
        match self {
            #[cfg(feature = "node")]
            Self::Broker(args) => {
                let mut builder = Builder::new_multi_thread();
                if let Some(threads) = args.worker_threads() {
                    builder.worker_threads(threads);
                }
                builder
            }
            Self::Pub(_) => Builder::new_current_thread(),
            Self::Reply(_) | Self::Sub(_) => Builder::new_multi_thread(),
        }
    }

    #[cfg_attr(
        not(feature = "node"),
        expect(unused_variables, reason = "only a configuration has a level of its own")
    )]
    pub(crate) async fn run(self, log: Option<LevelFilter>) -> Result<ExitCode> {
        match self {
            #[cfg(feature = "node")]
            Self::Broker(args) => server::run(*args, log).await,
            Self::Pub(args) => publish::run(args).await,
            Self::Reply(args) => reply::run(args).await,
            Self::Sub(args) => subscribe::run(args).await,
        }
    }
}
