//! The uplink: a broker as a leaf node of a NATS server, the hub.
//!
//! Each side announces its subscriptions, and sends the other only the messages that it wants. The sender
//! of a message names the queue groups that the receiver has to serve. There is one conn at a time, and the
//! hub's subscriptions are passed on to no other server, so the broker cannot be a part of a loop.

mod error;
mod filter;
mod settings;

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
mod refusals;
mod tls;
mod write_loop;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use rumormill_primitives::sync::{Mutex, RwLock};
use rumormill_transport_api::{Addr, Counter, PeerIdentity};
use tokio::{sync::oneshot, time::timeout};

pub(super) use self::hub_info::HubInfo;
use self::{demand::Demand, outbox::Outbox, settings::Settings};
pub use self::{error::AttachError, settings::check_uplink};
use super::Server;
use crate::server::{Bridge, Forwarded, HUB_NAME, Identity, Outgoing, Receivers};

/// The name by which topics that restrict access admit the hub, as [`Principal::Name`](crate::Principal::Name).
pub const UPLINK_NAME: &str = HUB_NAME;

/// The state of an uplink, and its counters since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UplinkStats {
    /// The hub to which the broker is attached now, if any.
    pub hub: Option<Addr>,
    /// The version of nats-server at the last hub.
    pub hub_version: Option<String>,
    /// Why the broker is not attached, and what to do about it.
    pub problem: Option<String>,
    /// How often the broker has attached to a hub.
    pub attachments: u64,
    /// Attempts that have failed, and conns that were lost.
    pub failures: u64,
    /// The subjects and queue groups for which the last hub has subscribers.
    pub subscriptions: usize,
    /// Messages that were written to a hub.
    pub sent: u64,
    /// Messages that have come from a hub.
    pub received: u64,
    /// Bytes of messages that wait for the hub.
    pub waiting: usize,
    /// Messages that could not cross.
    pub dropped: UplinkDropped,
}

/// Messages that had a subscriber on the other side of an uplink and could not cross, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UplinkDropped {
    /// The hub was away, or its conn was lost before they were written. It may have got some of the latter.
    pub away: u64,
    /// The hub read too slowly, or the broker's memory was full.
    pub slow: u64,
    /// They were longer than `max_payload` of the hub, or were for more groups than fit into a line.
    pub too_large: u64,
    /// The permissions of the hub do not let the broker publish them.
    pub denied: u64,
    /// They came from the hub, and their topic is missing, has refused them, or is not imported.
    pub refused: u64,
}

impl UplinkDropped {
    /// Returns the name of each reason with its count.
    pub fn by_reason(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let Self { away, slow, too_large, denied, refused } = *self;
        let names = ["away", "slow", "too_large", "denied", "refused"];
        names.into_iter().zip([away, slow, too_large, denied, refused])
    }
}

/// What publishers, subscribers and the conn to the hub share.
pub(crate) struct Uplink {
    settings: Settings,
    identity: Identity,
    /// It outlasts a conn, so that what the hub misses can be counted.
    demand: RwLock<Demand>,
    outbox: Outbox,
    /// Grows whenever a hub shows that it reads: by a `PONG`, or by making room for a write that has waited.
    progress: Counter,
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
        let settings = Settings::load(hubs)?;
        if let Some(connector) = &settings.connector {
            connector.report_to(&server.inner.expiry);
        }
        let uplink = Arc::new(Self {
            settings,
            identity: Identity::trusted(PeerIdentity::Name(UPLINK_NAME.into())),
            demand: RwLock::default(),
            outbox: Outbox::new(&server.inner.memory),
            progress: Counter::default(),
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
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn on_interest(&self, name: Option<&str>) {
        self.outbox.on_interest(name);
    }

    fn receivers(&self, topic: &str) -> Option<Receivers> {
        self.demand.read().receivers(topic).filter(|_| self.settings.exports(topic))
    }

    fn forward(&self, topic: &str, groups: &[Arc<str>], messages: Outgoing<'_>) -> Forwarded {
        self.outbox.push(topic, groups, messages)
    }
}

/// Clients that connect after the start find the hub's subscribers, unless the hub takes longer than this.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
