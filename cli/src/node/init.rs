//! `rumormill init`: makes the first node of a new cluster.

use std::{io::ErrorKind, net::UdpSocket, path::PathBuf, process::ExitCode};

use rumormill_transport_api::{Addr, HostPort};

use super::defaults::{self, Addrs};
use crate::{Result, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Writes two keys and the node's configuration into the state directory. One key identifies the node. The other,
issuer.key, lets it invite other nodes. `rumormill node` then starts the node, and `rumormill invite` adds machines.
Each invited node gets a ticket, which proves its membership and has to be renewed. Back up issuer.key: without it, you
cannot invite nodes, remove them or renew their tickets.

Example: rumormill init orders && rumormill node")]
pub(crate) struct Args {
    /// The name of the cluster
    #[arg(value_name = "CLUSTER")]
    cluster: String,
    /// The name of the node [default: that of the host]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// An address to listen at; repeatable [default: port 7946, over tcp and udp, in IPv4 and IPv6]
    #[arg(long, value_name = "ADDR", value_parser = defaults::listen)]
    listen: Vec<Addrs>,
    /// An address at which others reach the node; repeatable [default: those of --listen]
    #[arg(long, value_name = "ADDR", value_parser = defaults::advertise)]
    advertise: Vec<defaults::Advertised>,
    /// The kind of network: lan, wan, satellite, local [default: lan]
    #[arg(long, value_name = "PRESET")]
    preset: Option<String>,
    /// Where to keep the files [default: systemd's STATE_DIRECTORY, or ~/.local/state/rumormill]
    #[arg(long, value_name = "DIR")]
    state_dir: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<ExitCode> {
    let dir = defaults::state_dir(args.state_dir.clone())?;
    let setup = defaults::setup(args.name, &args.listen, &args.advertise, args.preset.as_deref())?;
    let node = dir.init(&args.cluster, &setup).map_err(defaults::Error::from)?;
    let cluster = &args.cluster;
    let path = dir.path().display();
    output::line(format_args!("made {node}, the first node of {cluster:?}, in {path}"))?;
    // No error, since the machine may get the address before the node starts.
    if let Some(addr) = setup.listen.iter().find(|addr| is_foreign(addr)) {
        output::note(format_args!(
            "this machine cannot listen at {addr} now; if that is a mistake, edit listen in {}",
            dir.config_file().display()
        ));
    }
    let option = args.state_dir.map_or_else(String::new, |_| format!(" --state-dir {path}"));
    output::note(format_args!(
        "start it with `rumormill node{option}`; then `rumormill invite` adds machines"
    ));
    Ok(ExitCode::SUCCESS)
}

/// Whether the address has an IP address that this machine does not have.
fn is_foreign(addr: &Addr) -> bool {
    let Ok(HostPort::Socket(mut socket)) = HostPort::parse(addr) else { return false };
    socket.set_port(0);
    UdpSocket::bind(socket).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
