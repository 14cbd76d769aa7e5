//! The options that find the admin API of a broker.

use std::{convert::Infallible, path::PathBuf};

use rumormill_host::admin::{AdminAddr, Client, ClientError, default_broker_socket};

use super::error::Error;
use crate::Result;

#[derive(Debug, clap::Args)]
pub(super) struct BrokerArgs {
    /// The admin address of the broker, or of the node that hosts it: the path of its socket, or tcp://HOST:PORT
    /// [default: RUMORMILL_ADMIN, then the default socket of `rumormill broker`]
    #[arg(long, value_name = "ADDR")]
    admin: Option<AdminAddr>,
    /// The file with the admin token, which is required if --admin is a tcp:// address
    #[arg(long, value_name = "FILE")]
    token: Option<PathBuf>,
    /// Explained by an error, since other commands have it
    #[arg(long, hide = true, value_name = "ADDR", value_parser = refuse_broker)]
    broker: Option<Infallible>,
}

impl BrokerArgs {
    pub(super) fn client(&self) -> Result<Client> {
        if let Some(never) = self.broker {
            match never {}
        }
        super::client(self.admin.as_ref(), self.token.as_deref(), default_broker_socket)
    }
}

/// Names a missing broker as the cause of a failed request.
pub(super) fn explain(error: ClientError) -> crate::Error {
    match error {
        ClientError::Nobody { place: addr, source } => Error::NoBroker { addr, source }.into(),
        error => error.into(),
    }
}

/// Refuses the address at which messages are published.
fn refuse_broker(_: &str) -> std::result::Result<Infallible, &'static str> {
    Err("messages go there; topics are shown by the broker's admin API, which --admin names")
}
