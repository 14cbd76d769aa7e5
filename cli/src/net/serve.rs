//! `rumormill serve`: sends every message back.

use std::{
    future::ready,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
#[cfg(feature = "endpoint")]
use rumormill_endpoint::Config;
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyListener, Limits, Listener, Server, ServerStats, Timeouts, serve,
};
use tokio::task::JoinSet;

#[cfg(feature = "endpoint")]
use super::cluster_node::ClusterNode;
use super::{
    identity::{Identity, PrintNodeId},
    peer,
};
use crate::{
    Result,
    output::{self, quantity},
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
SIGINT or SIGTERM sends the pending replies and closes all connections; a second signal ends the program at once. At
stdio://, the server talks to its parent process over standard input and output, and exits when they are closed.

Example: rumormill serve tcp://127.0.0.1:7946 udp://127.0.0.1:7946")]
pub(crate) struct Args {
    /// The addresses to listen at; port 0 stands for any free port
    #[arg(value_name = "ADDR", required = true)]
    addrs: Vec<Addr>,
    /// Reply only to signed requests for this cluster, as `ping --cluster NAME` sends them
    #[cfg(feature = "endpoint")]
    #[arg(long, value_name = "NAME", conflicts_with = "ca")]
    cluster: Option<String>,
    /// The maximum number of open connections for each address; others wait to be accepted
    #[arg(long, value_name = "N", default_value = "1000", value_parser = max_conns)]
    max_conns: usize,
    /// Close a connection that has sent no message for this time
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = quantity::duration)]
    idle: Duration,
    /// Close a connection that has not accepted a reply for this time
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = quantity::duration)]
    write: Duration,
    /// How long peers have to close their connections when the program stops
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = quantity::duration)]
    drain: Duration,
    #[command(flatten)]
    identity: Identity,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    #[cfg(unix)]
    crate::passed_sockets::close_all().iter().for_each(output::note);
    #[cfg(feature = "endpoint")]
    if let Some(cluster) = &args.cluster {
        let timeouts = Timeouts { write: args.write, ..Timeouts::lan() };
        let node = ClusterNode { cluster, identity: &args.identity, timeouts };
        let configure = |config: &mut Config| {
            config.max_accepted = args.max_conns;
            config.idle = args.idle;
        };
        return node.serve(&args.addrs, args.drain, configure).await;
    }
    // First, so that no signal is lost once peers know the addresses.
    let mut signals = Signals::new()?;
    let registry = args.identity.registry(&args.addrs, PrintNodeId::Always)?;
    let mut listeners = Vec::new();
    for addr in &args.addrs {
        listeners.push(listen(&registry, addr).await?);
    }
    let server = EchoServer::start(listeners, args.limits())?;
    tokio::select! {
        () = signals.next() => (),
        () = server.finished() => (),
    }
    tokio::select! {
        biased;
        () = signals.next() => Ok(ExitCode::FAILURE),
        () = server.stop(args.drain) => Ok(ExitCode::SUCCESS),
    }
}

impl Args {
    fn limits(&self) -> Limits {
        Limits { max_conns: self.max_conns, idle: self.idle, write: self.write }
    }
}

async fn listen(registry: &Registry, addr: &Addr) -> Result<AnyListener> {
    let doing = || format!("listening at {addr}");
    peer::within(Timeouts::lan().dial, doing, registry.listen(addr)).await
}

/// Servers that send every message back.
struct EchoServer {
    servers: Vec<Server>,
    messages: Arc<AtomicU64>,
}

impl EchoServer {
    fn start(listeners: Vec<AnyListener>, limits: Limits) -> Result<Self> {
        let mut server = Self { servers: Vec::new(), messages: Arc::default() };
        for listener in listeners {
            // A listener at standard output has no address to dial, and its messages there.
            if !listener.addr().rest().is_empty() {
                output::announce(format_args!("listening on {}", listener.addr()))?;
            }
            // Counted here, since a server does not count the messages of conns that it has cut
            // off.
            let messages = server.messages.clone();
            server.servers.push(serve(listener, limits, move |_, message: Bytes| {
                messages.fetch_add(1, Relaxed);
                ready(Some(message))
            }));
        }
        Ok(server)
    }

    /// Waits until no listener is left, and no conn.
    async fn finished(&self) {
        for server in &self.servers {
            server.finished().await;
        }
    }

    async fn stop(self, drain: Duration) {
        let mut stopping: JoinSet<ServerStats> =
            self.servers.into_iter().map(|server| server.stop(drain)).collect();
        let mut accepted = 0;
        let mut aborted = 0;
        while let Some(served) = stopping.join_next().await {
            let served = served.unwrap_or_default();
            accepted += served.accepted;
            aborted += served.aborted;
        }
        let messages = self.messages.load(Relaxed);
        output::note(format_args!("stopped; conns: {accepted}, messages echoed: {messages}"));
        if aborted > 0 {
            output::note(format_args!("conns that were still open after {drain:?}: {aborted}"));
        }
    }
}

fn max_conns(text: &str) -> std::result::Result<usize, String> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| "write a whole number from 1".into())
}
