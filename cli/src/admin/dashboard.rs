//! `rumormill dashboard`: serves the live page of a running node or broker to the browser.

mod browser;

use std::{io::IsTerminal, process::ExitCode};

use rumormill_host::admin::{AdminAddr, Client, Dashboard};
#[cfg(feature = "broker")]
use rumormill_host::admin::{ClientError, default_broker_socket, default_socket};
use serde_json::json;

use super::{AdminArgs, error::Error, print_json};
use crate::{Result, output, signals::Signals};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Serves a page to browsers on this machine until you interrupt the command. The page shows members, events, topics and
traffic as they change. The command prints a single-use login link. If you run the command in a terminal on a desktop,
it also opens your browser. If no node is running, the page shows the broker.

Example: rumormill dashboard --view bob.sock --view carol.sock")]
pub(crate) struct Args {
    #[command(flatten)]
    admin: AdminArgs,
    /// Also show the members as another node sees them. Give the path of that node's admin socket, or tcp://HOST:PORT
    /// if it uses the same token
    #[arg(long, value_name = "ADDR")]
    view: Vec<AdminAddr>,
    /// The port of the page [default: a free one]
    #[arg(long, value_name = "PORT", default_value = "0", hide_default_value = true)]
    port: u16,
    /// Open no browser
    #[arg(long)]
    no_browser: bool,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let mut signals = Signals::new()?;
    let others = args.view.iter().map(|addr| args.admin.client_of(addr));
    let others = others.collect::<Result<_>>()?;
    let client = running(args.admin.client()?).await?;
    let addr = client.addr().clone();
    output::private::restrict_to_owner()?;
    let dashboard = Dashboard::start(client, others, args.port).await;
    let dashboard = dashboard.map_err(|source| Error::Dashboard { port: args.port, source })?;
    if args.admin.json {
        print_json(&json!({ "url": dashboard.url() }))?;
    } else {
        output::announce(dashboard.url())?;
        output::note(format_args!("shows {addr}; the address opens it once; Ctrl-C ends it"));
    }
    let is_for_human = std::io::stdout().is_terminal() && !args.no_browser;
    let _opened = is_for_human.then(|| browser::open(dashboard.url())).flatten();
    signals.next().await;
    Ok(ExitCode::SUCCESS)
}

/// Returns the client if its node runs, or else one of the broker at its default socket.
async fn running(client: Client) -> Result<Client> {
    let Err(error) = client.get("/healthz").await else { return Ok(client) };
    #[cfg(feature = "broker")]
    if let Some(broker) = running_broker(&client, &error).await {
        return Ok(broker);
    }
    Err(error.into())
}

/// Returns a client of the broker at its default socket, if no node listens at the default socket of
/// nodes.
#[cfg(feature = "broker")]
async fn running_broker(client: &Client, error: &ClientError) -> Option<Client> {
    let is_default = *client.addr() == AdminAddr::Socket(default_socket());
    if !is_default || !matches!(error, ClientError::Nobody { .. }) {
        return None;
    }
    let broker = Client::new(AdminAddr::Socket(default_broker_socket()));
    broker.get("/healthz").await.is_ok().then_some(broker)
}
