//! The servers as child processes, which end with this program.

use std::{net::SocketAddr, path::Path};

use rumormill_benches::{Outcome, process::Process};
use rumormill_transport_api::Addr;

use crate::bare::BareAddr;

/// A process of the bare relay.
pub(crate) struct BareServer {
    pub(crate) server: Process,
    pub(crate) tcp: BareAddr,
    pub(crate) unix: BareAddr,
}

/// A process of rumormill's broker.
pub(crate) struct RumormillServer {
    pub(crate) server: Process,
    pub(crate) tcp: Addr,
    pub(crate) unix: Addr,
    pub(crate) nats: SocketAddr,
}

impl BareServer {
    pub(crate) fn start(temp_dir: &Path) -> Outcome<Self> {
        let unix = format!("{}/bare.sock", temp_dir.display());
        let mut server = Process::start(&[BARE, &unix])?;
        let tcp = BareAddr::Tcp(server.line()?);
        Ok(Self { server, tcp, unix: BareAddr::Unix(unix) })
    }
}

impl RumormillServer {
    pub(crate) fn start(temp_dir: &Path) -> Outcome<Self> {
        Self::with(temp_dir, None)
    }

    /// Starts a broker that attaches to a hub, if one is named.
    pub(crate) fn with(temp_dir: &Path, hub: Option<&str>) -> Outcome<Self> {
        let unix = format!("unix://{}/broker.sock", temp_dir.display());
        let hub = hub.map(|hub| format!("{UPLINK}{hub}"));
        let mut args = vec![SERVE];
        args.extend(hub.as_deref());
        args.extend(["tcp://127.0.0.1:0", &unix, "nats://127.0.0.1:0"]);
        let mut server = Process::start(&args)?;
        let tcp = server.line()?.parse()?;
        let unix = server.line()?.parse()?;
        let nats = server.line()?.parse::<Addr>()?.rest().parse()?;
        Ok(Self { server, tcp, unix, nats })
    }

    /// Requests the memory that the broker uses for messages, in bytes.
    pub(crate) fn memory_used(&mut self) -> Outcome<String> {
        self.server.write_line("")?;
        self.server.line()
    }
}

pub(crate) const BARE: &str = "relay";
pub(crate) const SERVE: &str = "serve";
/// Comes before the address of a hub among the arguments of a broker.
pub(crate) const UPLINK: &str = "--uplink=";
