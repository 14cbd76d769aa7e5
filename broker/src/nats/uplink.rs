//! The uplink: a broker as a leaf node of a NATS server, the hub.
//!
//! Each side announces its subscriptions, and sends the other only the messages that it wants. The sender
//! of a message names the queue groups that the receiver has to serve. There is one conn at a time, and the
//! hub's subscriptions are passed on to no other server, so the broker cannot be a part of a loop.

mod error;
mod filter;
mod settings;
mod stats;

pub(super) mod op;

mod announcer;
mod demand;
mod driver;
mod handshake;
mod hub_info;
mod importer;
mod login;
mod outbox;
mod read_loop;
mod tls;
mod write_loop;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use rumormill_transport_api::{
    Addr, PeerIdentity,
    sync::{Mutex, RwLock},
};
use tokio::{sync::oneshot, time::timeout};

pub(super) use self::hub_info::HubInfo;
use self::{demand::Demand, outbox::Outbox, settings::Settings};
pub use self::{
    error::AttachError,
    settings::check_uplink,
    stats::{UplinkDropped, UplinkStats},
};
use super::Server;
use crate::server::{Bridge, Forwarded, Outgoing, Receivers};

/// The name by which topics that restrict access admit the hub, as [`Principal::Name`](crate::Principal::Name).
pub const UPLINK_NAME: &str = "uplink";

/// What publishers, subscribers and the conn to the hub share.
pub(crate) struct Uplink {
    settings: Settings,
    identities: [PeerIdentity; 1],
    /// It outlasts a conn, so that what the hub misses can be counted.
    demand: RwLock<Demand>,
    outbox: Outbox,
    /// What the conn to the hub reports. The outbox counts the rest.
    status: Mutex<UplinkStats>,
}

impl Uplink {
    /// Starts an uplink in `slot`, and waits a short time for the result of its first attempt.
    pub(crate) async fn attach(
        slot: &OnceLock<Arc<Self>>,
        server: &Arc<Server>,
        hubs: &[Addr],
    ) -> Result<(), AttachError> {
        let settings = Settings::of(hubs)?;
        settings.check_files()?;
        let uplink = Arc::new(Self {
            settings,
            identities: [PeerIdentity::Name(UPLINK_NAME.into())],
            demand: RwLock::default(),
            outbox: Outbox::new(&server.inner.memory),
            status: Mutex::default(),
        });
        if server.inner.is_stopping() {
            return Err(AttachError::Stopped);
        }
        slot.set(uplink.clone()).map_err(|_| AttachError::Attached)?;
        server.inner.bridge.get_or_init(|| uplink.clone());
        let (tried, has_tried) = oneshot::channel();
        server
            .inner
            .spawn(driver::run(server.clone(), uplink, tried))
            .ok_or(AttachError::Stopped)?;
        drop(timeout(FIRST_ATTEMPT_TIMEOUT, has_tried).await);
        Ok(())
    }

    pub(crate) fn stats(&self) -> UplinkStats {
        let subscriptions = self.demand.read().len();
        let mut stats = UplinkStats { subscriptions, ..self.status.lock().clone() };
        self.outbox.count(&mut stats);
        stats
    }
}

impl Bridge for Uplink {
    fn identities(&self) -> &[PeerIdentity] {
        &self.identities
    }

    fn on_interest(&self, name: Option<&str>) {
        self.outbox.on_interest(name);
    }

    fn receivers(&self, topic: &str) -> Option<Receivers> {
        self.demand.read().receivers(topic).filter(|_| self.settings.export.admits(topic))
    }

    fn forward(&self, topic: &str, groups: &[Arc<str>], messages: Outgoing<'_>) -> Forwarded {
        self.outbox.push(topic, groups, messages)
    }
}

/// Clients that connect after the start find the hub's subscribers, unless the hub takes longer than this.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
