//! Advertises the addresses of this machine as they change.
//!
//! A change counts only after some seconds, so a short outage is not announced to the whole
//! cluster. An address that comes and goes has to stay longer each time.

use std::{mem, net::IpAddr, sync::atomic::Ordering::Relaxed, time::Duration};

use rumormill_gossip::{Profile, ProfileError};
use rumormill_transport_api::{Addr, task::boxed};
use tokio::{
    task::spawn_blocking,
    time::{MissedTickBehavior, interval},
};
use tracing::{debug, info, warn};

use super::{Node, WeakNode};
use crate::addresses::{
    AddressConflicts, Bound, LostAddresses, OwnAddressReader, OwnProfile, SteadyInterfaces,
    advertise,
    interfaces::{self, InterfaceAddress},
    packed_addresses,
};

impl Node {
    pub(super) fn bound(&self) -> Bound<'_> {
        Bound { node: &self.0.addresses, broker: &self.0.broker_addresses }
    }

    /// Has gossip advertise another profile. The caller holds the lock of the current one, so that
    /// all changes take effect in the same order everywhere.
    pub(super) async fn change_profile(
        &self,
        current: &mut OwnProfile,
        profile: Profile,
    ) -> Result<(), ProfileError> {
        self.0.gossip.change(profile.clone()).await?;
        current.profile = profile;
        self.0.advertised.send_replace(current.addresses());
        self.0.announced.send_replace(current.broker_addresses());
        Ok(())
    }

    /// Starts to watch the addresses of this machine, which has those of `interfaces` now, and of
    /// the members.
    pub(super) fn watch_addresses(&self, interfaces: &[InterfaceAddress]) {
        let bound = &*self.0.addresses;
        let advertised = self.0.advertised.subscribe();
        let own_addrs = OwnAddressReader { bound: bound.into(), advertised };
        let probe_interval = self.0.settings().config.gossip.probe_interval;
        let conflicts = AddressConflicts::new(self.0.gossip.clone(), own_addrs, probe_interval);
        let mut tasks = self.0.address_tasks.lock();
        if !bound.is_empty() {
            tasks.spawn(boxed(conflicts.run()));
        }
        if self.bound().has_unspecified() {
            tasks.spawn(boxed(follow_addresses(
                self.downgrade(),
                SteadyInterfaces::new(interfaces),
            )));
        }
        #[cfg(feature = "nats")]
        if self.broker().is_some() {
            tasks.spawn(boxed(self.follow_brokers()));
        }
        let lost = LostAddresses::new(bound);
        if !lost.is_empty() {
            tasks.spawn(boxed(report_lost_addresses(lost)));
        }
    }

    /// Stops what [`watch_addresses`](Self::watch_addresses) has started.
    pub(super) fn stop_watching_addresses(&self) {
        self.0.address_tasks.lock().abort_all();
    }

    /// Whether this machine had a network when its addresses were last taken.
    async fn has_usable_ips(&self) -> bool {
        !self.0.profile.lock().await.usable_ips.is_empty()
    }

    /// Takes the IP addresses at which this machine is reached now, and advertises them unless the
    /// configuration says what to advertise.
    async fn use_ips(&self, usable_ips: Vec<IpAddr>) {
        let mut current = self.0.profile.lock().await;
        if current.usable_ips == usable_ips {
            return;
        }
        let addresses = packed_addresses(&self.0.settings().config, self.bound(), &usable_ips);
        let before = mem::replace(&mut current.usable_ips, usable_ips);
        let lost: Vec<_> =
            before.into_iter().filter(|ip| !current.usable_ips.contains(ip)).collect();
        self.0.endpoint.close_conns_at(&lost);
        if addresses == current.profile.addresses {
            return;
        }
        let from = current.addresses();
        let profile = Profile { addresses, ..current.profile.clone() };
        match self.change_profile(&mut current, profile).await {
            Ok(()) => {
                let from = list(&from);
                let to = list(&current.addresses());
                info!(%from, %to, "the addresses of this machine have changed");
            }
            Err(error) => warn!(%error, "the new addresses of this machine cannot be advertised"),
        }
    }
}

/// Polls the interfaces of this machine, and has the node advertise their addresses. Ends with the
/// node.
async fn follow_addresses(node: WeakNode, mut steady: SteadyInterfaces) {
    let mut polls = interval(POLL_INTERVAL);
    let mut is_offline = false;
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        polls.tick().await;
        // While interfaces are added, the system may take long to answer.
        let read = spawn_blocking(interfaces::read).await;
        let local_ips = spawn_blocking(interfaces::local_ips).await.unwrap_or_default();
        let node = node.upgrade().filter(|node| !node.0.is_leaving.load(Relaxed));
        let (Some(node), Ok(read)) = (node, read) else { return };
        node.0.endpoint.set_local_ips(local_ips);
        match read {
            Ok(addresses) => {
                let usable_ips = advertise::usable(&steady.update(&addresses));
                let was_offline = is_offline;
                // The loopback would mean another machine to each member that learns of it later.
                is_offline = usable_ips.is_empty() && node.has_usable_ips().await;
                match is_offline {
                    true if was_offline => (),
                    true => warn!("this machine has lost its network"),
                    false => node.use_ips(usable_ips).await,
                }
            }
            Err(error) => debug!(%error, "the interfaces of this machine cannot be read"),
        }
    }
}

/// Runs until it is aborted.
async fn report_lost_addresses(mut lost: LostAddresses) {
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        polls.tick().await;
        lost.poll();
    }
}

fn list(addrs: &[Addr]) -> String {
    addrs.iter().map(Addr::to_string).collect::<Vec<_>>().join(", ")
}

/// How often the interfaces are read. That takes a fraction of a millisecond.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
