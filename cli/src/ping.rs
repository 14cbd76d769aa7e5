//! `rumormill ping`: has a running node test its routes to other ones, or measures round trips to a `serve`.

use std::{process::ExitCode, str::FromStr};

#[cfg(feature = "admin")]
use crate::admin::{AdminArgs, routes};
use crate::{
    Result,
    net::{ping, pings::PeerAddr},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
With --all, the node that runs on this machine tests each transport to each member. It also asks the members to report
any faults that they see on their routes to other nodes. The command prints a table of the results, and below it the
conclusions. Exits with 1 if there is a fault, else with 0.

If you name a member, the running node opens a new connection over each route to that member. It checks that both nodes
admit each other and that large messages pass, and it measures the round-trip time and the loss of datagrams. The exit
code is 0 if at least one route passes the checks, and 1 otherwise. Lost datagrams do not affect it.

If you give an address, the command itself sends messages to a `rumormill serve` at that address. It exits with 0 if it
receives at least one reply, or if it finds a node there instead of an echo server. SIGINT stops it and prints the
summary.

You can also let the running node test an address as it would test a member. The command does that if you add any of
the options for a node: --admin, --token, --config or --json.

Example: rumormill ping udp://127.0.0.1:7946 -c 4 -i 200ms
         rumormill ping --all
         rumormill ping db-1 -c 3
         rumormill ping tcp://10.0.0.7:7946 --config node.toml")]
pub(crate) struct Args {
    /// An address, or the name or id of a member. With --cluster, you can write NODEID@ADDR to require that the server
    /// at ADDR has this id
    // Clap does not require an argument that conflicts with a given one.
    #[arg(value_name = "ADDR", required = true)]
    target: Option<Target>,
    /// Test each transport to each member of the cluster, in place of ADDR
    #[cfg(feature = "admin")]
    #[arg(long, conflicts_with_all = ["target", "count", "interval"])]
    all: bool,
    #[cfg(feature = "admin")]
    #[command(flatten)]
    admin: AdminArgs,
    #[command(flatten)]
    echo: ping::EchoArgs,
}

#[derive(Clone, Debug)]
enum Target {
    Addr(PeerAddr),
    #[cfg(feature = "admin")]
    Member(String),
}

impl FromStr for Target {
    type Err = rumormill_transport_api::Error;

    fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
        // With a colon, it is more likely an address that lacks its scheme than a name.
        #[cfg(feature = "admin")]
        if !text.is_empty() && !text.contains(':') {
            return Ok(Self::Member(text.into()));
        }
        text.parse().map(Self::Addr)
    }
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    match args.target {
        #[cfg(feature = "admin")]
        None => routes::run_all(&args.admin, &args.echo).await,
        #[cfg(not(feature = "admin"))]
        None => unreachable!("invariant: clap requires the address"),
        #[cfg(feature = "admin")]
        Some(Target::Member(member)) => routes::run(&args.admin, &args.echo, &member).await,
        #[cfg(feature = "admin")]
        Some(Target::Addr(addr)) if args.admin.is_given() => {
            routes::run(&args.admin, &args.echo, &addr.to_string()).await
        }
        Some(Target::Addr(addr)) => ping::run(addr, args.echo).await,
    }
}
