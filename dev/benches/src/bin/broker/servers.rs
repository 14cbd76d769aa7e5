//! The servers that are compared, and their addresses.

use std::{fs, net::SocketAddr, path::Path};

use rumormill_benches::{Outcome, nats_server::NatsServer, usage::Usage};
use rumormill_broker::TopicName;
use rumormill_transport_api::Addr;

use crate::{
    bare::BareAddr,
    process::{BareServer, RumormillServer},
    serve::{FANOUT, QUEUE},
    workload::{Rival, Subscribers, Workload},
};

/// The servers. All run at the same time; an idle one uses no CPU time.
pub(crate) struct Servers {
    /// `None` if it is not installed.
    pub(crate) nats: Option<NatsServer>,
    bare: BareServer,
    pub(crate) ours: RumormillServer,
}

/// How a client of rumormill's broker publishes and receives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calls {
    /// With a call for each message.
    Single,
    Batches,
}

/// The address of a server.
#[derive(Clone)]
pub(crate) enum ServerAddr {
    Nats {
        addr: SocketAddr,
        process: u32,
    },
    /// With the topic to use.
    Ours {
        addr: Addr,
        process: u32,
        topic: TopicName,
        calls: Calls,
    },
    Bare {
        addr: BareAddr,
        process: u32,
    },
}

impl Servers {
    pub(crate) fn start(temp_dir: &Path) -> Outcome<Self> {
        let nats_dir = temp_dir.join("nats");
        fs::create_dir(&nats_dir)?;
        Ok(Self {
            nats: NatsServer::start(&nats_dir)?,
            bare: BareServer::start(temp_dir)?,
            ours: RumormillServer::start(temp_dir)?,
        })
    }

    /// Returns the address of `rival` for a workload; `None` if it is not installed or cannot serve
    /// it.
    pub(crate) fn addr(&self, rival: Rival, workload: Workload) -> Option<ServerAddr> {
        if !workload.is_plain() && !matches!(rival, Rival::Nats | Rival::OursNats) {
            return None;
        }
        let subscribers = workload.subscribers;
        let topic = match subscribers {
            Subscribers::Fanout(_) => FANOUT,
            Subscribers::Queue(_) => QUEUE,
        };
        let ours = |addr, calls| Some(self.ours.addr_for(addr, topic, calls));
        let bare = |addr: &BareAddr| match subscribers {
            Subscribers::Fanout(_) => Some(self.bare.addr_of(addr)),
            Subscribers::Queue(_) => None,
        };
        match rival {
            Rival::Nats => {
                let nats = self.nats.as_ref()?;
                Some(ServerAddr::Nats { addr: nats.addr, process: nats.server.id() })
            }
            Rival::OursNats => {
                Some(ServerAddr::Nats { addr: self.ours.nats, process: self.ours.server.id() })
            }
            Rival::Tcp => ours(&self.ours.tcp, Calls::Single),
            Rival::Unix => ours(&self.ours.unix, Calls::Single),
            Rival::TcpBatch => ours(&self.ours.tcp, Calls::Batches),
            Rival::UnixBatch => ours(&self.ours.unix, Calls::Batches),
            Rival::BareTcp => bare(&self.bare.tcp),
            Rival::BareUnix => bare(&self.bare.unix),
        }
    }
}

impl ServerAddr {
    /// Returns the resources that the server has used.
    pub(crate) fn usage(&self) -> Outcome<Usage> {
        match self {
            Self::Nats { process, .. }
            | Self::Ours { process, .. }
            | Self::Bare { process, .. } => Usage::of(*process),
        }
    }
}

impl BareServer {
    fn addr_of(&self, addr: &BareAddr) -> ServerAddr {
        ServerAddr::Bare { addr: addr.clone(), process: self.server.id() }
    }
}

impl RumormillServer {
    /// Returns an address of the broker with a topic.
    pub(crate) fn addr_for(&self, addr: &Addr, topic: &str, calls: Calls) -> ServerAddr {
        let topic = topic.parse().expect("invariant: our topics have good names");
        ServerAddr::Ours { addr: addr.clone(), process: self.server.id(), topic, calls }
    }
}
