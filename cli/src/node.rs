//! `rumormill node`: runs a member of a cluster until it leaves.

mod error;
mod event_loop;
mod flags;
mod non_blocking_printer;
mod print_event;
mod service;
mod state;

use std::{collections::BTreeSet, ops::ControlFlow, process::ExitCode};

use rumormill_node::Node;
use tracing::level_filters::LevelFilter;

pub(crate) use self::{error::Error, flags::Args};
use self::{
    event_loop::NodeLoop, non_blocking_printer::NonBlockingPrinter, print_event::OutputFormat,
};
use crate::{Error as CliError, Result, output, service::start};

pub(crate) async fn run(args: Args, log: Option<LevelFilter>) -> Result<ExitCode> {
    let format = if args.json { OutputFormat::Json } else { OutputFormat::Text };
    let sources = Box::pin(args.sources_with_state(log)).await?;
    let (node, inbox, supervisor) = match Box::pin(start::<Node>(sources)).await? {
        ControlFlow::Continue(started) => started,
        ControlFlow::Break(code) => return Ok(code),
    };
    if node.settings().config.node.identity.is_none() {
        output::note("a fresh key, for this run only; `rumormill keygen` makes one to keep");
    }
    let printer =
        NonBlockingPrinter::of_stdout(format).map_err(|source| CliError::Start { source })?;
    let (events, rumors) = (node.events(), node.rumors());
    let (initial_members, has_changed, has_joined) = (BTreeSet::new(), true, false);
    let node_loop = NodeLoop {
        node,
        inbox,
        events,
        rumors,
        supervisor,
        printer,
        initial_members,
        has_changed,
        has_joined,
    };
    node_loop.run().await
}
