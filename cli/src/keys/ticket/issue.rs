//! `rumormill ticket issue`: signs a ticket for a node.

use std::{
    io::{self, IsTerminal, Write},
    path::PathBuf,
    process::ExitCode,
};

use rumormill_endpoint::{MAX_NAME, Ticket, seal::Cluster};
use rumormill_host::tickets::{Ledger, ticket_to_text};
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_primitives::atomic_file;
use rumormill_transport_api::{NodeId, with_causes};

use super::Error;
use crate::{
    Result,
    output::{
        self,
        timestamp::{self, SECONDS_PER_DAY, Timestamp},
    },
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
If the file of --out exists, it is replaced atomically, so a running node can reload it at any time. With --out, the
command prints the serial of the ticket. The ticket is recorded in a file beside the key, such as issuer.key.issued, so
that you can later revoke it by the node's name or id. If any member of the cluster has the issuer's key, that member
renews the ticket automatically, each time for the same number of days.

Example: rumormill ticket issue --cluster c --key issuer.key --node NODEID --days 30 --out node.ticket")]
pub(super) struct Args {
    /// The cluster's name
    #[arg(long, value_name = "NAME", value_parser = cluster)]
    cluster: String,
    /// The key of the issuer
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The id of the node, which `rumormill id` prints
    #[arg(long, value_name = "NODEID")]
    node: NodeId,
    /// A name that no other node may use, up to 64 bytes [default: none]
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true, value_parser = name)]
    name: String,
    /// The number of days for which the ticket is valid
    #[arg(long, value_name = "DAYS", default_value = "365", value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
    /// Where to write the ticket [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the ticket as one line of text instead of binary [default: on if the ticket is printed to a terminal]
    #[arg(long)]
    text: bool,
}

pub(super) fn run(args: &Args) -> Result<ExitCode> {
    PublicKey::of(args.node).ok_or(Error::NoKey { node: args.node })?;
    let key = SecretKey::load(&args.key)?;
    let not_after = timestamp::since_epoch().as_secs() + u64::from(args.days) * SECONDS_PER_DAY;
    let ticket =
        Ticket { node: args.node, name: args.name.as_str().into(), not_after, serial: serial() };
    let signed = ticket.sign(&Cluster::named(&args.cluster), &key);
    let is_text = args.text || args.out.is_none() && io::stdout().is_terminal();
    let text = ticket_to_text(&signed).filter(|_| is_text);
    let signed = text.map_or(signed, |text| (text + "\n").into());
    let ledger = Ledger::of_key(&args.key);
    if let Err(error) = ledger.add(&ticket) {
        output::note(format_args!(
            "{}; keep the serial to revoke this ticket",
            with_causes(&error)
        ));
    }
    match &args.out {
        Some(path) => {
            atomic_file::replace(path, &signed).map_err(Error::writing(path))?;
            output::line(ticket.serial)?;
        }
        None => {
            let mut stdout = io::stdout().lock();
            let written = stdout.write_all(&signed).and_then(|()| stdout.flush());
            written.map_err(|source| crate::Error::Output { source })?;
        }
    }
    let Ticket { node, serial, .. } = ticket;
    output::note(format_args!("ticket {serial} for {node}, until {}", Timestamp(not_after)));
    output::note(format_args!(
        "a member that has this issuer's key renews it, for {} d at a time",
        args.days
    ));
    if let Some(other) = other_holder(&ledger, &ticket) {
        output::note(format_args!(
            "{other} has got a ticket with this name, too; remove that node or revoke its ticket, unless \
             you have done so"
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the last other node whose valid ticket has the same name. The ledger does not say if it is revoked.
fn other_holder(ledger: &Ledger, ticket: &Ticket) -> Option<NodeId> {
    let now = timestamp::since_epoch().as_secs();
    let named = ledger.tickets().ok()?.into_iter().filter(|it| it.name == ticket.name);
    let mut others = named.filter(|it| it.node != ticket.node && it.not_after >= now);
    others.next_back().filter(|_| !ticket.name.is_empty()).map(|it| it.node)
}

/// Returns a random serial, since no list is kept of those that the issuer has used.
fn serial() -> u64 {
    let NodeId([a, b, c, d, e, f, g, h, ..]) = SecretKey::generate().node();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Parses the name of a cluster, with the rules of a configuration.
pub(super) fn cluster(text: &str) -> std::result::Result<String, String> {
    if (1..=255).contains(&text.len()) && !text.contains(char::is_control) {
        Ok(text.into())
    } else {
        Err("write text of 1 to 255 bytes without control characters".into())
    }
}

fn name(text: &str) -> std::result::Result<String, String> {
    if text.parse::<NodeId>().is_ok() {
        Err("that is the id of a node; write a name".into())
    } else if text.len() <= MAX_NAME && !text.contains(char::is_control) {
        Ok(text.into())
    } else {
        Err(format!("write text of up to {MAX_NAME} bytes without control characters"))
    }
}
